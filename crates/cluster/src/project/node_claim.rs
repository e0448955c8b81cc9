//! Projects a Karpenter NodeClaim to the launch and the termination of its node.

#[cfg(test)]
mod tests;

use std::ops::Range;

use belay_decide::view::STALL_WAIT;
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
    /// From when until when a pending pod can expect this node. `None` if the launch failed or the NodeClaim is being
    /// deleted.
    pub launch: Option<Range<Timestamp>>,
    pub termination: Option<Termination>,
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
pub fn node_claim(claim: &DynamicObject) -> NodeClaim {
    NodeClaim {
        name: claim.name_any().into(),
        launch: claim
            .creation_timestamp()
            .zip(launching_until(claim))
            .map(|(created, until)| created.0..until),
        termination: termination::node_claim(claim),
    }
}

/// Returns whether a launch can be for a pod. Karpenter reacts within seconds, so a much later launch is for other pods.
pub(crate) fn is_launch_for(
    launch: &Range<Timestamp>,
    needed_since: Timestamp,
    now: Timestamp,
) -> bool {
    now < launch.end && launch.start.duration_since(needed_since) <= STALL_WAIT
}

fn launching_until(claim: &DynamicObject) -> Option<Timestamp> {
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
    let timeout = claim
        .creation_timestamp()?
        .0
        .checked_add(REGISTRATION_TIMEOUT)
        .ok()?;
    match condition("Initialized").filter(|initialized| initialized.status == "True") {
        Some(initialized) => Some(
            timeout.min(
                initialized
                    .last_transition_time?
                    .checked_add(BINDING_TIME)
                    .ok()?,
            ),
        ),
        None => Some(timeout),
    }
}
