//! The parts of the ConsolidationPlan status that describe `Execute` mode, in which Belay executes one command at a
//! time. A command is a set of nodes to remove plus at most one replacement node.

use belay_decide::consolidation::{self as decided, Reason, Source, Step};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The command that Belay is executing. To cancel the command before the Deleting step, annotate one of its nodes
/// with karpenter.sh/do-not-disrupt=true.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Execution {
    /// Current step of the command. Tainting: Belay is tainting the nodes. Validating: Belay is about to recheck a
    /// command that needs no replacement node. Launching: Belay is waiting for the replacement node. Deleting: Belay is
    /// deleting the NodeClaims, and Karpenter drains the nodes. Withdrawing: Belay is undoing the command.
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
    /// The node that Belay launches to replace the removed nodes. Unset if the command needs no new node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replacement: Option<Replacement>,
    /// Why Belay is undoing the command. Unset unless the command is being withdrawn.
    #[serde(default, skip_serializing_if = "Option::is_none")]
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

/// Why Belay is undoing the command.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, JsonSchema)]
pub struct Withdrawal {
    /// CamelCase identifier for why the command is being undone, such as NoBudget, ReplacementFailed or TimedOut.
    pub reason: String,
    /// Human-readable explanation of why the command is being undone.
    pub message: String,
}

/// A NodePool that is listed in consolidation.executeNodePools but whose configuration does not allow Belay to remove
/// nodes.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RefusedNodePool {
    /// Name of the NodePool.
    pub node_pool: String,
    /// Why Belay does not remove nodes in this NodePool, and the YAML to add to the NodePool to allow it.
    pub message: String,
}

impl From<&decided::Execution> for Execution {
    fn from(execution: &decided::Execution) -> Self {
        let message = execution.message();
        let decided::Execution { step, since, sources, node_pools, replacement, withdrawal } = execution.clone();
        Self {
            step: step.as_str().to_owned(),
            nodes: execution.nodes(),
            since: Time(since),
            message,
            node_claims: sources
                .into_iter()
                .map(|source| NodeClaimRef { name: source.node_claim, uid: source.uid })
                .collect(),
            node_pools,
            replacement: replacement.map(|new| Replacement { node_pool: new.node_pool, node_claim: new.node_claim }),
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
        let Execution { step, nodes, since, node_claims, node_pools, replacement, withdrawal, .. } = execution;
        let source = |(node, claim): (String, NodeClaimRef)| Source { node, node_claim: claim.name, uid: claim.uid };
        let withdrawal = withdrawal.and_then(|Withdrawal { reason, message }| {
            Some(Reason::ALL.into_iter().find(|known| known.as_str() == reason)?.because(message))
        });
        Self {
            step: Step::ALL.into_iter().find(|known| known.as_str() == step).unwrap_or(Step::Withdrawing),
            since: since.0,
            sources: nodes.into_iter().zip(node_claims).map(source).collect(),
            node_pools,
            replacement: replacement
                .map(|new| decided::Replacement { node_pool: new.node_pool, node_claim: new.node_claim }),
            withdrawal,
        }
    }
}
