//! Finds the Services that a pod's environment values, arguments and ConfigMaps can refer to.
//!
//! Those values can be secrets. A host name is therefore reduced to a digest, which is compared with the digests of the
//! cluster's Services, and is never serialized.

pub(crate) mod config_maps;
mod hosts;
mod scanner;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

pub use self::config_maps::{ConfigMapAddresses, ConfigMapUse};
use self::scanner::{is_flag, scan};

/// Stands for the pod's own namespace. It is not a valid name.
const OWN_NAMESPACE: &str = "_";

/// The endings of the names of variables and flags whose value is a host. Each also matches with an added `s`.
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
const NOT_CALLED_WORDS: [&str; 2] = ["allow", "no_proxy"];

/// The longest name in DNS (RFC 1035, section 2.3.4).
const MAX_HOST_BYTES: usize = 255;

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
    variables: impl Iterator<Item = (&'a str, &'a str)> + Clone,
    arguments: impl Iterator<Item = &'a str> + Clone,
) -> Vec<ServiceDigest> {
    let values = variables.clone().map(|(_, value)| value);
    let has_references = values
        .chain(arguments.clone())
        .any(|text| text.contains('$'));

    // A variable can refer to the earlier ones, and an argument to all.
    let mut substitutions = HashMap::new();
    let mut found = Vec::new();
    for (name, value) in variables {
        let value = expand(value, &substitutions);
        scan(name, &value, &mut found);
        if has_references && is_address_part(&value) {
            substitutions.insert(name, value);
        }
    }

    let mut flag = "";
    for argument in arguments {
        scan(flag, &expand(argument, &substitutions), &mut found);
        flag = if is_flag(argument) { argument } else { "" };
    }
    found
}

/// What the name of a variable, a flag or a key shows about its value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Host,
    NotCalled,
    Unknown,
}

impl Role {
    fn of(name: &str) -> Self {
        let name = name.to_ascii_lowercase();
        if NOT_CALLED_WORDS.iter().any(|word| name.contains(word)) {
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
    let singular = name.trim_end_matches(['s', 'S']);
    let is_plural = singular.len() < name.len();
    ends_with_host_word(name) || (is_plural && ends_with_host_word(singular))
}

fn ends_with_host_word(name: &str) -> bool {
    let name = name.as_bytes();
    HOST_WORDS.iter().any(|word| {
        let end = &name[name.len().saturating_sub(word.len())..];
        end.eq_ignore_ascii_case(word.as_bytes())
    })
}

/// Replaces the references `$(NAME)` to the variables in `substitutions`, as the kubelet does. Another variable whose
/// name ends in `namespace` is assumed to be the pod's namespace. Other references remain.
fn expand<'a>(value: &'a str, substitutions: &HashMap<&str, Cow<'_, str>>) -> Cow<'a, str> {
    if !value.contains('$') {
        return value.into();
    }

    let mut parts = value.split("$(");
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (variable, after) = part.split_once(')').unwrap_or_default();
        if let Some(substitution) = substitutions.get(variable) {
            expanded.extend([&**substitution, after]);
        } else if variable.to_ascii_lowercase().ends_with("namespace") {
            expanded.extend([OWN_NAMESPACE, after]);
        } else {
            expanded.extend(["$(", part]);
        }
    }
    expanded.into()
}

/// Returns whether a value can be an address or a part of one. Substituting a password could split the URL around it,
/// and substituting long values repeatedly would need exponential memory.
fn is_address_part(value: &str) -> bool {
    value.len() <= MAX_HOST_BYTES
        && value
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b':' | b'_'))
}
