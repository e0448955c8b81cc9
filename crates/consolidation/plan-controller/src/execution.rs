//! The parts of the ConsolidationPlan status that describe `Execute` mode. A command is a set of nodes to remove, plus
//! the nodes that replace them.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use belay_execute_steps as decided;
use belay_execute_steps::{NodeClaimRequirements, Reason, Source, Step};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use strum::IntoEnumIterator as _;

/// A consolidation command that Belay is executing. To cancel the command before the Deleting step, annotate one of its
/// nodes with karpenter.sh/do-not-disrupt=true.
#[serde_with::skip_serializing_none]
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Execution {
    /// Current step of the command. Tainting: Belay is tainting the nodes. Validating: Belay is about to recheck a
    /// command that needs no replacement node. Launching: Belay is waiting for the replacement nodes. Evicting: Belay
    /// is evicting the pods. Deleting: Belay is deleting the NodeClaims, and Karpenter drains the nodes. Withdrawing:
    /// Belay is undoing the command.
    pub step: String,
    /// Names of the nodes that the command removes.
    #[serde(default)]
    pub nodes: Vec<String>,
    /// Time when the current step started.
    pub since: Time,
    /// Human-readable description of the current step.
    pub message: String,
    /// NodeClaims of the nodes that the command removes, in the same order as `nodes`.
    #[serde(default)]
    pub node_claims: Vec<NodeClaimRef>,
    /// Names of the NodePools of the nodes that the command removes.
    #[serde(default)]
    pub node_pools: Vec<String>,
    /// The only replacement of a command that was stored without `replacements`. Belay reads it, but does not set it.
    pub replacement: Option<Replacement>,
    /// The nodes that Belay launches to replace the removed nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replacements: Vec<PlannedReplacement>,
    /// Planned destinations of the pods. A very large command lists only its first pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<PodMove>,
    /// Time when Belay started to evict the pods. Unset before that, and if Karpenter evicts the pods.
    pub evicting_since: Option<Time>,
    /// Savings per hour with the nodes that were launched. Unset before the final validation, and if a price is unknown.
    pub savings_per_hour: Option<String>,
    /// Why Belay is undoing the command. Unset unless the command is being withdrawn.
    pub withdrawal: Option<Withdrawal>,
}

/// The NodeClaim of a node that the command removes.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, JsonSchema)]
pub struct NodeClaimRef {
    /// Name of the NodeClaim.
    pub name: String,
    /// UID of the NodeClaim. Belay does not delete a NodeClaim that has the same name but a different UID.
    pub uid: String,
}

/// The node that Belay launches to replace the removed nodes.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Replacement {
    /// Name of the replacement node's NodePool.
    pub node_pool: String,
    /// Name of the replacement node's NodeClaim.
    pub node_claim: String,
}

/// A node that Belay launches to replace the removed nodes.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PlannedReplacement {
    /// Name of the replacement node's NodePool.
    pub node_pool: String,
    /// Name of the replacement node's NodeClaim.
    pub node_claim: String,
    /// Fields that Belay adds to the NodePool's template. Only set until the NodeClaim is created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<NodeClaimTemplate>,
}

/// Fields that Belay adds to the NodePool's template.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, JsonSchema)]
pub struct NodeClaimTemplate {
    /// The NodeClaim's spec.requirements.
    #[schemars(with = "Vec<NodeRequirement>")]
    pub requirements: serde_json::Value,
    /// The NodeClaim's spec.resources.requests.
    #[serde(default)]
    pub requests: BTreeMap<String, String>,
    /// Additional labels of the NodeClaim.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Additional annotations of the NodeClaim.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
}

/// A requirement for a label of the node, as in a NodeClaim.
#[derive(JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeRequirement {
    /// Label key.
    pub key: String,
    /// Operator, such as In or NotIn.
    pub operator: String,
    /// Values that the operator applies to.
    pub values: Option<Vec<String>>,
    /// Minimum number of distinct values among the instance types.
    pub min_values: Option<i64>,
}

/// The planned destination of a pod.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, JsonSchema)]
pub struct PodMove {
    /// Namespace and name of the pod, separated by a slash.
    pub pod: String,
    /// Kind and name of the workload whose new pods Belay steers or waits for. Unset if the pod has no controller.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub workload: String,
    /// Name of the destination node. Before the Evicting step, it can be the name of a replacement NodeClaim.
    pub to: String,
}

/// Why Belay is undoing the command.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, JsonSchema)]
pub struct Withdrawal {
    /// CamelCase identifier for why the command is being undone, such as NoBudget, ReplacementFailed or TimedOut.
    pub reason: String,
    /// Human-readable explanation of why the command is being undone.
    pub message: String,
}

