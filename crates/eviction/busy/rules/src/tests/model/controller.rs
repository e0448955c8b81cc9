//! The simulated controller. It reads lagging caches, writes with preconditions and loses its memory on restart.

use super::{Cache, Lag, World};
use crate::reconcile::{ControllerMemory, Input, NodeDrain, Plan, reconcile};
use crate::testing::patch;
use belay_holds::action::Action;
use belay_testing::after;

/// How long completed holds are retained.
const HISTORY: jiff::SignedDuration = jiff::SignedDuration::from_hours(1);

/// The outcome of the writes of one reconcile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteOutcome {
    Done,
    /// The writes are applied, but the responses are lost.
    Lost,
    /// The kubelet updates the pod first, which causes a conflict.
    Raced,
}

/// The leading controller.
#[derive(Debug, Default)]
pub(super) struct Leader {
    /// Number of restarts.
    pub(super) restarts: u32,
    pub(super) memory: Option<ControllerMemory>,
    pub(super) cache: Cache,
}

impl World {
    /// Reconciles once and applies the plan.
    pub(super) fn reconcile_once(&mut self, lag: Lag, write_outcome: WriteOutcome) -> Plan {
        let lost = write_outcome == WriteOutcome::Lost;
        self.invariants.fresh &= lag == [0; 3];
        let cached = self.leader.cache.read(&self.history, lag);
        let rule = &self.rules[self.rule];
        let input = Input {
            governed: Some((rule, cached.state_inputs())),
            existing_uid: None,
            siblings: 0,
            holds: cached.holds.iter().collect(),
            node: NodeDrain::None,
            history_ttl: HISTORY,
            now: after(self.time),
        };
        let previous_memory = self.leader.memory.clone();
        let plan = reconcile(&input, previous_memory.as_ref());
        assert_eq!(
            reconcile(&input, previous_memory.as_ref()),
            plan,
            "reconcile must be deterministic"
        );
        self.leader.memory.clone_from(&plan.memory);
        if write_outcome == WriteOutcome::Raced {
            self.kubelet_update();
        }
        for sequence in &plan.sequences {
            let applied = sequence
                .iter()
                .take_while(|action| self.perform(action, lost))
                .count();
            let is_patch = matches!(sequence.first(), Some(Action::PatchPod { .. }));
            if is_patch && (applied == 0 || lost) {
                self.leader.memory = self
                    .leader
                    .memory
                    .take()
                    .and_then(|memory| memory.after_failed_patch(previous_memory.as_ref()));
            }
            self.record_snapshot();
            if applied > 0 && !lost {
                // The controller waits until its cache shows its own write.
                self.leader.cache.0 = [self.history.len() - 1; 3];
            }
        }
        plan
    }

    /// Applies an action and returns whether it succeeded.
    fn perform(&mut self, action: &Action, lost: bool) -> bool {
        match action {
            Action::PatchPod { pod, changes } => {
                let preconditions_match = *pod.uid == *self.pod.uid
                    && *pod.resource_version == *self.pod.resource_version;
                if preconditions_match {
                    self.check_patch(changes, lost);
                    patch(&mut self.pod, changes);
                }
                preconditions_match
            }
            Action::UpdateHold { hold, status, .. } => {
                let stored = self.holds.iter_mut().find(|known| known.uid == hold.uid);
                let Some(stored) =
                    stored.filter(|known| known.resource_version == hold.resource_version)
                else {
                    return false;
                };
                assert_ne!(stored.status, *status, "the status update changes nothing");
                assert!(
                    stored.status.phase <= status.phase,
                    "a hold returned to an earlier phase"
                );
                stored.status = status.clone();
                self.counter += 1;
                stored.resource_version = self.counter.to_string();
                true
            }
            Action::DeleteHold { hold } => {
                self.holds.retain(|known| known.uid != hold.uid);
                true
            }
            Action::DeleteOwner { .. } | Action::Event(_) => true,
            other => panic!("unexpected action for a busy rule: {other:?}"),
        }
    }

    /// Replaces the leader with a new process that has up-to-date caches.
    pub(super) fn restart(&mut self) {
        self.leader = Leader {
            restarts: self.leader.restarts + 1,
            ..Leader::default()
        };
        self.leader.cache.0 = [self.history.len() - 1; 3];
    }

    /// Reconciles without external changes until nothing is due in the next ten minutes.
    pub(super) fn converge(&mut self) {
        for _ in 0..40 {
            let plan = self.reconcile_once([0; 3], WriteOutcome::Done);
            if plan.sequences.is_empty() {
                let soon = after(self.time + 600);
                match plan.wake_at.filter(|at| *at <= soon) {
                    // Advance to the wake time, by at least one second.
                    Some(at) => {
                        self.time = (at.duration_since(after(0)).as_secs()).max(self.time + 1);
                    }
                    None => return,
                }
            }
        }
        panic!(
            "reconcile does not converge: {:?}",
            self.reconcile_once([0; 3], WriteOutcome::Done)
        );
    }
}
