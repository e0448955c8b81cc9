//! Matches the references of pods with the cluster's Services, which can come later in the input. Only a match is stored.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use belay_objects::{
    ConfigMapAddresses, ConfigMapUse, Meta, PodSpec, RelatedKind, ServiceDigest, ServiceRef,
};

use crate::limits::MAX_CONFIG_MAP_DEPENDENCIES;
use crate::references::{ConfigMaps, References, client};
use crate::related::Related;
use crate::store::Store;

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

    /// Records the Services that each spec refers to, for its pod and that pod's replicas.
    pub fn add_clients(&mut self, pods: Vec<(&Meta, &PodSpec)>) {
        let references = pods
            .into_iter()
            .filter_map(|(meta, spec)| References::new(meta, spec));
        self.match_references(references.collect());
    }

    /// Adds the Services that the references match to `used_services`, if all related kinds were requested. Matches
    /// through ConfigMaps are limited by [`MAX_CONFIG_MAP_DEPENDENCIES`]. Earlier users of ConfigMaps are matched
    /// again, because a ConfigMap can be new.
    pub(crate) fn match_references(&mut self, mut all: BTreeSet<References>) {
        all.append(&mut self.config_maps.users);
        if all.is_empty() || !self.is_enabled {
            return;
        }

        let services = ServiceIndex::new(&self.store);
        let mut matches: Vec<ServiceMatch<'_>> = Vec::new();
        for references in &all {
            matches.push(ServiceMatch {
                namespace: &references.namespace,
                clients: BTreeSet::from([references.client.as_str()]),
                services: services.resolve(&references.namespace, &references.digests),
            });
        }

        let mut shared = match_config_maps(&all, &self.config_maps, &services);
        if !shared.is_empty() {
            self.header.has_config_maps = retain_within_limit(&mut shared);
        }
        matches.append(&mut shared);

        for found in matches.iter().filter(|found| found.pairs() > 0) {
            let used_services = &mut self.header.used_services;
            let by_client = used_services.entry(found.namespace.to_owned()).or_default();
            for &client in &found.clients {
                let used = by_client.entry(client.to_owned()).or_default();
                used.extend(found.services.iter().cloned());
            }
        }

        all.retain(|references| !references.config_maps.is_empty());
        self.config_maps.users = all;
    }
}

/// The Services that some clients of one namespace refer to.
struct ServiceMatch<'a> {
    namespace: &'a str,
    clients: BTreeSet<&'a str>,
    services: BTreeSet<ServiceRef>,
}

impl ServiceMatch<'_> {
    fn pairs(&self) -> usize {
        self.clients.len() * self.services.len()
    }
}

/// Returns one match for each distinct use of a known ConfigMap, with all its clients. Resolving it per client would be
/// slow, because thousands of clients can share a large ConfigMap.
fn match_config_maps<'a>(
    all: &'a BTreeSet<References>,
    config_maps: &ConfigMaps,
    services: &ServiceIndex<'_>,
) -> Vec<ServiceMatch<'a>> {
    let mut users: BTreeMap<(&str, &ConfigMapUse), BTreeSet<&str>> = BTreeMap::new();
    for references in all {
        for usage in &references.config_maps {
            let clients = users.entry((&references.namespace, usage)).or_default();
            clients.insert(&references.client);
        }
    }

    let mut matches = Vec::new();
    for ((namespace, usage), clients) in users {
        let key = (namespace.to_owned(), usage.name.clone());
        if let Some(config_map) = config_maps.addresses.get(&key) {
            matches.push(ServiceMatch {
                namespace,
                clients,
                services: services.resolve(namespace, &config_map.services(usage)),
            });
        }
    }
    matches
}

/// Removes the largest matches until the rest fit into a snapshot's header. Returns whether all of them fit.
fn retain_within_limit(matches: &mut Vec<ServiceMatch<'_>>) -> bool {
    matches.sort_by_key(ServiceMatch::pairs);

    let mut pairs = 0;
    matches.retain(|found| {
        pairs += found.pairs();
        pairs <= MAX_CONFIG_MAP_DEPENDENCIES
    });
    pairs <= MAX_CONFIG_MAP_DEPENDENCIES
}

/// The namespaces and names of the Services, by digest. The first part of a key is the only namespace in which the
/// digest resolves, or `None` if it resolves in all of them.
struct ServiceIndex<'a>(HashMap<(Option<&'a str>, ServiceDigest), (&'a str, &'a str)>);

impl<'a> ServiceIndex<'a> {
    fn new(store: &'a Store<RelatedKind>) -> Self {
        let mut services = HashMap::new();
        for service @ (namespace, name) in store.names(RelatedKind::Service) {
            services.insert((None, ServiceDigest::qualified(name, namespace)), service);
            services.insert((Some(namespace), ServiceDigest::local(name)), service);
        }
        Self(services)
    }

    /// Returns the Services that the digests refer to, for a pod in `namespace`.
    fn resolve(&self, namespace: &str, digests: &[ServiceDigest]) -> BTreeSet<ServiceRef> {
        digests
            .iter()
            .flat_map(|&digest| [(None, digest), (Some(namespace), digest)])
            .filter_map(|key| self.0.get(&key))
            .map(|&(namespace, name)| ServiceRef {
                namespace: namespace.to_owned(),
                name: name.to_owned(),
            })
            .collect()
    }
}
