//! The fields of a pod in an admission request that decide how Belay changes it.

use std::collections::BTreeMap;

use belay_kube_rules::taints;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::view::NodeView;

/// A pod that is being created. The API server has applied its defaults.
#[derive(Debug, Deserialize)]
pub struct NewPod {
    #[serde(default)]
    pub metadata: Metadata,
    /// Required, because a patch for a pod without a spec would fail.
    pub spec: Spec,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Metadata {
    pub labels: BTreeMap<String, String>,
    pub annotations: Option<BTreeMap<String, String>>,
    owner_references: Option<Vec<Owner>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Owner {
    kind: String,
    name: String,
    controller: Option<bool>,
}

/// The raw fields are parsed only for the few pods that Belay changes. With a default for the whole struct, serde would
/// also accept an empty array, to which no patch applies.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Spec {
    pub node_name: Option<String>,
    pub affinity: Option<Box<RawValue>>,
    pub topology_spread_constraints: Option<Box<RawValue>>,
    #[serde(default)]
    pub(crate) containers: Vec<Container>,
    #[serde(default)]
    pub(crate) init_containers: Vec<Container>,
    #[serde(default)]
    pub(crate) host_network: bool,
    #[serde(default)]
    pub(crate) resource_claims: Vec<IgnoredAny>,
    pub(crate) termination_grace_period_seconds: Option<i64>,
    #[serde(default)]
    tolerations: Vec<Toleration>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Container {
    pub(crate) image: String,
    pub(crate) lifecycle: Option<Lifecycle>,
    pub(crate) ports: Vec<Port>,
    pub(crate) liveness_probe: Option<Probe>,
    pub(crate) startup_probe: Option<Probe>,
    pub(crate) resources: Resources,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Probe {
    pub(crate) termination_grace_period_seconds: Option<i64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Lifecycle {
    pub(crate) pre_stop: Option<Hook>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Hook {
    sleep: Option<Sleep>,
    exec: Option<IgnoredAny>,
    http_get: Option<IgnoredAny>,
    tcp_socket: Option<IgnoredAny>,
}

impl Hook {
    pub(crate) fn sleeps_for(&self, seconds: u32) -> bool {
        let sleep = self.sleep.as_ref();
        sleep.is_some_and(|sleep| sleep.seconds == i64::from(seconds))
    }

    /// Returns whether the hook has an action other than `sleep`. It has both if a webhook has merged two hooks.
    pub(crate) fn has_other_action(&self) -> bool {
        self.exec.is_some() || self.http_get.is_some() || self.tcp_socket.is_some()
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Sleep {
    seconds: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Port {
    pub(crate) host_port: i32,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Resources {
    pub(crate) limits: BTreeMap<String, Value>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Toleration {
    key: String,
}

impl NewPod {
    /// Returns the name of the ReplicaSet that controls the pod.
    pub fn replica_set(&self) -> Option<&str> {
        let mut owners = self.metadata.owner_references.iter().flatten();
        let owner =
            owners.find(|owner| owner.controller == Some(true) && owner.kind == "ReplicaSet")?;
        Some(&owner.name)
    }

    /// Returns whether the node's cordon or one of its taints keeps the pod away. A toleration for the key, or for all
    /// keys, is assumed to match.
    pub fn is_excluded_from(&self, node: &NodeView) -> bool {
        let tolerations = &self.spec.tolerations;
        let may_tolerate = |key: &str| {
            tolerations
                .iter()
                .any(|toleration| toleration.key.is_empty() || toleration.key == key)
        };

        let cordon = node.unschedulable.then_some(taints::UNSCHEDULABLE);
        let mut keys = node
            .excluding_taints
            .iter()
            .map(AsRef::as_ref)
            .chain(cordon);
        keys.any(|key| !may_tolerate(key))
    }
}
