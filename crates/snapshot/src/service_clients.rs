//! Matches the references of pods with the cluster's Services, which can come later in the input. Only a match is stored.

use std::collections::{BTreeSet, HashMap};

use belay_objects::{ConfigMapAddresses, Meta, PodSpec, RelatedKind, ServiceDigest, ServiceRef};

use crate::references::{References, client};
use crate::related::Related;

impl Related {
    /// Returns the Services that a pod or its replicas refer to.
    pub fn services_used_by(&self, pod: &Meta) -> impl Iterator<Item = &ServiceRef> {
        self.header
            .used_services
            .get(&pod.namespace)
            .and_then(|clients| clients.get(client(pod)))
            .into_iter()
            .flatten()
    }

    /// Adds or replaces a ConfigMap. It takes effect when clients are added.
    pub fn add_config_map(&mut self, config_map: ConfigMapAddresses) {
        let key = (config_map.namespace.clone(), config_map.name.clone());
        self.config_maps.addresses.insert(key, config_map);
    }

    /// Adds the Services that each spec refers to, to those of the pod and its replicas.
    pub fn add_clients(&mut self, pods: Vec<(&Meta, &PodSpec)>) {
        let references = pods
            .into_iter()
            .filter_map(|(meta, spec)| References::new(meta, spec));
        self.match_references(references.collect());
    }

    /// Matches the references. Earlier users of ConfigMaps are matched again, because a ConfigMap can be new.
    pub(crate) fn match_references(&mut self, mut all: BTreeSet<References>) {
        all.append(&mut self.config_maps.users);
        if all.is_empty() || !self.is_enabled {
            return;
        }

        // The first part of a key is the only namespace in which the name resolves.
        let mut services = HashMap::new();
        for service @ (namespace, name) in self.store.names(RelatedKind::Service) {
            services.insert((None, ServiceDigest::qualified(name, namespace)), service);
            services.insert((Some(namespace), ServiceDigest::local(name)), service);
        }

        for references in &all {
            let namespace = &references.namespace;
            let mut digests = references.digests.clone();
            for usage in &references.config_maps {
                let key = (namespace.clone(), usage.name.clone());
                if let Some(config_map) = self.config_maps.addresses.get(&key) {
                    digests.extend(config_map.services(usage));
                    self.header.has_config_maps = true;
                }
            }

            let keys = digests
                .into_iter()
                .flat_map(|digest| [(None, digest), (Some(namespace.as_str()), digest)]);
            let matched: Vec<_> = keys
                .filter_map(|key| services.get(&key))
                .map(|&(namespace, name)| ServiceRef {
                    namespace: namespace.to_owned(),
                    name: name.to_owned(),
                })
                .collect();
            if !matched.is_empty() {
                self.header
                    .used_services
                    .entry(namespace.clone())
                    .or_default()
                    .entry(references.client.clone())
                    .or_default()
                    .extend(matched);
            }
        }

        all.retain(|references| !references.config_maps.is_empty());
        self.config_maps.users = all;
    }
}
