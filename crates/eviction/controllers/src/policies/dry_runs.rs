//! Tries the writes of each protected workload's handover as dry runs. It is a separate loop, so that a slow admission
//! webhook does not delay the status of policies.

use std::collections::BTreeMap;
use std::time::Duration;

use belay_cache::index::WorkloadKey;
use belay_client::call::ApplyError;
use belay_client::clock::Clock;
use belay_holds::action::Action;
use belay_holds::handover::dry_run;
use belay_holds::policy::Mode;
use belay_holds::policy_status::evidence::Writes;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::schedule::{Attempt, MIN_INTERVAL, Schedule, Subject};
use crate::Shared;

/// How often the loop looks for a check that has become due.
const POLL: Duration = Duration::from_secs(1);

/// Keeps two rejections within the limit of an Event's note.
const MAX_MESSAGE_CHARS: usize = 420;

/// The leader's dry runs.
#[derive(Default)]
pub(super) struct DryRuns {
    schedule: Mutex<Schedule>,
    changed: Notify,
}

impl DryRuns {
    /// Schedules the new and changed workloads of a namespace, and returns the known results by qualified name.
    pub(super) fn sync(&self, shared: &Shared, namespace: &str) -> BTreeMap<Box<str>, Writes> {
        let subjects = protected_workloads(shared, namespace);

        let mut schedule = self.schedule.lock();
        schedule.update(namespace, subjects, Instant::now());
        self.changed.notify_one();
        schedule.results(namespace)
    }

    /// Checks the workloads that are due, one at a time. Never returns.
    pub(super) async fn run(&self, shared: &Shared) {
        loop {
            if !shared.leadership.is_leader() {
                // Results are out of date when this replica becomes the leader again.
                *self.schedule.lock() = Schedule::default();
            }

            let next = self.schedule.lock().next(Instant::now());
            let Some((key, subject)) = next else {
                let _ = tokio::time::timeout(POLL, self.changed.notified()).await;
                continue;
            };

            let Some(writes) = writes_to_try(shared, &key, &subject) else {
                self.record(&key, &subject, Attempt::Postponed, false);
                tokio::task::yield_now().await;
                continue;
            };
            let attempt = try_in_order(shared, &subject, &writes).await;
            self.record(&key, &subject, attempt, true);

            // This also reevaluates how long the workload's pods have been unready, which causes no watch event.
            shared.dirty.mark_policies(&key.namespace);
            tokio::time::sleep(MIN_INTERVAL).await;
        }
    }

    fn record(&self, key: &WorkloadKey, subject: &Subject, attempt: Attempt, was_sent: bool) {
        self.schedule
            .lock()
            .record(key, subject, attempt, was_sent, Instant::now());
    }
}

/// Returns the workloads to check in a namespace, by qualified name.
fn protected_workloads(shared: &Shared, namespace: &str) -> Vec<(Box<str>, Subject)> {
    let settings = shared.settings.load();
    if !settings.hold_enabled || shared.excludes(namespace) {
        return Vec::new();
    }

    shared.index.map_protected(
        namespace,
        &settings.default_policy,
        |workload, protection| {
            let deployment = workload.deployment;
            let subject = Subject {
                uid: deployment.uid.clone(),
                generation: deployment.generation,
                autoscaler_uid: workload
                    .autoscaler
                    .map(|autoscaler| autoscaler.object.uid.clone()),
                methods: dry_run::methods(workload, &protection.settings),
                protection,
            };
            (WorkloadKey::for_workload(deployment).name, subject)
        },
    )
}

/// Returns the first write of each method, or `None` if the workload cannot be checked now.
fn writes_to_try(
    shared: &Shared,
    key: &WorkloadKey,
    subject: &Subject,
) -> Option<Vec<(Mode, Action)>> {
    let now = Clock::wall();
    let default = &shared.settings.load().default_policy;
    shared
        .index
        .with_deployment(key, default, |_, workload, holds| {
            if dry_run::is_in_handover(workload, &holds) {
                return None;
            }

            let mut writes = Vec::new();
            for &mode in &subject.methods {
                let write =
                    dry_run::first_write(workload, &subject.protection.settings, mode, now)?;
                writes.push((mode, write));
            }
            Some(writes)
        })
        .flatten()
}

/// Tries the writes as dry runs, until the API server accepts one or an error other than a rejection occurs.
async fn try_in_order(shared: &Shared, subject: &Subject, writes: &[(Mode, Action)]) -> Attempt {
    let manager = subject.protection.settings.field_manager.as_deref();
    let mut rejections = Vec::new();
    for (mode, action) in writes {
        match shared.applier.dry_run(manager, action).await {
            Ok(()) => return Attempt::Finished(Writes::from_attempts(&rejections, Some(*mode))),
            Err(ApplyError::Forbidden { message, .. } | ApplyError::Refused { message, .. }) => {
                rejections.push((*mode, message.chars().take(MAX_MESSAGE_CHARS).collect()));
            }
            Err(error) if error.is_benign() => return Attempt::Postponed,
            Err(error) => return Attempt::Failed(error.to_string()),
        }
    }
    Attempt::Finished(Writes::from_attempts(&rejections, None))
}
