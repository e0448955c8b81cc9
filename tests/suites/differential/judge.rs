//! Decides in which ways the drain with Belay was worse than the plain one.

use super::case::{Case, Client, Hook};
use super::drain::{Hold, Outcome, Pair, REQUESTS_PER_SECOND};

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
    for hold in &belay.holds {
        check(is_explained(case, plain, hold), "a hold ended without a valid reason");
        check(
            has_timed_out(hold) || !blocked_until_deadline(case, hold),
            "a hold blocked the drain until its deadline",
        );
    }
    found
}

/// Returns whether the hold ended for a reason that docs/concepts/handovers.md specifies and that applies to the case.
fn is_explained(case: &Case, plain: &Outcome, hold: &Hold) -> bool {
    let needs_the_pod = plain.fewest_ready == 0 || !plain.is_finished;
    match hold.outcome.as_str() {
        "HandedOver" | "NotNeeded" | "VictimGone" => true,
        "Failed" => hold.message.contains("unschedulable") || case.quota_headroom.is_some() || case.is_frozen,
        _ => has_timed_out(hold) && needs_the_pod,
    }
}

fn has_timed_out(hold: &Hold) -> bool {
    matches!(hold.outcome.as_str(), "Expired" | "Abandoned")
}

/// Returns whether only the deadline unblocked the eviction. Either the controller missed the event that should have
/// ended the hold, or the webhook ignored the end of the hold.
fn blocked_until_deadline(case: &Case, hold: &Hold) -> bool {
    let Some(ended_at) = hold.ended_at else { return true };
    let last_denial_after_end = hold.last_denied_at.filter(|at| *at > ended_at);
    ended_at >= hold.deadline
        || last_denial_after_end.is_some_and(|at| at + case.client.retry_interval() >= hold.deadline)
}
