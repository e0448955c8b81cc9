//! Where pods want to be, and where not.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{is_default, or_default};

/// `spec.affinity` of a Pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Affinity {
    /// `nodeAffinity`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub node_affinity: NodeAffinity,
    /// `podAffinity`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub pod_affinity: PodAffinity,
    /// `podAntiAffinity`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub pod_anti_affinity: PodAffinity,
}

/// `nodeAffinity`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAffinity {
    /// `requiredDuringSchedulingIgnoredDuringExecution`.
    #[serde(default, rename = "requiredDuringSchedulingIgnoredDuringExecution", skip_serializing_if = "is_default")]
    pub required: Option<NodeSelector>,
    /// `preferredDuringSchedulingIgnoredDuringExecution`.
    #[serde(
        default,
        rename = "preferredDuringSchedulingIgnoredDuringExecution",
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub preferred: Vec<PreferredNodeTerm>,
}

/// Terms of which one has to match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeSelector {
    /// `nodeSelectorTerms`.
    #[serde(default, deserialize_with = "or_default")]
    pub node_selector_terms: Vec<NodeTerm>,
}

/// Expressions that all have to match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeTerm {
    /// `matchExpressions`, about labels.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub match_expressions: Vec<Expression>,
    /// `matchFields`, about the name.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub match_fields: Vec<Expression>,
}

/// A term that is a wish.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreferredNodeTerm {
    /// `weight`.
    pub weight: i32,
    /// `preference`.
    pub preference: NodeTerm,
}

/// An expression about a label or a field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Expression {
    /// `key`.
    pub key: String,
    /// `operator`.
    pub operator: String,
    /// `values`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub values: Vec<String>,
}

/// `podAffinity` or `podAntiAffinity`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodAffinity {
    /// `requiredDuringSchedulingIgnoredDuringExecution`.
    #[serde(
        default,
        rename = "requiredDuringSchedulingIgnoredDuringExecution",
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub required: Vec<PodTerm>,
    /// `preferredDuringSchedulingIgnoredDuringExecution`.
    #[serde(
        default,
        rename = "preferredDuringSchedulingIgnoredDuringExecution",
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub preferred: Vec<PreferredPodTerm>,
}

/// A term that is a wish.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PreferredPodTerm {
    /// `weight`.
    pub weight: i32,
    /// `podAffinityTerm`.
    pub pod_affinity_term: PodTerm,
}

/// Which pods, and within what.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodTerm {
    /// `labelSelector`; without one no pod matches.
    #[serde(default, skip_serializing_if = "is_default")]
    pub label_selector: Option<LabelSelector>,
    /// `namespaces`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub namespaces: Vec<String>,
    /// `namespaceSelector`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub namespace_selector: Option<LabelSelector>,
    /// `topologyKey`.
    pub topology_key: String,
    /// `matchLabelKeys`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub match_label_keys: Vec<String>,
    /// `mismatchLabelKeys`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub mismatch_label_keys: Vec<String>,
}

/// A selector of labels.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LabelSelector {
    /// `matchLabels`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub match_labels: BTreeMap<String, String>,
    /// `matchExpressions`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub match_expressions: Vec<Expression>,
}

/// A topology spread constraint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SpreadConstraint {
    /// `maxSkew`.
    pub max_skew: i32,
    /// `topologyKey`.
    pub topology_key: String,
    /// `whenUnsatisfiable`.
    pub when_unsatisfiable: String,
    /// `labelSelector`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub label_selector: Option<LabelSelector>,
    /// `minDomains`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub min_domains: Option<i32>,
    /// `nodeAffinityPolicy`; empty for `Honor`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub node_affinity_policy: String,
    /// `nodeTaintsPolicy`; empty for `Ignore`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub node_taints_policy: String,
    /// `matchLabelKeys`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub match_label_keys: Vec<String>,
}
