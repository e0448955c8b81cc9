//! Finds the host in an address, and the Services that it can resolve to. The forms of names are from kubernetes/dns,
//! `docs/specification.md`. All text is in lowercase.

use std::borrow::Cow;

use super::{Role, ServiceDigest};

/// The URL schemes that are followed by a path or a bucket.
const HOSTLESS_SCHEMES: [&str; 6] = ["file", "gs", "s3", "s3a", "sqlite", "unix"];

/// The prefixes with which Thanos, Loki and Mimir select a type of DNS lookup (`docs/service-discovery.md` in Thanos).
const LOOKUP_PREFIXES: [&str; 3] = ["dns+", "dnssrv+", "dnssrvnoa+"];

/// Removes the user information of a single URL, because a password can contain any separator.
pub(super) fn without_user(word: &str) -> Cow<'_, str> {
    if let Some((scheme, rest)) = word.split_once("://")
        && !rest.contains("://")
        && let Some(before_query) = rest.split('?').next()
        && let Some((_, address)) = before_query.rsplit_once('@')
    {
        return format!("{scheme}://{address}").into();
    }
    word.into()
}

/// Returns the host of a URL or an address. A word without a scheme, a lookup prefix or a port is a host only if it has
/// a dot, or if `role` is `Host`.
pub(super) fn host(item: &str, role: Role) -> Option<&str> {
    let after_lookup = LOOKUP_PREFIXES
        .iter()
        .find_map(|prefix| item.strip_prefix(prefix));
    let item = after_lookup.unwrap_or(item);
    let (scheme, rest) = match item.split_once("://") {
        Some((scheme, rest)) => (Some(scheme), rest),
        None => (None, item),
    };
    if scheme.is_some_and(|scheme| HOSTLESS_SCHEMES.contains(&scheme)) {
        return None;
    }

    let address = address(scheme, rest)?;
    let (host, port) = address.split_once(':').unwrap_or((address, ""));

    let has_port = port.parse::<u16>().is_ok() || port.starts_with('$');
    let is_bare_host = port.is_empty() && (role == Role::Host || host.contains('.'));
    let is_host = scheme.is_some() || after_lookup.is_some() || has_port || is_bare_host;
    is_host.then(|| without_port_labels(host))
}

/// Returns `HOST` or `HOST:PORT` from the part of a URL that follows its scheme.
fn address<'a>(scheme: Option<&str>, mut rest: &'a str) -> Option<&'a str> {
    // gRPC writes `dns:///HOST`.
    if scheme == Some("dns") {
        rest = rest.trim_start_matches('/');
    }

    let authority = rest.split(['/', '?', '#']).next()?;
    let address = authority.rsplit('@').next()?;

    // Go's MySQL driver writes `USER@tcp(HOST)`.
    let enclosed = address
        .strip_prefix("tcp(")
        .and_then(|inner| inner.strip_suffix(')'));
    Some(enclosed.unwrap_or(address))
}

/// Adds the Services for which a pod's search path can resolve the host.
pub(super) fn resolve(host: &str, found: &mut Vec<ServiceDigest>) {
    let before_suffix = [".svc", ".svc.cluster.local", ".svc.cluster.local."]
        .iter()
        .find_map(|end| host.strip_suffix(end));
    let has_suffix = before_suffix.is_some();

    let mut labels = before_suffix.unwrap_or(host).split('.');
    match [labels.next(), labels.next(), labels.next(), labels.next()] {
        [Some(name), None, ..] if !has_suffix => found.push(ServiceDigest::local(name)),
        // Either `SERVICE.NAMESPACE` or `POD.SERVICE`.
        [Some(first), Some(second), None, _] => {
            found.push(ServiceDigest::qualified(first, second));
            if !has_suffix && is_stateful_set_pod(first) {
                found.push(ServiceDigest::local(second));
            }
        }
        [Some(pod), Some(name), Some(namespace), None]
            if has_suffix || is_stateful_set_pod(pod) =>
        {
            found.push(ServiceDigest::qualified(name, namespace));
        }
        _ => {}
    }
}

/// Returns whether a label ends with an ordinal. Only a StatefulSet's pods usually have a record below their Service.
fn is_stateful_set_pod(label: &str) -> bool {
    label
        .rsplit_once('-')
        .is_some_and(|(_, ordinal)| ordinal.parse::<u32>().is_ok())
}

/// Returns `HOST` for the name of an SRV record, which is `_PORT._PROTOCOL.HOST`.
fn without_port_labels(name: &str) -> &str {
    let mut labels = name.splitn(3, '.');
    match [labels.next(), labels.next(), labels.next()] {
        [Some(port), Some("_tcp" | "_udp"), Some(host)] if port.starts_with('_') => host,
        _ => name,
    }
}

/// Returns the Services whose variable `NAME_SERVICE_HOST` the text refers to, as `$(…)`, `${…}` or `$…`. The kubelet
/// sets one for each Service in the pod's namespace (`pkg/kubelet/envvars/envvars.go` in Kubernetes).
pub(super) fn service_links(text: &str) -> impl Iterator<Item = ServiceDigest> {
    text.split('$').skip(1).filter_map(linked_service)
}

/// Returns the Service whose variable starts the text after a `$`.
fn linked_service(reference: &str) -> Option<ServiceDigest> {
    let variable = reference
        .trim_start_matches(['(', '{'])
        .split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
        .next()?;
    let name = variable.strip_suffix("_service_host")?;
    Some(ServiceDigest::local(&name.replace('_', "-")))
}
