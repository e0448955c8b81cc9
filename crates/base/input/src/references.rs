//! What pods and ConfigMaps refer to. It exists only in memory, and has digests instead of values.

use std::collections::{BTreeSet, HashMap};

use belay_objects::{ConfigMapAddresses, ConfigMapUse, Meta, Object, PodSpec, ServiceDigest};

/// The Services that a pod can refer to, and the ConfigMaps that it uses, which can refer to more Services.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct References {
    pub(crate) namespace: String,
    pub(crate) client: String,
    pub(crate) digests: Vec<ServiceDigest>,
    pub(crate) config_maps: Vec<ConfigMapUse>,
}

impl References {
    /// Returns the references of a pod, if it has any.
    pub(crate) fn of(object: &Object) -> Option<Self> {
        match object {
            Object::Pod(pod) => Self::new(&pod.metadata, &pod.spec),
            _ => None,
        }
    }

    pub(crate) fn new(meta: &Meta, spec: &PodSpec) -> Option<Self> {
        let mut digests = Vec::new();
        let mut config_maps = Vec::new();
        for container in spec.containers.iter().chain(&spec.init_containers) {
            digests.extend_from_slice(&container.services);
            config_maps.extend_from_slice(&container.config_maps);
        }
        for volume in &spec.volumes {
            config_maps.extend_from_slice(&volume.config_map);
            config_maps.extend_from_slice(&volume.projected);
        }

        if digests.is_empty() && config_maps.is_empty() {
            return None;
        }
        Some(Self {
            namespace: meta.namespace.clone(),
            client: client(meta).to_owned(),
            digests,
            config_maps,
        })
    }
}

/// The ConfigMaps of the input and their users, which manifests can add to. A snapshot has neither.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConfigMaps {
    /// By namespace and name.
    pub(crate) addresses: HashMap<(String, String), ConfigMapAddresses>,
    pub(crate) users: BTreeSet<References>,
}

/// Identifies the pods of one controller within their namespace, or a pod without a controller. Returns the UID, or the
/// name if a trimmed dump lacks the UID.
pub(crate) fn client(pod: &Meta) -> &str {
    let (uid, name) = match pod.controller() {
        Some(owner) => (&owner.uid, &owner.name),
        None => (&pod.uid, &pod.name),
    };
    if uid.is_empty() { name } else { uid }
}
