//! Services.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};

use crate::meta::{Meta, RetainedKeys, identity};
use crate::{is_default, or_default};

/// With the values `ip` and `nlb-ip`, these annotations make the AWS Load Balancer Controller register pods instead of
/// nodes (its `docs/guide/service/annotations.md`).
const TARGET_TYPE_KEYS: [&str; 2] = [
    "service.beta.kubernetes.io/aws-load-balancer-nlb-target-type",
    "service.beta.kubernetes.io/aws-load-balancer-type",
];

const AUTO_MODE_CLASS: &str = "eks.amazonaws.com/nlb";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "FullService")]
pub struct Service {
    pub metadata: Meta,
    #[serde(skip_serializing_if = "is_default")]
    pub spec: ServiceSpec,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServiceSpec {
    /// Empty selects no pod.
    pub selector: BTreeMap<String, String>,
    #[serde(rename = "type")]
    pub type_: String,
    pub external_traffic_policy: String,
    pub internal_traffic_policy: String,
    /// Empty unless it is the class of EKS Auto Mode.
    pub load_balancer_class: String,
    /// The load balancer sends traffic directly to pods. It is derived from annotations, which are not stored.
    #[serde_with(skip_apply)]
    #[serde(default, skip_serializing_if = "is_default")]
    pub targets_pods: bool,
}

impl ServiceSpec {
    pub(crate) fn is_auto_mode(&self) -> bool {
        self.load_balancer_class == AUTO_MODE_CLASS
    }

    pub fn has_node_ports(&self) -> bool {
        matches!(self.type_.as_str(), "LoadBalancer" | "NodePort")
    }

    /// Returns whether external traffic arrives at node ports, and each node forwards it only to its own pods.
    pub fn has_local_node_ports(&self) -> bool {
        self.has_node_ports() && self.external_traffic_policy == "Local" && !self.targets_pods
    }

    /// Returns whether a node forwards any of the Service's traffic only to its own pods.
    pub fn has_local_traffic_policy(&self) -> bool {
        self.external_traffic_policy == "Local" || self.internal_traffic_policy == "Local"
    }

    pub fn is_local_load_balancer(&self) -> bool {
        self.type_ == "LoadBalancer" && self.has_local_node_ports()
    }
}

/// A Service as it appears in the input.
#[derive(Deserialize)]
struct FullService {
    #[serde(default)]
    metadata: ServiceMeta,
    #[serde(default, deserialize_with = "or_default")]
    spec: ServiceSpec,
}

#[derive(Default, Deserialize)]
struct ServiceMeta {
    #[serde(flatten, deserialize_with = "identity")]
    identity: Meta,
    #[serde(default, deserialize_with = "or_default")]
    annotations: TargetTypes,
}

#[derive(Default)]
struct TargetTypes(BTreeMap<String, String>);

impl<'de> Deserialize<'de> for TargetTypes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer
            .deserialize_map(RetainedKeys(&TARGET_TYPE_KEYS))
            .map(Self)
    }
}

impl From<FullService> for Service {
    fn from(FullService { metadata, mut spec }: FullService) -> Self {
        let mut target_types = metadata.annotations.0.values();
        if target_types.any(|value| value == "ip" || value == "nlb-ip") {
            spec.targets_pods = true;
        }
        if !spec.is_auto_mode() {
            spec.load_balancer_class.clear();
        }

        Self {
            metadata: metadata.identity,
            spec,
        }
    }
}
