//! Projects the objects in which Karpenter announces when a node terminates. The node itself has only the usual taint.

#[cfg(test)]
mod tests;

use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use kube::api::DynamicObject;

use super::parse_time;

/// Selects the Events that can report an interruption. A field selector cannot list several reasons.
pub const NODE_EVENT_SELECTOR: &str = "type=Warning,involvedObject.kind=Node";

/// The reasons with which Karpenter's AWS provider reports an interruption (aws/karpenter-provider-aws
/// `pkg/controllers/interruption/events`).
const INTERRUPTIONS: [&str; 2] = ["SpotInterrupted", "CapacityReservationInstanceInterrupted"];

/// The namespace of the Events about nodes.
pub const NODE_EVENT_NAMESPACE: &str = "default";

/// An instance terminates this long after either kind of interruption notice.
const WARNING_TIME: SignedDuration = SignedDuration::from_mins(2);

/// Karpenter sets this annotation when it deletes a NodeClaim with a `terminationGracePeriod`, or repairs its node
/// (`pkg/controllers/nodeclaim/lifecycle/controller.go`).
const TERMINATION_TIMESTAMP: &str = "karpenter.sh/nodeclaim-termination-timestamp";

/// How long Karpenter drains a node before a reboot. Without it, the drain has no limit
/// (`pkg/controllers/nodeclaim/reboot/controller.go`).
const REBOOT_GRACE_PERIOD: &str = "karpenter.sh/reboot-termination-grace-period";

/// The time at which a node terminates, even if it still has pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Termination {
    /// The name of the Event or NodeClaim.
    pub name: Box<str>,
    pub node: Box<str>,
    pub at: Timestamp,
}

/// Projects an Event that [`NODE_EVENT_SELECTOR`] selects. Returns `None` if it does not report an interruption.
pub fn interruption(event: &DynamicObject) -> Option<Termination> {
    let reason = event.data["reason"].as_str()?;
    if !INTERRUPTIONS.contains(&reason) {
        return None;
    }

    let node = event.data["involvedObject"]["name"].as_str()?;
    let created_at = event.creation_timestamp().map(|time| time.0);
    let noticed_at = parse_time(&event.data["firstTimestamp"]).or(created_at)?;

    Some(Termination {
        name: event.name_any().into(),
        node: node.into(),
        at: noticed_at.checked_add(WARNING_TIME).ok()?,
    })
}

/// Projects a NodeClaim. Returns `None` if it has no node, or no deadline for its termination or its reboot.
pub(super) fn node_claim(claim: &DynamicObject) -> Option<Termination> {
    let timestamp = claim.annotations().get(TERMINATION_TIMESTAMP);
    let terminates_at = timestamp.and_then(|text| text.parse().ok());
    let at = terminates_at
        .into_iter()
        .chain(reboot_deadline(claim))
        .min()?;
    let node = claim.data["status"]["nodeName"].as_str()?;

    Some(Termination {
        name: claim.name_any().into(),
        node: node.into(),
        at,
    })
}

/// Returns when Karpenter stops draining a node whose reboot is requested.
fn reboot_deadline(claim: &DynamicObject) -> Option<Timestamp> {
    let period = belay_kube_rules::duration::parse(claim.annotations().get(REBOOT_GRACE_PERIOD)?)?;
    let conditions = claim.data["status"]["conditions"].as_array()?;
    let rebooting = conditions
        .iter()
        .find(|condition| condition["type"] == "Rebooting" && condition["status"] == "True")?;

    let requested_at: Timestamp = rebooting["lastTransitionTime"].as_str()?.parse().ok()?;
    requested_at.checked_add(period).ok()
}
