//! Object metadata and conditions.

use std::collections::BTreeMap;
use std::fmt;

use belay_kube_rules::annotations::{
    BETA_STORAGE_CLASS, BIND_COMPLETED, CLUSTER_API_MACHINE, DELETION_COST, DISRUPTION_COST,
    IS_DEFAULT_CLASS, MIRROR, SAFE_TO_EVICT, SCALE_DOWN_DISABLED, SELECTED_NODE, VPA_MARKS,
};
use belay_kube_rules::do_not_disrupt::DO_NOT_DISRUPT;
use belay_kube_rules::drainability::{DAEMON_SET_POD, SAFE_LOCAL_VOLUMES};
use belay_kube_rules::eviction::{Controller, OwnerRef};
use belay_kube_rules::labels::{LEGACY_ZONE, ZONE};
use belay_kube_rules::managers::{self, Manager};
use belay_kube_rules::operators::PodIdentity;
use belay_kube_rules::{node_group, node_pool};
use jiff::Timestamp;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::{is_default, or_default};

/// `metadata` of an object.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Meta {
    #[serde_with(skip_apply)]
    #[serde(default)]
    pub name: String,
    /// Empty for cluster-scoped objects.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub uid: String,
    /// Decides which of two copies of an object is newer. It is not serialized, because it is not needed when a
    /// snapshot is read back.
    #[serde(skip_serializing)]
    pub resource_version: String,
    /// 0 unless the spec was modified. A workload has its generation in a separate field.
    #[serde_with(skip_apply)]
    #[serde(
        default,
        deserialize_with = "modified_generation",
        skip_serializing_if = "is_default"
    )]
    pub generation: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub labels: BTreeMap<String, String>,
    /// Only the keys in [`Annotations::RETAINED_KEYS`]. Workloads and autoscalers retain other keys.
    #[serde(skip_serializing_if = "is_default")]
    pub annotations: Annotations,
    #[serde(skip_serializing_if = "is_default")]
    pub creation_timestamp: Option<Timestamp>,
    #[serde(skip_serializing_if = "is_default")]
    pub deletion_timestamp: Option<Timestamp>,
    #[serde(skip_serializing_if = "is_default")]
    pub owner_references: Vec<Owner>,
    #[serde(skip_serializing_if = "is_default")]
    pub finalizers: Vec<String>,
}

/// Deserializes a generation. The first generation is 0, like a missing one.
fn modified_generation<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
    let generation: i64 = or_default(deserializer)?;
    Ok(if generation > 1 { generation } else { 0 })
}

impl Meta {
    pub fn annotation(&self, key: &str) -> Option<&str> {
        self.annotations.0.get(key).map(String::as_str)
    }

    pub fn label(&self, key: &str) -> Option<&str> {
        self.labels.get(key).map(String::as_str)
    }

    /// Returns the name of a node's NodePool or recognized node group.
    pub fn pool_name(&self) -> Option<&str> {
        if let Some(name) = self.label(node_pool::KARPENTER)
            && !name.is_empty()
        {
            return Some(name);
        }
        node_group::name(|key| self.label(key).or_else(|| self.annotation(key)))
    }

    /// Returns a node's zone.
    pub fn zone(&self) -> Option<&str> {
        self.label(ZONE).or_else(|| self.label(LEGACY_ZONE))
    }

    /// Returns who owns the definition of a workload or a PodDisruptionBudget.
    pub fn manager(&self) -> Option<Manager> {
        let owners = self.owner_references.iter().map(|owner| managers::Owner {
            kind: &owner.kind,
            name: &owner.name,
            is_controller: owner.controller,
        });
        Manager::find(
            &self.namespace,
            |key| self.annotation(key).or_else(|| self.label(key)),
            owners,
        )
    }

    /// Returns the owner that controls the object.
    pub fn controller(&self) -> Option<&Owner> {
        self.owner_references.iter().find(|owner| owner.controller)
    }

    /// Returns the kind of controller that creates a pod.
    pub fn pod_controller(&self) -> Controller {
        let owners = self.owner_references.iter().map(|owner| OwnerRef {
            api_version: &owner.api_version,
            kind: &owner.kind,
            is_controller: owner.controller,
        });
        let pod = PodIdentity {
            namespace: &self.namespace,
            name: &self.name,
            labels: &self.labels,
            annotations: &self.annotations.0,
        };
        Controller::new(&pod, owners)
    }
}

/// Deserializes only the identity of an object, and which of two copies is newer.
pub(crate) fn identity<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Meta, D::Error> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Identity {
        name: Option<String>,
        namespace: Option<String>,
        uid: Option<String>,
        resource_version: Option<String>,
        creation_timestamp: Option<Timestamp>,
    }

    let identity = Identity::deserialize(deserializer)?;
    Ok(Meta {
        name: identity.name.unwrap_or_default(),
        namespace: identity.namespace.unwrap_or_default(),
        uid: identity.uid.unwrap_or_default(),
        resource_version: identity.resource_version.unwrap_or_default(),
        creation_timestamp: identity.creation_timestamp,
        ..Meta::default()
    })
}