/// A NodePool that is listed in consolidation.executeNodePools but whose configuration does not allow Belay to remove
/// or replace nodes.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RefusedNodePool {
    /// Name of the NodePool.
    pub node_pool: String,
    /// Why Belay does not remove or replace nodes in this NodePool, and the YAML to add to the NodePool to allow it.
    pub message: String,
}

impl From<&decided::Execution> for Execution {
    fn from(execution: &decided::Execution) -> Self {
        let decided::Execution {
            step,
            since,
            sources,
            node_pools,
            replacements,
            moves,
            evicting_since,
            savings_per_hour,
            withdrawal,
        } = execution.clone();

        let node_claims = sources
            .into_iter()
            .map(|source| NodeClaimRef {
                name: source.node_claim,
                uid: source.uid,
            })
            .collect();
        let moves = moves
            .into_iter()
            .map(|decided::PodMove { pod, workload, to }| PodMove { pod, workload, to })
            .collect();

        Self {
            step: step.as_str().to_owned(),
            nodes: execution.nodes(),
            since: Time(since),
            message: execution.message(),
            node_claims,
            node_pools,
            replacement: None,
            replacements: replacements.into_iter().map(Into::into).collect(),
            moves,
            evicting_since: evicting_since.map(Time),
            savings_per_hour,
            withdrawal: withdrawal.map(|withdrawn| Withdrawal {
                reason: withdrawn.reason.as_str().to_owned(),
                message: withdrawn.message,
            }),
        }
    }
}

/// An unknown step, written by another Belay version, is converted to `Withdrawing` so that the command is undone.
impl From<Execution> for decided::Execution {
    fn from(execution: Execution) -> Self {
        let step = Step::iter()
            .find(|known| known.as_str() == execution.step)
            .unwrap_or(Step::Withdrawing);

        let sources = execution
            .nodes
            .into_iter()
            .zip(execution.node_claims)
            .map(|(node, claim)| Source {
                node,
                node_claim: claim.name,
                uid: claim.uid,
            })
            .collect();
        let moves = execution
            .moves
            .into_iter()
            .map(|PodMove { pod, workload, to }| decided::PodMove { pod, workload, to })
            .collect();

        let mut replacements: Vec<decided::Replacement> =
            execution.replacements.into_iter().map(Into::into).collect();
        // The records of commit `2513dd4` have only `replacement`.
        if replacements.is_empty()
            && let Some(only) = execution.replacement
        {
            replacements.push(decided::Replacement {
                node_pool: only.node_pool,
                node_claim: only.node_claim,
                requirements: None,
            });
        }

        Self {
            step,
            since: execution.since.0,
            sources,
            node_pools: execution.node_pools,
            replacements,
            moves,
            evicting_since: execution.evicting_since.map(|time| time.0),
            savings_per_hour: execution.savings_per_hour,
            withdrawal: execution.withdrawal.and_then(Withdrawal::into_decided),
        }
    }
}

impl Withdrawal {
    /// Returns `None` if this version does not know the reason.
    fn into_decided(self) -> Option<decided::Withdrawal> {
        let reason = Reason::iter().find(|known| known.as_str() == self.reason)?;
        Some(reason.because(self.message))
    }
}

impl From<decided::Replacement> for PlannedReplacement {
    fn from(replacement: decided::Replacement) -> Self {
        let template = replacement.requirements.map(|needs| NodeClaimTemplate {
            requirements: needs.requirements,
            requests: needs.requests,
            labels: needs.labels,
            annotations: needs.annotations,
        });
        Self {
            node_pool: replacement.node_pool,
            node_claim: replacement.node_claim,
            template,
        }
    }
}

impl From<PlannedReplacement> for decided::Replacement {
    fn from(replacement: PlannedReplacement) -> Self {
        let requirements = replacement.template.map(|template| NodeClaimRequirements {
            requirements: template.requirements,
            requests: template.requests,
            labels: template.labels,
            annotations: template.annotations,
        });
        Self {
            node_pool: replacement.node_pool,
            node_claim: replacement.node_claim,
            requirements,
        }
    }
}

/// The fields of an [`Execution`] that are omitted if they are empty.
const OPTIONAL_FIELDS: [&str; 6] = [
    "replacement",
    "replacements",
    "moves",
    "evictingSince",
    "savingsPerHour",
    "withdrawal",
];

/// Returns the merge patch for the status that records these commands.
pub fn status_patch(executions: &[decided::Execution]) -> serde_json::Value {
    let mut all = executions.iter().map(Execution::from);
    let mut first = json!(all.next());
    let others = all.collect::<Vec<_>>();

    // A merge patch keeps omitted fields, which can belong to another command.
    if let Some(fields) = first.as_object_mut() {
        for key in OPTIONAL_FIELDS {
            fields.entry(key).or_insert(serde_json::Value::Null);
        }
    }

    json!({ "execution": first, "concurrentExecutions": (!others.is_empty()).then_some(others) })
}
