//! Recognizes eviction requests that are meant for an earlier pod with the same name.
//!
//! `kubectl drain` retries by name, without a UID precondition (`evictPods` in `kubectl/pkg/drain`). If a StatefulSet
//! recreates a held pod on another node between two retries, the next retry addresses the new pod. Allowing it would
//! evict a pod from a node that is not being drained, and holding it would block the drain. Belay responds with 404
//! instead, as if the name had not been reused. The client treats the pod as deleted.
//!
//! # Held evictions
//!
//! - `PodRecreated`: The held pod was recreated with the same name on another node. Belay is checking that the new node
//!   is not being drained. No action is needed.
//! - `OriginalPodGone`: The held pod was recreated on a node that is not being drained. Belay responds with HTTP 404,
//!   so the drain does not evict the new pod.

use std::time::Duration;

use jiff::SignedDuration;

use super::Facts;
use crate::node_drain::NodeDrain;
use belay_holds::answer::{Answer, Held};
use belay_holds::eviction::busy::{Decision, ReplicaMemory};
use belay_holds::hold::Request;
use belay_holds::time::later;
use belay_kube_rules::Moment;

/// The reason of the only denial that is sent with HTTP 404 instead of 429.
pub const ORIGINAL_POD_GONE: &str = "OriginalPodGone";

/// How long after a pod's creation a request can be a retry for its predecessor. The slowest known clients retry every
/// 30 seconds, and each webhook replica denies one retry before it responds with 404.
const RETRY_WINDOW: SignedDuration = SignedDuration::from_mins(2);

/// How long a replica responds with 429 first. A drain of the new node sends its first request milliseconds after the
/// cordon, which may not be cached yet. A 404 would make that drain skip a running pod.
const CORDON_CACHED_WITHIN: Duration = Duration::from_secs(3);

/// Denies a request that looks like a retry for the pod's predecessor. Returns `None` for any other request, and if
/// this pod is or was held, is on its predecessor's node, or is on a node that may be draining.
pub(super) fn decide(
    request: &Request<'_>,
    facts: &Facts<'_>,
    memory: Option<&ReplicaMemory>,
    now: Moment,
) -> Option<Decision> {
    let pod = facts.state_inputs.pod;
    let hold = facts.predecessor?;
    let deadline = later(pod.created, RETRY_WINDOW);

    let is_soon_after_hold = hold
        .status
        .completed_at
        .is_none_or(|at| pod.created < later(at, RETRY_WINDOW));
    let is_retry = request.uid.is_none()
        && !request.dry_run
        && request.evictor == hold.spec.evictor
        && now.wall < deadline
        && is_soon_after_hold;
    let has_left_drain =
        facts.node == NodeDrain::None && pod.node.as_deref() != Some(&*hold.spec.victim_node);
    let is_held = facts.busy.or(facts.retire).is_some()
        || memory.is_some_and(|memory| memory.reason.is_some());
    if !is_retry || !has_left_drain || is_held {
        return None;
    }

    let first_request = memory.map_or(now, |memory| memory.first_request);
    let denied_for = now.uptime.saturating_sub(first_request.uptime);
    let gone = format!("the pod on node {} no longer exists", hold.spec.victim_node);
    let (reason, awaited) = if denied_for < CORDON_CACHED_WITHIN {
        (
            "PodRecreated",
            format!(
                "{gone}; checking whether the new pod with this name is on a node that is being drained"
            ),
        )
    } else {
        (
            ORIGINAL_POD_GONE,
            format!(
                "{gone}, and the new pod with this name is not on a node that is being drained"
            ),
        )
    };

    let denial = Held {
        message: format!("belay: not evicting {}: {awaited}", pod.name),
        ..Held::new(&pod.name, reason, awaited, deadline, now.wall)
    };
    let memory = ReplicaMemory {
        first_request,
        last_request: now.uptime,
        job_started: None,
        reason: None,
        was_recorded: false,
        released: false,
    };
    Some(Decision::unstored(Answer::Hold(denial)).remembering(memory))
}
