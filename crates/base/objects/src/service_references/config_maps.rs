//! The addresses in a ConfigMap, and the fields through which a pod uses one.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};

use super::scanner::scan;
use super::{Role, ServiceDigest};
use crate::{LenientText, or_default};

/// The certificates that admission mounts in every pod, with the token of its ServiceAccount.
const CA_BUNDLES: [&str; 2] = ["kube-root-ca.crt", "openshift-service-ca.crt"];

/// A ConfigMap whose values are reduced to the Services that they can refer to.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "FullConfigMap")]
pub struct ConfigMapAddresses {
    pub namespace: String,
    pub name: String,
    by_key: BTreeMap<String, Addresses>,
}

impl ConfigMapAddresses {
    /// Returns the Services in the keys that a pod uses.
    pub fn services(&self, usage: &ConfigMapUse) -> Vec<ServiceDigest> {
        let Some(key) = &usage.key else {
            let all = self.by_key.values().flat_map(|value| &value.services);
            return all.copied().collect();
        };
        match self.by_key.get(key) {
            Some(value) if usage.is_host => value.services_if_host.clone(),
            Some(value) => value.services.clone(),
            None => Vec::new(),
        }
    }
}

/// The Services that one value can refer to.
#[derive(Clone, Debug)]
struct Addresses {
    services: Vec<ServiceDigest>,
    /// A container can assign the value to a variable that is named like a host, although its key is not.
    services_if_host: Vec<ServiceDigest>,
}

impl Addresses {
    fn new(key: &str, value: &str) -> Self {
        // The key of a file is its name, which does not show whether the words in the file are hosts.
        let is_file = value.trim_end().contains('\n');
        if is_file {
            let services = distinct_services("", value);
            return Self {
                services_if_host: services.clone(),
                services,
            };
        }

        Self {
            services: distinct_services(key, value),
            services_if_host: distinct_services("host", value),
        }
    }
}

/// Returns the Services that a value with this name can refer to, sorted.
fn distinct_services(name: &str, value: &str) -> Vec<ServiceDigest> {
    let mut found = Vec::new();
    scan(name, value, &mut found);
    found.sort_unstable();
    found.dedup();
    found
}

/// A ConfigMap as it appears in the input. It exists only while it is read.
#[derive(Deserialize)]
struct FullConfigMap {
    metadata: Name,
    #[serde(default, deserialize_with = "or_default")]
    data: BTreeMap<String, LenientText>,
}

#[derive(Deserialize)]
struct Name {
    #[serde(default, deserialize_with = "or_default")]
    namespace: String,
    name: String,
}

impl From<FullConfigMap> for ConfigMapAddresses {
    fn from(FullConfigMap { metadata, data }: FullConfigMap) -> Self {
        let by_key = data.into_iter().map(|(key, value)| {
            let addresses = Addresses::new(&key, &value.0.unwrap_or_default());
            (key, addresses)
        });
        Self {
            namespace: metadata.namespace,
            name: metadata.name,
            by_key: by_key.collect(),
        }
    }
}

/// A pod's use of a ConfigMap in its own namespace.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ConfigMapUse {
    pub name: String,
    /// `None` selects all keys.
    key: Option<String>,
    /// Whether the value is assigned to a variable that is named like a host.
    is_host: bool,
}

/// An entry of a container's `envFrom`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct EnvSource {
    config_map_ref: Option<Selector>,
}

impl EnvSource {
    pub(crate) fn config_map(&self) -> Option<ConfigMapUse> {
        self.config_map_ref.as_ref().map(Selector::to_use)
    }
}

/// `valueFrom` of an environment variable.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ValueSource {
    config_map_key_ref: Option<Selector>,
}

impl ValueSource {
    /// Returns the key that `variable` is set from, unless the variable's name shows that it is no address to call.
    pub(crate) fn config_map(&self, variable: &str) -> Option<ConfigMapUse> {
        let selector = self.config_map_key_ref.as_ref()?;
        let role = Role::of(variable);
        if role == Role::NotCalled {
            return None;
        }

        Some(ConfigMapUse {
            is_host: role == Role::Host,
            ..selector.to_use()
        })
    }
}

/// `configMapRef`, `configMapKeyRef`, or `configMap` of a volume.
#[derive(Deserialize)]
struct Selector {
    #[serde(default, deserialize_with = "or_default")]
    name: String,
    key: Option<String>,
    #[serde(default, deserialize_with = "or_default")]
    items: Vec<Option<Item>>,
}

#[derive(Deserialize)]
struct Item {
    key: Option<String>,
}

impl Selector {
    fn to_use(&self) -> ConfigMapUse {
        ConfigMapUse {
            name: self.name.clone(),
            key: self.key.clone(),
            is_host: false,
        }
    }

    /// Returns the keys that a volume mounts: those in `items`, or all if it lists none. Omits the [`CA_BUNDLES`].
    fn mounted(&self) -> Vec<ConfigMapUse> {
        if CA_BUNDLES.contains(&self.name.as_str()) {
            return Vec::new();
        }
        if self.items.is_empty() {
            return vec![self.to_use()];
        }

        self.items
            .iter()
            .flatten()
            .map(|item| ConfigMapUse {
                key: item.key.clone(),
                ..self.to_use()
            })
            .collect()
    }
}

/// Deserializes `configMap` of a volume.
pub(crate) fn mounted<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<ConfigMapUse>, D::Error> {
    let selector = Option::<Selector>::deserialize(deserializer)?;
    Ok(selector.iter().flat_map(Selector::mounted).collect())
}

/// Deserializes `projected` of a volume.
pub(crate) fn projected<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<ConfigMapUse>, D::Error> {
    #[derive(Default, Deserialize)]
    struct Projected {
        #[serde(default, deserialize_with = "or_default")]
        sources: Vec<Option<Source>>,
    }

    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Source {
        #[serde(default, deserialize_with = "mounted")]
        config_map: Vec<ConfigMapUse>,
    }

    let Projected { sources } = or_default(deserializer)?;
    Ok(sources
        .into_iter()
        .flatten()
        .flat_map(|source| source.config_map)
        .collect())
}
