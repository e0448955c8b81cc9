//! Invariants that are checked after every step.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::World;
use super::belay::{EvictionAttempt, is_release};
use super::cluster::ClusterState;
use crate::answer::{Allowed, Answer};
use crate::drain::{DEFAULT_ABANDON_AFTER, Drain, Moment};
use crate::handover::Plan;
use crate::hold::{Decision, UNRECORDED_GRACE};
use crate::testing::after;
use crate::view::PodView;
use crate::view::handover::HandoverRecord;
use crate::view::hold::{HoldStatus, Outcome};

/// A replica's index, its restart count, and a held pod's UID.
type HoldKey = (usize, u32, String);

/// The observations that the invariant checks need.
#[derive(Debug)]
pub(super) struct Invariants {
    /// All clocks have been correct so far.
    pub(super) clocks_correct: bool,
    /// No record has been lost or removed so far.
    pub(super) durable: bool,
    /// Number of restarts for each held pod, by UID.
    pub(super) restarts: BTreeMap<String, u32>,
    /// Pod template changes in ongoing drains: the held pod's UID, `second_try` and `rolled_back`.
    changes: BTreeSet<(String, bool, bool)>,
    /// Held pods whose restart left no trace in the cluster.
    untraceable: BTreeSet<String>,
    /// When each replica first held each pod, in true time.
    first: BTreeMap<HoldKey, i64>,
    /// The pods that each replica released.
    released: BTreeSet<HoldKey>,
    /// When any replica first held each pod.
    pub(super) held: BTreeMap<String, i64>,
    /// The reasons of all responses so far.
    pub(super) answers: BTreeSet<&'static str>,
}

impl Default for Invariants {
    fn default() -> Self {
        Self {
            clocks_correct: true,
            durable: true,
            restarts: BTreeMap::new(),
            changes: BTreeSet::new(),
            untraceable: BTreeSet::new(),
            first: BTreeMap::new(),
            released: BTreeSet::new(),
            held: BTreeMap::new(),
            answers: BTreeSet::new(),
        }
    }
}

/// Checks a write to a hold's status.
pub(super) fn check_hold_update(before: &HoldStatus, now: &HoldStatus) {
    let guards =
        matches!(&*now.reason, "Restarting" | "RollingBack") || now.message.contains("rolling back the restart");
    assert!(before != now || guards, "a status write changed nothing and precedes no restart or rollback");
    assert!(before.phase <= now.phase, "a hold went back from {:?} to {:?}", before.phase, now.phase);
    if before.phase.is_released() {
        assert_eq!((before.outcome, before.released_at), (now.outcome, now.released_at), "the outcome was rewritten");
    }
}

impl Invariants {
    /// Resets per-drain state after `abandonAfter` has passed without a request.
    pub(super) fn end_drains(&mut self) {
        self.changes.clear();
        self.first.clear();
        self.released.clear();
        self.held.clear();
    }

    /// Checks a pod template patch. Returns the UID of the held pod that it is for.
    pub(super) fn check_patch(&mut self, before: &[HandoverRecord], now: &[HandoverRecord]) -> String {
        let undone = |records: &[HandoverRecord], victim: &str| {
            records.iter().any(|record| record.victim == victim && record.rolled_back)
        };
        let rolled_back = now.iter().find(|one| one.rolled_back && !undone(before, &one.victim));
        let record = rolled_back.or(now.last()).expect("a restart is recorded in its own write");
        *self.restarts.entry(record.victim.clone()).or_default() += u32::from(!record.rolled_back);
        let is_new = self.changes.insert((record.victim.clone(), record.second_try, record.rolled_back));
        // A hold that ended as not needed and then resumes gets a new restart.
        self.changes.remove(&(record.victim.clone(), record.second_try, !record.rolled_back));
        let excused = self.untraceable.contains(&record.victim) || !self.clocks_correct;
        assert!(is_new || excused, "the template was changed twice for {}: {now:?}", record.victim);
        record.victim.clone()
    }
}

/// Checks that an empty plan requeues if the passage of time alone would change it.
pub(super) fn check_plan(plan: &Plan, seen: &ClusterState) {
    if !plan.sequences.is_empty() {
        return;
    }
    for hold in seen.holds.iter() {
        let open = !hold.status.phase.is_released();
        let gone = !seen.pods.iter().any(|pod| *pod.uid == *hold.spec.victim_uid);
        assert!(!(open || gone) || plan.wake_at.is_some(), "no requeue for {hold:?}");
        assert!(!open || plan.wake_at <= Some(hold.spec.deadline), "the deadline of {hold:?} will be missed");
    }
}