/// One of `metadata.ownerReferences`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Owner {
    pub api_version: String,
    pub kind: String,
    pub name: String,
    #[serde(default)]
    pub uid: String,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub controller: bool,
}

/// The annotations that the planner reads. Others are dropped: they can contain anything, and snapshots are shared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Annotations(pub BTreeMap<String, String>);

impl Annotations {
    pub const RETAINED_KEYS: [&str; 31] = [
        belay_kube_rules::annotations::HANDOVER,
        belay_kube_rules::operators::OWNED_BY,
        belay_kube_rules::annotations::PRE_STOP_SECONDS,
        belay_kube_rules::annotations::ACCEPT_FINDINGS,
        managers::ARGO_CD_TRACKING_ID,
        managers::HELM_RELEASE_NAME,
        belay_kube_rules::annotations::REPLACEMENT_FINISHED,
        DO_NOT_DISRUPT,
        DISRUPTION_COST,
        DELETION_COST,
        SAFE_TO_EVICT,
        SCALE_DOWN_DISABLED,
        MIRROR,
        SELECTED_NODE,
        BIND_COMPLETED,
        IS_DEFAULT_CLASS,
        BETA_STORAGE_CLASS,
        Self::TEMPLATE_GENERATION,
        DAEMON_SET_POD,
        SAFE_LOCAL_VOLUMES,
        VPA_MARKS[0],
        VPA_MARKS[1],
        CLUSTER_API_MACHINE,
        node_group::CLUSTER_API_OWNER,
        node_group::OKE_POOL,
        node_group::OPENSHIFT_MACHINE,
        Self::GROUP_MIN_SIZE[0],
        Self::GROUP_MIN_SIZE[1],
        Self::GROUP_MAX_SIZE[0],
        Self::GROUP_MAX_SIZE[1],
        Self::AUTOSCALER_GROUP,
    ];

    /// The minimum size of a MachineDeployment or MachineSet. A Node only has it if annotations are propagated.
    pub const GROUP_MIN_SIZE: [&str; 2] = [
        "cluster.x-k8s.io/cluster-api-autoscaler-node-group-min-size",
        "machine.openshift.io/cluster-api-autoscaler-node-group-min-size",
    ];

    /// The maximum size of a MachineDeployment or MachineSet, like [`Self::GROUP_MIN_SIZE`].
    pub const GROUP_MAX_SIZE: [&str; 2] = [
        "cluster.x-k8s.io/cluster-api-autoscaler-node-group-max-size",
        "machine.openshift.io/cluster-api-autoscaler-node-group-max-size",
    ];

    /// Assigns a node to a Cluster Autoscaler group in an anonymized snapshot, in which names no longer show the group.
    pub const AUTOSCALER_GROUP: &str = "belay.dev/autoscaler-group";

    /// Marks a node whose capacity is reserved for a running step. It is set in memory, never read from input.
    pub const RESERVED: &str = "belay.dev/reserved";

    /// The API server's count of changes to a DaemonSet's template (`pkg/apis/apps/v1/conversion.go`).
    pub const TEMPLATE_GENERATION: &str = "deprecated.daemonset.template.generation";
}

impl<'de> Deserialize<'de> for Annotations {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer
            .deserialize_map(RetainedKeys(&Self::RETAINED_KEYS))
            .map(Self)
    }
}

/// A visitor that reads the annotations with these keys, and skips the others.
pub(crate) struct RetainedKeys(pub(crate) &'static [&'static str]);

impl<'de> Visitor<'de> for RetainedKeys {
    type Value = BTreeMap<String, String>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("annotations")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut retained = BTreeMap::new();
        while let Some(key) = map.next_key::<String>()? {
            if !self.0.contains(&key.as_str()) {
                map.next_value::<IgnoredAny>()?;
            } else if key == CLUSTER_API_MACHINE || VPA_MARKS.contains(&key.as_str()) {
                // Only the presence of these annotations matters, so any value is accepted.
                let crate::LenientText(value) = map.next_value()?;
                retained.insert(key, value.unwrap_or_default());
            } else {
                retained.insert(key, map.next_value()?);
            }
        }
        Ok(retained)
    }
}

/// One of `status.conditions`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    #[serde(rename = "type")]
    pub type_: String,
    /// `True`, `False` or `Unknown`.
    pub status: String,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "String::is_empty"
    )]
    pub reason: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_transition_time: Option<Timestamp>,
}

impl Condition {
    /// Returns the condition of this type if its status is `True`.
    pub fn find_true<'a>(conditions: &'a [Self], type_: &str) -> Option<&'a Self> {
        conditions
            .iter()
            .find(|condition| condition.type_ == type_ && condition.status == "True")
    }
}
