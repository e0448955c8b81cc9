//! What a ConsolidationPlan says of carrying it out.

use belay_decide::consolidation::{self as decided, Reason, Source, Step};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What is being carried out, and how to stop it.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Execution {
    /// How far it is: Tainting, Validating, Launching, Deleting or Withdrawing.
    pub step: String,
    /// The nodes that go.
    #[serde(default)]
    pub nodes: Vec<String>,
    /// When the step began.
    pub since: Time,
    /// The same in a sentence.
    pub message: String,
    /// The NodeClaims of these nodes, in the same order.
    #[serde(default)]
    pub node_claims: Vec<NodeClaimRef>,
    /// Their pools.
    #[serde(default)]
    pub node_pools: Vec<String>,
    /// The node that comes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replacement: Option<Replacement>,
    /// Why the command is undone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawal: Option<Withdrawal>,
}

/// The NodeClaim of a node that goes.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, JsonSchema)]
pub struct NodeClaimRef {
    /// Its name.
    pub name: String,
    /// Its UID: a successor of the same name is not deleted.
    pub uid: String,
}

/// The node that comes.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Replacement {
    /// Its pool.
    pub node_pool: String,
    /// The name of its NodeClaim.
    pub node_claim: String,
}

/// Why a command is undone.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, JsonSchema)]
pub struct Withdrawal {
    /// In a word.
    pub reason: String,
    /// In a sentence.
    pub message: String,
}

/// A pool that is named for Execute and does not allow it.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Refused {
    /// The pool.
    pub node_pool: String,
    /// Why, with the line of YAML that would allow it.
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
            node_claims: sources.into_iter().map(|one| NodeClaimRef { name: one.node_claim, uid: one.uid }).collect(),
            node_pools,
            replacement: replacement.map(|new| Replacement { node_pool: new.node_pool, node_claim: new.node_claim }),
            withdrawal: withdrawal
                .map(|why| Withdrawal { reason: why.reason.as_str().to_owned(), message: why.message }),
        }
    }
}

/// A step of another release, which this one does not know, is undone.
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
