//! Reports the protected pods that leave without their handover, with an Event and a metric.

use std::time::Duration;

use belay_client::clock::Clock;
use belay_holds::hold::unprotected::{PodRemoval, Verdict};
use belay_holds::time::COMPONENT_WAIT;
use tokio_util::sync::CancellationToken;

use super::Shared;

/// How often undecided removals are checked again.
const RECHECK: Duration = Duration::from_secs(1);

/// Runs until `stop` is cancelled.
pub fn run(shared: Shared, stop: CancellationToken) -> crate::ControlLoop {
    Box::pin(async move {
        let mut undecided: Vec<PodRemoval> = Vec::new();
        loop {
            tokio::select! {
                () = shared.dirty.removals_added(), if undecided.is_empty() => {}
                () = tokio::time::sleep(RECHECK), if !undecided.is_empty() => {}
                () = stop.cancelled() => return,
            }

            undecided.append(&mut shared.dirty.take_removals());
            undecided.retain(|removal| !report(&shared, removal));
        }
    })
}

/// Reports an unprotected removal if this replica is the leader and holds are enabled. Returns `false` if the removal
/// must be checked again.
fn report(shared: &Shared, removal: &PodRemoval) -> bool {
    let settings = shared.settings.load();
    let now = Clock::wall();
    let verdict =
        shared
            .index
            .check_removal(removal, &settings.default_policy, &settings.rules, now);

    match verdict {
        Verdict::Undecided => false,
        Verdict::Unprotected { outcome, event }
            if settings.hold_enabled && shared.leadership.is_leader() =>
        {
            tracing::warn!(namespace = %event.namespace, workload = %event.regarding.name, outcome, "{}", event.note);
            shared.metrics.unprotected_eviction(outcome);
            shared.applier.publish_distinct_event(&event);
            true
        }
        // The same drain can evict the leader, and a second report is better than none.
        Verdict::Unprotected { .. } => now.duration_since(removal.at) >= COMPONENT_WAIT,
        Verdict::NotReported => true,
    }
}
