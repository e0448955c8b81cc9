//! Decides in which ways the drain with Belay was worse than the plain one.

use std::time::Duration;

use super::case::{Case, Client, DEADLINE, Hook, PRE_STOP, Rollout};
use super::drain::{Outcome, Pair, REQUESTS_PER_SECOND};

/// The waits that docs/concepts/handovers.md specifies, in seconds.
const REJECTED_WAIT: u64 = 25;
const UNSCHEDULABLE_WAIT: u64 = 60;
const PROPAGATION_DELAY: u64 = 3;

/// Seconds for the controllers to react on a busy machine. A hold that waits without a reason takes longer.
const REACTION_TIME: u64 = 20;

/// Seconds by which the same outage varies. A ReplicaSet retries a rejected pod after 5 and after 10 seconds.
const OUTAGE_VARIATION: u64 = 10;

/// Returns a description of each way in which Belay made the drain worse.
pub(super) fn violations(case: &Case, Pair { plain, belay }: &Pair) -> Vec<String> {
    let mut found: Vec<String> = [plain, belay].iter().filter_map(|it| it.leftover.clone()).collect();
    let mut check = |is_ok: bool, problem: &str| found.extend((!is_ok).then(|| problem.to_owned()));
    // A plain drain that did not finish has left its pods where they were.
    check(belay.ready >= plain.ready, "fewer ready pods at the end");
    check(!plain.is_finished || belay.skew <= plain.skew.max(1), "a worse spread");
    if case.client == Client::Once {
        return found;
    }
    check(belay.is_finished || !plain.is_finished, "the drain did not finish");
    if !case.stops_first() {
        check(belay.fewest_ready >= plain.fewest_ready, "fewer ready pods during the drain");
        // If no pod remains ready, an outage is as long as it is observed.
        let is_comparable = case.hook == Hook::Sleep && plain.ready > 0;
        let variation = if plain.failed_requests > 0 { OUTAGE_VARIATION * u64::from(REQUESTS_PER_SECOND) } else { 0 };
        check(!is_comparable || belay.failed_requests <= plain.failed_requests + variation, "more failed requests");
    }
    let waits: Option<u64> = belay.holds.iter().map(|hold| allowed_wait(case, plain, hold)).sum();
    check(waits.is_some(), "a hold ended without a valid reason");
    let limit = plain.duration + Duration::from_secs(waits.unwrap_or_default() + REACTION_TIME);
    check(!belay.is_finished || belay.duration <= limit, "the drain took too long");
    found
}

/// Returns for how many seconds a hold may delay the drain, or `None` if nothing in the case explains its outcome.
fn allowed_wait(case: &Case, plain: &Outcome, (outcome, message): &(String, String)) -> Option<u64> {
    let rollout_steps = if case.rollout == Rollout::InProgress { case.replicas as u64 } else { 0 };
    let replacement = (1 + rollout_steps) * (case.start.as_secs() + PROPAGATION_DELAY + PRE_STOP);
    let is_unschedulable = message.contains("unschedulable");
    let needs_the_pod = plain.fewest_ready == 0 || !plain.is_finished;
    let wait = match outcome.as_str() {
        "HandedOver" | "NotNeeded" | "VictimGone" => 0,
        "Failed" if is_unschedulable => UNSCHEDULABLE_WAIT,
        "Failed" if case.quota_headroom.is_some() || case.is_frozen => REJECTED_WAIT,
        "Expired" | "Abandoned" if needs_the_pod => DEADLINE,
        _ => return None,
    };
    Some(wait + replacement + case.client.retry_interval().as_secs())
}
