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
    let url = word
        .split_once("://")
        .filter(|(_, rest)| !rest.contains("://"));
    let parts =
        url.and_then(|(scheme, rest)| Some((scheme, rest.split('?').next()?.rsplit_once('@')?.1)));
    parts.map_or(word.into(), |(scheme, address)| {
        format!("{scheme}://{address}").into()
    })
}

/// Returns the host of a URL or an address. A bare word needs a sign that it is one.
pub(super) fn host(item: &str, role: Role) -> Option<&str> {
    let lookup = LOOKUP_PREFIXES
        .iter()
        .find_map(|prefix| item.strip_prefix(prefix));
    let item = lookup.unwrap_or(item);
    let (scheme, rest) = item
        .split_once("://")
        .map_or((None, item), |(scheme, rest)| (Some(scheme), rest));
    if scheme.is_some_and(|scheme| HOSTLESS_SCHEMES.contains(&scheme)) {
        return None;
    }
    // gRPC writes `dns:///HOST`, and Go's MySQL driver writes `USER@tcp(HOST)`.
    let rest = if scheme == Some("dns") {
        rest.trim_start_matches('/')
    } else {
        rest
    };
    let address = rest.split(['/', '?', '#']).next()?.rsplit('@').next()?;
    let address = address
        .strip_prefix("tcp(")
        .and_then(|inner| inner.strip_suffix(')'))
        .unwrap_or(address);
    let (host, port) = address.split_once(':').unwrap_or((address, ""));
    let has_port = port.parse::<u16>().is_ok() || port.starts_with('$');
    let is_bare_host = port.is_empty() && (role == Role::Host || host.contains('.'));
    let is_host = scheme.is_some() || lookup.is_some() || has_port || is_bare_host;
    is_host.then(|| without_port_labels(host))
}

/// Adds the Services for which a pod's search path can resolve the host.
pub(super) fn resolve(host: &str, found: &mut Vec<ServiceDigest>) {
    let in_cluster = [".svc", ".svc.cluster.local", ".svc.cluster.local."]
        .iter()
        .find_map(|end| host.strip_suffix(end));
    // Only a StatefulSet's pods usually have a record below their Service.
    let is_member = |label: &str| {
        label
            .rsplit_once('-')
            .is_some_and(|(_, ordinal)| ordinal.parse::<u32>().is_ok())
    };
    let mut labels = in_cluster.unwrap_or(host).split('.');
    match [(); 4].map(|()| labels.next()) {
        [Some(name), None, ..] if in_cluster.is_none() => found.push(ServiceDigest::local(name)),
        [Some(first), Some(second), None, _] => {
            found.push(ServiceDigest::qualified(first, second));
            found.extend(
                (in_cluster.is_none() && is_member(first)).then(|| ServiceDigest::local(second)),
            );
        }
        [Some(pod), Some(name), Some(namespace), None]
            if in_cluster.is_some() || is_member(pod) =>
        {
            found.push(ServiceDigest::qualified(name, namespace));
        }
        _ => {}
    }
}

/// Returns `HOST` for the name of an SRV record, which is `_PORT._PROTOCOL.HOST`.
fn without_port_labels(name: &str) -> &str {
    let mut labels = name.splitn(3, '.');
    match [(); 3].map(|()| labels.next()) {
        [Some(port), Some("_tcp" | "_udp"), Some(host)] if port.starts_with('_') => host,
        _ => name,
    }
}

/// Returns the Services whose variable `NAME_SERVICE_HOST` the text refers to, as `$(…)`, `${…}` or `$…`. The kubelet
/// sets one for each Service in the pod's namespace (`pkg/kubelet/envvars/envvars.go` in Kubernetes).
pub(super) fn service_links(text: &str) -> impl Iterator<Item = ServiceDigest> {
    text.split('$').skip(1).filter_map(|reference| {
        let variable = reference
            .trim_start_matches(['(', '{'])
            .split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
            .next()?;
        let name = variable.strip_suffix("_service_host")?;
        Some(ServiceDigest::local(&name.replace('_', "-")))
    })
}
