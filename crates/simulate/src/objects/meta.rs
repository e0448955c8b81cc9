//! What all objects have.

use std::collections::BTreeMap;
use std::fmt;

use belay_core::annotations::{DELETION_COST, SAFE_TO_EVICT, SCALE_DOWN_DISABLED};
use jiff::Timestamp;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::{is_default, or_default};

/// `metadata`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Meta {
    /// `name`.
    #[serde(default)]
    pub name: String,
    /// `namespace`; empty where the kind has none.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub namespace: String,
    /// `uid`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub uid: String,
    /// `resourceVersion`: which of two states of an object is the newer one. That is asked when objects are read, not when
    /// a snapshot is, so that it is not written.
    #[serde(default, deserialize_with = "or_default", skip_serializing)]
    pub resource_version: String,
    /// `labels`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub labels: BTreeMap<String, String>,
    /// `annotations`, of which [`Annotations::KEPT`] are read.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub annotations: Annotations,
    /// `creationTimestamp`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub creation_timestamp: Option<Timestamp>,
    /// `deletionTimestamp`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub deletion_timestamp: Option<Timestamp>,
    /// `ownerReferences`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub owner_references: Vec<Owner>,
}

impl Meta {
    /// An annotation's value.
    pub fn annotation(&self, key: &str) -> Option<&str> {
        self.annotations.0.get(key).map(String::as_str)
    }

    /// A label's value.
    pub fn label(&self, key: &str) -> Option<&str> {
        self.labels.get(key).map(String::as_str)
    }

    /// One of its owners is of that kind.
    pub fn is_owned_by(&self, api_version: &str, kind: &str) -> bool {
        self.owner_references.iter().any(|owner| owner.api_version == api_version && owner.kind == kind)
    }
}

/// One of `metadata.ownerReferences`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Owner {
    /// `apiVersion`.
    pub api_version: String,
    /// `kind`.
    pub kind: String,
    /// `name`.
    pub name: String,
    /// `uid`.
    #[serde(default)]
    pub uid: String,
    /// `controller`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub controller: bool,
}

/// Those annotations that are read. Others may hold anything, and a snapshot is handed on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Annotations(pub BTreeMap<String, String>);

impl Annotations {
    /// Their keys.
    pub const KEPT: [&str; 11] = [
        "karpenter.sh/do-not-disrupt",
        "karpenter.sh/disruption-cost",
        DELETION_COST,
        SAFE_TO_EVICT,
        SCALE_DOWN_DISABLED,
        "kubernetes.io/config.mirror",
        "volume.kubernetes.io/selected-node",
        "pv.kubernetes.io/bind-completed",
        "storageclass.kubernetes.io/is-default-class",
        "volume.beta.kubernetes.io/storage-class",
        Self::TEMPLATE_GENERATION,
    ];

    /// By this the API server counts the changes of a DaemonSet's template (`pkg/apis/apps/v1/conversion.go`).
    pub const TEMPLATE_GENERATION: &str = "deprecated.daemonset.template.generation";
}

impl<'de> Deserialize<'de> for Annotations {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Kept;
        impl<'de> Visitor<'de> for Kept {
            type Value = Annotations;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("annotations")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Annotations, A::Error> {
                let mut kept = BTreeMap::new();
                while let Some(key) = map.next_key::<String>()? {
                    if Annotations::KEPT.contains(&&*key) {
                        kept.insert(key, map.next_value()?);
                    } else {
                        map.next_value::<IgnoredAny>()?;
                    }
                }
                Ok(Annotations(kept))
            }
        }
        deserializer.deserialize_map(Kept)
    }
}

/// One of `status.conditions`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    /// `type`.
    #[serde(rename = "type")]
    pub type_: String,
    /// `status`: `True`, `False` or `Unknown`.
    pub status: String,
    /// `reason`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub reason: String,
    /// `lastTransitionTime`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_transition_time: Option<Timestamp>,
}

impl Condition {
    /// The condition of this type, if it is true.
    pub fn true_one<'a>(conditions: &'a [Self], type_: &str) -> Option<&'a Self> {
        conditions.iter().find(|condition| condition.type_ == type_ && condition.status == "True")
    }
}
