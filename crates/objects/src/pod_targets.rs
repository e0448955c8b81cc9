//! AWS load balancers that send traffic to pod addresses, and whether a new pod waits for them before it is Ready.
//!
//! Source: kubernetes-sigs/aws-load-balancer-controller, `docs/deploy/pod_readiness_gate.md`.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use serde::{Deserialize, Serialize};

use crate::meta::{Meta, identity};
use crate::{Service, ServiceRef, is_default, or_default};

/// With the value `enabled`, the AWS Load Balancer Controller adds a readiness gate to the namespace's new pods.
pub const INJECT_READINESS_GATE: &str = "elbv2.k8s.aws/pod-readiness-gate-inject";

/// EKS Auto Mode has its own controller, which reads only this label.
pub const AUTO_MODE_INJECT_READINESS_GATE: &str = "eks.amazonaws.com/pod-readiness-gate-inject";

/// Connects a Service to a target group. The controller creates one for each backend of an ALB or NLB.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetGroupBinding {
    #[serde(default, deserialize_with = "identity")]
    pub metadata: Meta,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    spec: Spec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    /// The controller's webhook sets it if it is omitted.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    target_type: String,
    /// It has no namespace.
    #[serde(default, deserialize_with = "or_default")]
    service_ref: ServiceRef,
}

/// The Services whose load balancer targets pods, and the namespaces that give those pods a readiness gate.
#[derive(Debug, Default)]
pub struct PodTargets {
    /// The names and selectors of the Services, by namespace.
    services: HashMap<String, Vec<(String, BTreeMap<String, String>)>>,
    gated_namespaces: HashSet<String>,
}

impl PodTargets {
    pub fn new(
        services: impl IntoIterator<Item = Service>,
        bindings: impl IntoIterator<Item = TargetGroupBinding>,
    ) -> Self {
        let bound: BTreeSet<(String, String)> = bindings
            .into_iter()
            .filter(|binding| binding.spec.target_type == "ip")
            .map(|binding| (binding.metadata.namespace, binding.spec.service_ref.name))
            .collect();

        let mut targets = Self::default();
        for Service { metadata, spec } in services {
            let key = (metadata.namespace, metadata.name);
            let is_annotated = spec.targets_pods && spec.has_node_ports();
            if (is_annotated || bound.contains(&key)) && !spec.selector.is_empty() {
                let (namespace, name) = key;
                let local = targets.services.entry(namespace).or_default();
                local.push((name, spec.selector));
            }
        }
        targets
    }

    pub fn add_namespace(&mut self, namespace: &Meta) {
        let injects = [INJECT_READINESS_GATE, AUTO_MODE_INJECT_READINESS_GATE]
            .iter()
            .any(|label| namespace.label(label) == Some("enabled"));
        if injects {
            self.gated_namespaces.insert(namespace.name.clone());
        }
    }

    /// Returns whether the namespace's new pods get a readiness gate. Otherwise only a running pod's gate shows that its
    /// template, or a webhook with other selectors, adds one.
    pub fn injects_gate(&self, namespace: &str) -> bool {
        self.gated_namespaces.contains(namespace)
    }

    pub fn has_services(&self, namespace: &str) -> bool {
        self.services.contains_key(namespace)
    }

    /// Returns a Service whose load balancer targets a pod with these labels.
    pub fn service_of(&self, namespace: &str, labels: &BTreeMap<String, String>) -> Option<&str> {
        let is_set = |(key, value): (&String, &String)| labels.get(key) == Some(value);
        let mut services = self.services.get(namespace)?.iter();
        let (name, _) = services.find(|(_, selector)| selector.iter().all(is_set))?;
        Some(name)
    }
}
