//! Finds the Services that a container's environment values and arguments can refer to.
//!
//! Those values can be secrets. A host name is therefore reduced to a digest, which is compared with the digests of the
//! cluster's Services, and is never serialized. The forms of names are from kubernetes/dns, `docs/specification.md`.

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

/// Stands for the pod's own namespace. It is not a valid name.
const OWN_NAMESPACE: &str = "_";

/// The endings of the names of variables and flags whose value is a host, in singular.
const HOST_WORDS: [&str; 10] = [
    "addr",
    "address",
    "addresses",
    "broker",
    "endpoint",
    "host",
    "hostname",
    "server",
    "uri",
    "url",
];

/// Parts of the names of variables and flags whose value only resembles an address that the container calls.
const OTHER_WORDS: [&str; 2] = ["allow", "no_proxy"];

/// The URL schemes that are followed by a path or a bucket.
const HOSTLESS_SCHEMES: [&str; 6] = ["file", "gs", "s3", "s3a", "sqlite", "unix"];

/// The digest of a Service's name, with or without its namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ServiceDigest(u64);

impl ServiceDigest {
    pub fn qualified(name: &str, namespace: &str) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::default().hash_one((name, namespace)))
    }

    /// Returns the digest of a Service in the pod's own namespace.
    pub fn local(name: &str) -> Self {
        Self::qualified(name, OWN_NAMESPACE)
    }
}

/// Returns the Services that a container can refer to. `variables` are names with their values.
pub(crate) fn find<'a>(
    variables: impl Iterator<Item = (&'a str, &'a str)>,
    arguments: impl Iterator<Item = &'a str>,
) -> Vec<ServiceDigest> {
    let mut found = Vec::new();
    for (name, value) in variables {
        scan(name, value, &mut found);
    }
    let mut flag = "";
    for argument in arguments {
        scan(flag, argument, &mut found);
        flag = if is_flag(argument) { argument } else { "" };
    }
    found
}

/// Returns whether the next word is this word's value.
fn is_flag(word: &str) -> bool {
    word.starts_with('-') && !word.contains(['=', ' '])
}

/// Searches a value, which can be a list, a connection string or a script.
fn scan(name: &str, value: &str, found: &mut Vec<ServiceDigest>) {
    // Most values are single words.
    if !value.contains([':', '.', '=', ' ']) && !is_named_like_host(name) {
        return;
    }
    let value = value.to_ascii_lowercase();
    let value = with_own_namespace(&value);
    let words = value.split(|letter: char| letter.is_whitespace() || ";\"'[]|".contains(letter));
    let mut flag = None;
    for word in words.filter(|word| !word.is_empty()) {
        let mut name = flag.unwrap_or(name);
        flag = is_flag(word).then_some(word);
        let mut role = Role::of(name);
        let word = without_user(word);
        for mut item in word.split(',') {
            while let Some(pair) = item
                .split_once('=')
                .filter(|(key, _)| !key.contains([':', '/']))
            {
                (name, item) = pair;
                role = Role::of(name);
            }
            if let Some(host) = host(item, role) {
                resolve(host, found);
            }
        }
    }
}

/// What the name of a variable or a flag shows about its value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Host,
    NotCalled,
    Unknown,
}

impl Role {
    fn of(name: &str) -> Self {
        // The name is checked for each word of its value, so its length is limited.
        let name = name
            .get(name.len().saturating_sub(100)..)
            .unwrap_or_default()
            .to_ascii_lowercase();
        if OTHER_WORDS.iter().any(|word| name.contains(word)) {
            Self::NotCalled
        } else if is_named_like_host(&name) {
            Self::Host
        } else if name.contains("image") {
            Self::NotCalled
        } else {
            Self::Unknown
        }
    }
}

fn is_named_like_host(name: &str) -> bool {
    let name = name.trim_end_matches(|letter: char| !letter.is_ascii_alphabetic());
    let ends_with = |name: &str, word: &str| {
        name.get(name.len().saturating_sub(word.len())..)
            .is_some_and(|end| end.eq_ignore_ascii_case(word))
    };
    let singular = name.trim_end_matches(['s', 'S']);
    HOST_WORDS
        .iter()
        .any(|word| ends_with(name, word) || ends_with(singular, word))
}

/// Replaces each reference such as `$(POD_NAMESPACE)`, which the kubelet expands.
fn with_own_namespace(value: &str) -> Cow<'_, str> {
    let Some((start, rest)) = value.split_once("$(") else {
        return value.into();
    };
    let parts = rest
        .split("$(")
        .flat_map(|part| match part.split_once(')') {
            Some((variable, after)) if variable.ends_with("namespace") => [OWN_NAMESPACE, after],
            _ => ["$(", part],
        });
    [start].into_iter().chain(parts).collect()
}

/// Removes the user information of a single URL, because a password can contain any separator.
fn without_user(word: &str) -> Cow<'_, str> {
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
fn host(item: &str, role: Role) -> Option<&str> {
    let (scheme, rest) = item
        .split_once("://")
        .map_or((None, item), |(scheme, rest)| (Some(scheme), rest));
    if role == Role::NotCalled || scheme.is_some_and(|scheme| HOSTLESS_SCHEMES.contains(&scheme)) {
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
    let has_port = port.parse::<u16>().is_ok() || port.starts_with("$(");
    (scheme.is_some()
        || has_port
        || (port.is_empty() && (role == Role::Host || host.contains('.'))))
    .then_some(host)
}

/// Adds the Services for which a pod's search path can resolve the host.
fn resolve(host: &str, found: &mut Vec<ServiceDigest>) {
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
