//! Budgets, DaemonSets, and what else is read of a cluster.

use std::fmt;

use jiff::Timestamp;
use serde::{Deserialize, Deserializer, Serialize};

use super::{LabelSelector, Meta, PodSpec, is_default, or_default};

/// A PodDisruptionBudget.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodDisruptionBudget {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: PodDisruptionBudgetSpec,
    /// `status`.
    #[serde(default, deserialize_with = "or_default")]
    pub status: PodDisruptionBudgetStatus,
}

/// `spec` of a PodDisruptionBudget.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodDisruptionBudgetSpec {
    /// `selector`; without one no pod is covered.
    #[serde(default, skip_serializing_if = "is_default")]
    pub selector: Option<LabelSelector>,
    /// `maxUnavailable`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub max_unavailable: Option<IntOrText>,
    /// `minAvailable`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub min_available: Option<IntOrText>,
    /// `unhealthyPodEvictionPolicy`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub unhealthy_pod_eviction_policy: String,
}

/// `status` of a PodDisruptionBudget.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodDisruptionBudgetStatus {
    /// `disruptionsAllowed`.
    #[serde(default, deserialize_with = "or_default")]
    pub disruptions_allowed: i32,
}

/// A number, or text such as a share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum IntOrText {
    /// A number.
    Int(i32),
    /// Text.
    Text(String),
}

impl<'de> Deserialize<'de> for IntOrText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl serde::de::Visitor<'_> for Visitor {
            type Value = IntOrText;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a number or a share like 10%")
            }

            fn visit_i64<E: serde::de::Error>(self, number: i64) -> Result<IntOrText, E> {
                Ok(IntOrText::Int(i32::try_from(number).map_err(E::custom)?))
            }

            fn visit_u64<E: serde::de::Error>(self, number: u64) -> Result<IntOrText, E> {
                Ok(IntOrText::Int(i32::try_from(number).map_err(E::custom)?))
            }

            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<IntOrText, E> {
                Ok(IntOrText::Text(text.to_owned()))
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

/// A DaemonSet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DaemonSet {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: DaemonSetSpec,
}

/// `spec` of a DaemonSet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DaemonSetSpec {
    /// `template`.
    #[serde(default, deserialize_with = "or_default")]
    pub template: DaemonSetTemplate,
}

/// What the pods of a DaemonSet are made from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DaemonSetTemplate {
    /// `metadata`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: PodSpec,
}

/// A Namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Namespace {
    /// `metadata`.
    pub metadata: Meta,
}

/// An Event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Event {
    /// `metadata`.
    pub metadata: Meta,
    /// `reason`.
    #[serde(default, deserialize_with = "or_default")]
    pub reason: String,
    /// `message`.
    #[serde(default, deserialize_with = "or_default")]
    pub message: String,
    /// `involvedObject`.
    #[serde(default, deserialize_with = "or_default")]
    pub involved_object: InvolvedObject,
    /// `lastTimestamp`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_timestamp: Option<Timestamp>,
}

/// `involvedObject` of an Event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvolvedObject {
    /// `kind`.
    #[serde(default, deserialize_with = "or_default")]
    pub kind: String,
    /// `namespace`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub namespace: String,
    /// `name`.
    #[serde(default, deserialize_with = "or_default")]
    pub name: String,
}
