//! Projects a Karpenter NodeClaim to the launch and the termination of its node.

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;

use belay_holds::time::STALL_WAIT;
use belay_objects::{ExpectedNode, TemplateSpec};
use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde::Deserialize;

use super::termination::{self, Termination};

/// Karpenter deletes a NodeClaim whose node has not registered in this time (`nodeclaim/lifecycle/liveness.go`).
const REGISTRATION_TIMEOUT: SignedDuration = SignedDuration::from_mins(15);

/// How long kube-scheduler can take to bind a pending pod to a node that has just become usable.
pub(crate) const BINDING_TIME: SignedDuration = SignedDuration::from_secs(30);

/// The reason of a condition that Karpenter has not evaluated yet.
const NOT_EVALUATED: &str = "AwaitingReconciliation";

/// The fields of a NodeClaim that holds depend on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeClaim {
    pub name: Box<str>,
    /// `None` if the launch has ended or failed, or the NodeClaim is being deleted.
    pub launch: Option<Launch>,
    pub termination: Option<Termination>,
}

/// A node that Karpenter is launching, or has just initialized.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Launch {
    /// From when until when a pending pod can expect the node.
    pub period: Range<Timestamp>,
    pub node: Arc<ExpectedNode>,
}

impl Launch {
    /// Returns whether the launch can be a reaction to a pod. Karpenter reacts within seconds, so a much later launch is
    /// for other pods.
    pub(crate) fn can_be_for_pod(&self, needs_node_since: Timestamp) -> bool {
        self.period.start.duration_since(needs_node_since) <= STALL_WAIT
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Condition {
    r#type: String,
    status: String,
    reason: String,
    last_transition_time: Option<Timestamp>,
}

/// Projects a NodeClaim.
pub fn node_claim(claim: &DynamicObject, now: Timestamp) -> NodeClaim {
    NodeClaim {
        name: claim.name_any().into(),
        launch: launch(claim, now),
        termination: termination::node_claim(claim),
    }
}

fn launch(claim: &DynamicObject, now: Timestamp) -> Option<Launch> {
    let created_at = claim.creation_timestamp()?.0;
    let period = created_at..launching_until(claim, created_at)?;
    // Most NodeClaims have long been initialized, and their labels would fill the cache.
    if now >= period.end {
        return None;
    }

    let spec = Option::<TemplateSpec>::deserialize(&claim.data["spec"]).ok()?;
    let node = ExpectedNode::launching(claim.labels().clone(), spec.unwrap_or_default());
    Some(Launch {
        period,
        node: Arc::new(node),
    })
}

/// Returns until when a pending pod can expect the node, or `None` if the launch has failed or was canceled.
fn launching_until(claim: &DynamicObject, created_at: Timestamp) -> Option<Timestamp> {
    let conditions =
        Vec::<Condition>::deserialize(&claim.data["status"]["conditions"]).unwrap_or_default();
    let condition = |name: &str| conditions.iter().find(|condition| condition.r#type == name);

    // A failed launch leaves the status `Unknown`, so only the reason shows it.
    let has_failed = condition("Launched").is_some_and(|launched| {
        launched.status != "True" && !matches!(&*launched.reason, "" | NOT_EVALUATED)
    });
    if has_failed || claim.metadata.deletion_timestamp.is_some() {
        return None;
    }

    let timeout = created_at.checked_add(REGISTRATION_TIMEOUT).ok()?;
    let Some(initialized) =
        condition("Initialized").filter(|initialized| initialized.status == "True")
    else {
        return Some(timeout);
    };

    let initialized_at = initialized.last_transition_time?;
    let bound_by = initialized_at.checked_add(BINDING_TIME).ok()?;
    Some(timeout.min(bound_by))
}
