//! Finds the Services that select a pod.

use std::collections::{BTreeMap, HashMap};

use belay_objects::Meta;
use belay_snapshot::{Related, RelatedKind};
use serde_json::Value;

/// The namespace and the name of a Service.
pub(super) type ServiceName = (String, String);

/// A Service with a selector.
pub(super) struct Service {
    selector: BTreeMap<String, String>,
    pub(super) name: ServiceName,
    /// The type is `LoadBalancer`, and a node forwards its traffic only to the pods on that node.
    pub(super) is_local_load_balancer: bool,
}

/// The Services by their namespace and one label of their selector.
pub(super) struct Services(HashMap<[String; 3], Vec<Service>>);

impl Services {
    pub(super) fn new(related: &Related) -> Self {
        let mut services: HashMap<[String; 3], Vec<Service>> = HashMap::new();
        for service in related.objects(RelatedKind::Service) {
            let selector: BTreeMap<String, String> =
                serde_json::from_value(service["spec"]["selector"].clone()).unwrap_or_default();
            let name = service_name(&service["metadata"]);
            // Many selectors can share a label, so the least used one keeps the lists short.
            let labels = selector.iter().map(|(key, value)| [name.0.clone(), key.clone(), value.clone()]);
            let Some(rarest) = labels.min_by_key(|label| services.get(label).map_or(0, Vec::len)) else { continue };
            let spec = &service["spec"];
            let is_local_load_balancer = spec["type"] == "LoadBalancer" && spec["externalTrafficPolicy"] == "Local";
            services.entry(rarest).or_default().push(Service { selector, name, is_local_load_balancer });
        }
        Self(services)
    }

    /// Returns the Services that select a pod.
    pub(super) fn selecting(&self, pod: &Meta) -> Vec<&Service> {
        let keys = pod.labels.iter().map(|(key, value)| [pod.namespace.clone(), key.clone(), value.clone()]);
        let candidates = keys.filter_map(|key| self.0.get(&key)).flatten();
        candidates
            .filter(|service| service.selector.iter().all(|(key, value)| pod.labels.get(key) == Some(value)))
            .collect()
    }
}

pub(super) fn service_name(reference: &Value) -> ServiceName {
    let text = |key: &str| reference[key].as_str().unwrap_or_default().to_owned();
    (text("namespace"), text("name"))
}

#[cfg(test)]
mod tests;