impl World {
    /// Runs after every step.
    pub(super) fn check(&mut self) {
        self.note_lost_traces();
    }

    /// Finds restarts that can no longer be detected. A restart is detected from the Deployment's record, the hold's
    /// `restartedAt`, or the hold's `fromRevision` once a later revision exists. If users remove all of these and also
    /// revert the pod template, nothing in the cluster shows the restart.
    fn note_lost_traces(&mut self) {
        let api = &self.api;
        for victim in self.invariants.restarts.keys() {
            let Some(pod) = api.pod(victim) else { continue };
            let of_newest =
                api.newest().is_some_and(|newest| Some(&api.sets[newest].view.uid) == pod.view.replica_set.as_ref());
            let by_hold = api.hold_of(victim).is_some_and(|hold| {
                let moved_on = |from| api.sets.iter().any(|set| set.view.revision > Some(from));
                hold.status.restarted_at.is_some() || hold.status.from_revision.is_some_and(moved_on)
            });
            if of_newest && !by_hold && api.deployment.record_of(victim).is_none() {
                self.invariants.untraceable.insert(victim.clone());
            }
        }
    }

    /// Checks a replica's decision before it takes effect.
    pub(super) fn check_decision(
        &mut self,
        ask: &EvictionAttempt,
        victim: &PodView,
        decision: &Decision,
        now: Moment,
        seen: &ClusterState,
    ) {
        self.invariants.answers.insert(decision.answer.reason());
        if ask.dry_run {
            assert_eq!((&decision.memory, &decision.record), (&None, &None), "a dry run leaves no trace");
            assert!(matches!(decision.answer, Answer::Allow(_)), "a dry run is never held");
            return;
        }
        let uid = victim.uid.to_string();
        let key: HoldKey = (ask.replica, self.replicas[ask.replica].restart_count, uid.clone());
        if matches!(decision.answer, Answer::Allow(Allowed::ReplacementAvailable { .. })) && ask.lag == [0; 5] {
            assert!(
                self.api.has_available_replacement(victim, after(self.time + self.replicas[ask.replica].offset)),
                "no replacement is available"
            );
        }
        if is_release(&decision.answer) {
            self.invariants.released.insert(key);
            return;
        }
        let Answer::Hold(_) = &decision.answer else { return };
        assert!(!self.invariants.released.contains(&key), "held again after this replica had released it");

        // One process never holds a pod for longer than the limit, regardless of clocks, caches and records.
        let first = *self.invariants.first.entry(key).or_insert(self.time);
        let limit = i64::from(self.config.limit);
        assert!(self.time - first < limit, "one replica held for {} s, the limit being {limit} s", self.time - first);

        // A replica never holds at or after a recorded deadline by its own clock, or beyond the grace period without a
        // record.
        let hold = seen.holds.iter().find(|hold| hold.spec.victim_uid == uid);
        let memory = self.replicas[ask.replica].memory.get(&uid);
        let Drain { hold, record, .. } =
            Drain::current(&uid, memory, hold, &seen.deployment, DEFAULT_ABANDON_AFTER, now);
        for deadline in
            [hold.map(|hold| hold.spec.deadline), record.map(|record| record.deadline)].into_iter().flatten()
        {
            assert!(now.wall < deadline, "held at {} after the recorded deadline {deadline}", now.wall);
        }
        let grace = Duration::as_secs(&UNRECORDED_GRACE) as i64;
        assert!(hold.is_some() || record.is_some() || self.time - first < grace, "held without a record");

        // A recorded release is final for this drain, unless the hold was not needed or was abandoned.
        let outcome = hold.and_then(|hold| hold.status.outcome);
        assert!(matches!(outcome, None | Some(Outcome::NotNeeded | Outcome::Abandoned)), "held although {outcome:?}");

        // With correct clocks, no lost records and up-to-date caches, the first hold sets the deadline for all replicas.
        let begun = *self.invariants.held.entry(uid.clone()).or_insert(self.time);
        if self.invariants.clocks_correct && self.invariants.durable && self.config.prompt_records && ask.lag == [0; 5]
        {
            assert!(
                self.time < begun + limit,
                "held {} s after the first hold, the limit being {limit} s",
                self.time - begun
            );
        }
        let known = seen.pods.iter().find(|pod| *pod.uid == *uid);
        assert!(
            known.is_some_and(|pod| (pod.ready_since.is_some() || self.config.recreate) && !pod.terminating),
            "held a pod that is not serving"
        );
    }
}
