//! The results of the dry runs, and when each workload is tried next.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use belay_cache::index::WorkloadKey;
use belay_holds::policy::{Mode, Protection, Source};
use belay_holds::policy_status::evidence::Writes;
use tokio::time::Instant;

/// The minimum time between two checks, for all workloads together.
pub(super) const MIN_INTERVAL: Duration = Duration::from_millis(100);

/// The minimum time between two checks that repeat an earlier one.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);

/// When an unchanged workload is checked again, because admission can change at any time.
const RECHECK_ACCEPTED: Duration = Duration::from_mins(10);
const RECHECK_REJECTED: Duration = Duration::from_secs(30);
const RETRY_FAILED: Duration = Duration::from_secs(5);
const RETRY_POSTPONED: Duration = Duration::from_secs(1);

/// How long requests can fail before the last result no longer applies. It outlasts an upgrade of Belay.
const MAX_FAILING: Duration = Duration::from_mins(2);

/// Everything whose change makes a check due. A workload's status is not part of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Subject {
    pub(super) uid: String,
    pub(super) generation: i64,
    pub(super) autoscaler_uid: Option<String>,
    pub(super) protection: Protection,
    pub(super) methods: Vec<Mode>,
}

impl Subject {
    /// Returns whether a result for this subject applies to `next` until that is checked. `Auto` changes its methods
    /// with the replica count, and the status must not change with it.
    fn result_applies_to(&self, next: &Self) -> bool {
        let before = &self.protection.settings;
        let after = &next.protection.settings;
        self.uid == next.uid
            && before.is_auto == after.is_auto
            && (after.is_auto || before.mode == after.mode)
    }
}

/// How a check ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Attempt {
    Finished(Writes),
    /// A handover is in progress, there is no pod, or the object changed meanwhile.
    Postponed,
    /// The API server or a webhook did not respond.
    Failed(String),
}

#[derive(Debug)]
struct Entry {
    subject: Subject,
    result: Option<Writes>,
    due: Instant,
    failing_since: Option<Instant>,
}

impl Entry {
    fn is_repeat(&self) -> bool {
        self.result.is_some() || self.failing_since.is_some()
    }

    /// Returns whether a policy's status waits for this workload's first check.
    fn is_awaited(&self) -> bool {
        !self.is_repeat() && matches!(self.subject.protection.source, Source::Policy(_))
    }

    /// Records a check, and returns the delay until the next one. Failures replace the result only once they have
    /// lasted for [`MAX_FAILING`].
    fn record(&mut self, attempt: Attempt, now: Instant) -> Duration {
        match attempt {
            Attempt::Postponed => RETRY_POSTPONED,
            Attempt::Finished(writes) => {
                let delay = if writes == Writes::Accepted {
                    RECHECK_ACCEPTED
                } else {
                    RECHECK_REJECTED
                };
                self.result = Some(writes);
                self.failing_since = None;
                delay
            }
            Attempt::Failed(error) => {
                let failing_since = *self.failing_since.get_or_insert(now);
                if now < failing_since + MAX_FAILING {
                    return RETRY_FAILED;
                }
                self.result = Some(Writes::Failing(error));
                RECHECK_REJECTED
            }
        }
    }
}

/// The protected workloads by namespace and qualified name.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    entries: HashMap<Box<str>, BTreeMap<Box<str>, Entry>>,
    last_repeat: Option<Instant>,
}

impl Schedule {
    /// Replaces the workloads of a namespace. New and changed workloads become due.
    pub(super) fn update(
        &mut self,
        namespace: &str,
        subjects: Vec<(Box<str>, Subject)>,
        now: Instant,
    ) {
        let mut known = self.entries.remove(namespace).unwrap_or_default();
        let mut entries = BTreeMap::new();
        for (name, subject) in subjects {
            let entry = match known.remove(&name) {
                Some(entry) if entry.subject == subject => entry,
                Some(entry) if entry.subject.result_applies_to(&subject) => Entry {
                    subject,
                    due: entry.due.min(now),
                    ..entry
                },
                _ => Entry {
                    subject,
                    result: None,
                    due: now,
                    failing_since: None,
                },
            };
            entries.insert(name, entry);
        }

        if !entries.is_empty() {
            self.entries.insert(namespace.into(), entries);
        }
    }

    /// Returns the results in a namespace, by qualified name.
    pub(super) fn results(&self, namespace: &str) -> BTreeMap<Box<str>, Writes> {
        let Some(entries) = self.entries.get(namespace) else {
            return BTreeMap::new();
        };
        entries
            .iter()
            .filter_map(|(name, entry)| Some((name.clone(), entry.result.clone()?)))
            .collect()
    }

    /// Returns the workload to check now. A first check that a policy's status waits for has priority.
    pub(super) fn next(&self, now: Instant) -> Option<(WorkloadKey, Subject)> {
        let may_repeat = self
            .last_repeat
            .is_none_or(|last| now >= last + REPEAT_INTERVAL);
        let is_due = |entry: &Entry| {
            entry.due <= now
                && (may_repeat || !entry.is_repeat())
                && !entry.subject.methods.is_empty()
        };

        let (namespace, name, entry) = self
            .entries
            .iter()
            .flat_map(|(namespace, named)| {
                named
                    .iter()
                    .map(move |(name, entry)| (namespace, name, entry))
            })
            .filter(|(_, _, entry)| is_due(entry))
            .min_by_key(|(_, _, entry)| (!entry.is_awaited(), entry.due))?;
        Some((WorkloadKey::new(namespace, name), entry.subject.clone()))
    }

    /// Records a check of `subject`, unless its result no longer applies to the workload. `was_sent` is false if the
    /// check was postponed before any request was sent.
    pub(super) fn record(
        &mut self,
        key: &WorkloadKey,
        subject: &Subject,
        attempt: Attempt,
        was_sent: bool,
        now: Instant,
    ) {
        let Some(entry) = self
            .entries
            .get_mut(&key.namespace)
            .and_then(|named| named.get_mut(&key.name))
        else {
            return;
        };

        if was_sent && entry.is_repeat() {
            self.last_repeat = Some(now);
        }
        if !entry.subject.result_applies_to(subject) {
            return;
        }

        let delay = entry.record(attempt, now);
        // A workload that changed during the check remains due.
        entry.due = if entry.subject == *subject {
            now + delay
        } else {
            now
        };
    }
}
