//! The fields that decide whether KubeVirt migrates a virtual machine.

use serde::{Deserialize, Deserializer, Serialize};

use crate::meta::{Meta, identity};
use crate::{is_default, or_default};

/// A `VirtualMachineInstance`.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VirtualMachineInstance {
    #[serde_with(skip_apply)]
    #[serde(default, deserialize_with = "identity")]
    pub metadata: Meta,
    spec: Spec,
    status: Status,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    /// KubeVirt copies the cluster's default into each new object (`setDefaultEvictionStrategy`).
    #[serde(default, deserialize_with = "or_default")]
    eviction_strategy: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Status {
    /// Only the condition `LiveMigratable`.
    #[serde(default, deserialize_with = "live_migratable")]
    conditions: Vec<Condition>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Condition {
    #[serde(rename = "type")]
    type_: String,
    status: String,
}

fn live_migratable<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Condition>, D::Error> {
    let mut conditions: Vec<Condition> = or_default(from)?;
    conditions.retain(|condition| condition.type_ == "LiveMigratable");
    Ok(conditions)
}

/// What a request to evict its pod does to a virtual machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VmEviction {
    Migrates,
    ShutsDown,
    /// The machine must migrate but cannot, so KubeVirt denies every request.
    Denied,
}

impl VirtualMachineInstance {
    /// Applies the rules of KubeVirt's webhook (kubevirt/kubevirt `pod-eviction-admitter.go`, `admitLauncherPod`).
    pub fn eviction(&self) -> VmEviction {
        let migratable = self
            .status
            .conditions
            .first()
            .map(|condition| &*condition.status);
        match (&*self.spec.eviction_strategy, migratable) {
            ("LiveMigrate", Some("False")) => VmEviction::Denied,
            // A machine that is starting has no condition yet, and `LiveMigrate` protects it meanwhile.
            ("LiveMigrate", _) | ("LiveMigrateIfPossible", Some("True")) => VmEviction::Migrates,
            // With `External`, an unknown controller decides, so nothing shows that the machine survives.
            _ => VmEviction::ShutsDown,
        }
    }
}
