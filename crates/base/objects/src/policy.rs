//! PodDisruptionBudgets, DaemonSets and Events.

use std::collections::BTreeMap;
use std::fmt;

use belay_kube_rules::IntOrPercent;
use belay_kube_rules::operators::{BudgetIdentity, OWNED_BY, Operator};
use jiff::Timestamp;
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::{Condition, LabelSelector, Meta, PodSpec, is_default, or_default};

const SYNC_FAILED: &str = "SyncFailed";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodDisruptionBudget {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: PodDisruptionBudgetSpec,
    #[serde(default, deserialize_with = "or_default")]
    pub status: PodDisruptionBudgetStatus,
}

impl PodDisruptionBudget {
    /// Returns whether the disruption controller reports that it cannot count the budget's pods.
    pub fn has_failed_to_sync(&self) -> bool {
        self.status
            .conditions
            .iter()
            .any(|condition| condition.reason == SYNC_FAILED)
    }

    /// Replaces the conditions with the one that [`Self::has_failed_to_sync`] reads.
    pub fn fail_sync(&mut self) {
        self.status.conditions = vec![Condition {
            type_: "DisruptionAllowed".to_owned(),
            status: "False".to_owned(),
            reason: SYNC_FAILED.to_owned(),
            last_transition_time: None,
        }];
    }

    /// Returns the operator that opens the budget during a drain.
    pub fn operator(&self) -> Option<Operator> {
        let selector_keys = self
            .spec
            .selector
            .iter()
            .flat_map(|selector| selector.match_labels.keys());
        let label_keys = self.metadata.labels.keys().chain(selector_keys);
        let owners = &self.metadata.owner_references;

        Operator::from_budget(&BudgetIdentity {
            name: &self.metadata.name,
            label_keys: label_keys.map(String::as_str).collect(),
            owner_api_versions: owners.iter().map(|owner| &*owner.api_version).collect(),
            owned_by: self.metadata.annotation(OWNED_BY),
        })
    }
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodDisruptionBudgetSpec {
    /// `None` selects no pod.
    #[serde(skip_serializing_if = "is_default")]
    pub selector: Option<LabelSelector>,
    #[serde(skip_serializing_if = "is_default")]
    pub max_unavailable: Option<IntOrText>,
    #[serde(skip_serializing_if = "is_default")]
    pub min_available: Option<IntOrText>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub unhealthy_pod_eviction_policy: String,
}

impl PodDisruptionBudgetSpec {
    /// Returns whether the limit is relative to the replica counts of the pods' controllers.
    pub fn uses_scale(&self) -> bool {
        self.max_unavailable.is_some() || matches!(self.min_available, Some(IntOrText::Text(_)))
    }

    pub fn selects(&self, labels: &BTreeMap<String, String>) -> bool {
        self.selector
            .as_ref()
            .is_some_and(|selector| selector.matches(labels))
    }

    /// Returns why the API server rejects the budget, as a sentence without a period. Checks only the selector's
    /// operators, `minAvailable` and `maxUnavailable`.
    pub fn violation(&self) -> Option<&'static str> {
        let mut expressions = self
            .selector
            .iter()
            .flat_map(|selector| &selector.match_expressions);
        if !expressions.all(|expression| is_selector_operator(&expression.operator)) {
            return Some(
                "The API server rejects selector operators other than In, NotIn, Exists and DoesNotExist",
            );
        }

        if self.min_available.is_some() && self.max_unavailable.is_some() {
            return Some(
                "The API server rejects PodDisruptionBudgets with both minAvailable and maxUnavailable",
            );
        }

        let mut limits = self.min_available.iter().chain(&self.max_unavailable);
        if !limits.all(is_valid_limit) {
            return Some(
                "A PodDisruptionBudget's limit must be an unquoted non-negative integer or a percentage up to 100%",
            );
        }

        None
    }

    /// Returns whether the budget allows no eviction, regardless of the number of pods.
    pub fn never_allows_disruption(&self) -> bool {
        match (&self.max_unavailable, &self.min_available) {
            (Some(unavailable), _) => unavailable.parse().is_some_and(IntOrPercent::is_zero),
            (None, Some(available)) => available.parse() == Some(IntOrPercent::Percent(100)),
            (None, None) => false,
        }
    }

    /// Returns the limit as it appears in a manifest, such as `minAvailable: 1`.
    pub fn describe_limit(&self) -> Option<String> {
        match (&self.max_unavailable, &self.min_available) {
            (Some(unavailable), _) => Some(format!("maxUnavailable: {unavailable}")),
            (None, Some(available)) => Some(format!("minAvailable: {available}")),
            (None, None) => None,
        }
    }
}

fn is_selector_operator(operator: &str) -> bool {
    matches!(operator, "In" | "NotIn" | "Exists" | "DoesNotExist")
}

fn is_valid_limit(limit: &IntOrText) -> bool {
    matches!(
        limit.parse(),
        Some(IntOrPercent::Int(_) | IntOrPercent::Percent(0..=100))
    )
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodDisruptionBudgetStatus {
    pub disruptions_allowed: i32,
    #[serde(skip_serializing_if = "is_default")]
    pub conditions: Vec<Condition>,
}

/// A Kubernetes `IntOrString` as it appears in the input, which can be invalid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum IntOrText {
    Int(i32),
    Text(String),
}

impl IntOrText {
    /// Returns the value, or `None` if it is negative, or a string that is not a percentage.
    pub fn parse(&self) -> Option<IntOrPercent> {
        match self {
            Self::Int(count) => IntOrPercent::from_int(*count),
            Self::Text(text) => IntOrPercent::parse_percent(text),
        }
    }
}

impl fmt::Display for IntOrText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Int(count) => count.fmt(f),
            Self::Text(text) => text.fmt(f),
        }
    }
}

impl<'de> Deserialize<'de> for IntOrText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(IntOrTextVisitor)
    }
}

struct IntOrTextVisitor;

impl Visitor<'_> for IntOrTextVisitor {
    type Value = IntOrText;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an integer or a percentage, such as 10%")
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<IntOrText, E> {
        i32::try_from(number).map(IntOrText::Int).map_err(E::custom)
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<IntOrText, E> {
        i32::try_from(number).map(IntOrText::Int).map_err(E::custom)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<IntOrText, E> {
        Ok(IntOrText::Text(text.to_owned()))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DaemonSet {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: DaemonSetSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DaemonSetSpec {
    #[serde(default, deserialize_with = "or_default")]
    pub template: DaemonSetTemplate,
}

/// The pod template of a DaemonSet.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DaemonSetTemplate {
    #[serde(skip_serializing_if = "is_default")]
    pub metadata: Meta,
    pub spec: PodSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Event {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub reason: String,
    #[serde(default, deserialize_with = "or_default")]
    pub message: String,
    #[serde(default, deserialize_with = "or_default")]
    pub involved_object: InvolvedObject,
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_timestamp: Option<Timestamp>,
}

/// `involvedObject` of an Event.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvolvedObject {
    pub kind: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    pub name: String,
}
