//! Matches the references of pods with the cluster's Services, which can come later in the input. Only a match is stored.

use std::collections::{BTreeSet, HashMap};
use std::mem::take;

use belay_objects::{Meta, Object, RelatedKind, ServiceDigest, ServiceRef};

use crate::related::Related;

/// The Services that a pod can refer to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct References {
    namespace: String,
    client: String,
    digests: Vec<ServiceDigest>,
}

impl References {
    /// Moves the references out of a pod, if it has any.
    pub(crate) fn take_from(object: &mut Object) -> Option<Self> {
        let Object::Pod(pod) = object else {
            return None;
        };
        let containers = pod
            .spec
            .containers
            .iter_mut()
            .chain(&mut pod.spec.init_containers);
        let digests: Vec<_> = containers
            .flat_map(|container| take(&mut container.services))
            .collect();
        let meta = &pod.metadata;
        (!digests.is_empty()).then(|| Self {
            namespace: meta.namespace.clone(),
            client: client(meta).to_owned(),
            digests,
        })
    }
}

/// Identifies the pods of one controller within their namespace. A trimmed dump can lack the UIDs.
fn client(pod: &Meta) -> &str {
    let (uid, name) = pod
        .controller()
        .map_or((&pod.uid, &pod.name), |owner| (&owner.uid, &owner.name));
    if uid.is_empty() { name } else { uid }
}

impl Related {
    /// Returns the Services that the environment values or arguments of a pod or of its replicas refer to.
    pub fn services_used_by(&self, pod: &Meta) -> impl Iterator<Item = &ServiceRef> {
        self.header
            .used_services
            .get(&pod.namespace)
            .and_then(|clients| clients.get(client(pod)))
            .into_iter()
            .flatten()
    }

    pub(crate) fn match_references(&mut self, all: BTreeSet<References>) {
        if all.is_empty() {
            return;
        }
        // The first part of a key is the only namespace in which the name resolves.
        let mut services = HashMap::new();
        for service @ (namespace, name) in self.store.names(RelatedKind::Service) {
            services.insert((None, ServiceDigest::qualified(name, namespace)), service);
            services.insert((Some(namespace), ServiceDigest::local(name)), service);
        }
        for References {
            namespace,
            client,
            digests,
        } in all
        {
            let keys = digests
                .into_iter()
                .flat_map(|digest| [(None, digest), (Some(&*namespace), digest)]);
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
                    .entry(namespace)
                    .or_default()
                    .entry(client)
                    .or_default()
                    .extend(matched);
            }
        }
    }
}
