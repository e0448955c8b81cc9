//! Simulates changes that users and their tools make to a workload during a handover.

use super::World;

/// A change by a user, a GitOps tool or an autoscaler.
#[derive(Clone, Copy, Debug)]
pub(super) enum UserAction {
    /// Rolls out a new image. With `strips`, the tool owns the whole pod template and removes unknown annotations.
    Deploy {
        strips: bool,
    },
    /// `kubectl rollout undo`: restores the previous revision's template and ReplicaSet annotations in one write.
    Undo,
    /// Removes the restart annotation from the pod template.
    StripSlot,
    /// Removes the handover records from the Deployment.
    StripRecord,
    /// `kubectl replace` with the original manifest: removes both, and the revision annotation.
    StripBoth,
    Pause(bool),
    Scale(i32),
    /// Deletes the hold at this index.
    DeleteHold(usize),
    Cordon(usize),
    Uncordon(usize),
    /// Deletes the pod at this index.
    DeletePod(usize),
    /// Sets how long new pods take to become ready. With `None` they never do.
    Startup(Option<u8>),
}

impl World {
    pub(super) fn apply_user_action(&mut self, action: UserAction) {
        match action {
            UserAction::Deploy { strips } => {
                self.api.release += 1;
                self.edit(|deployment| {
                    if strips {
                        deployment.slot = None;
                    }
                    true
                });
            }
            UserAction::Undo => self.undo(),
            UserAction::StripSlot => self.edit(|deployment| deployment.slot.take().is_some()),
            UserAction::StripRecord => {
                self.api.deployment.records.clear();
                self.edit(|_| false);
            }
            UserAction::StripBoth => {
                self.api.deployment.records.clear();
                self.api.deployment.revision = None;
                self.edit(|deployment| deployment.slot.take().is_some());
            }
            UserAction::Pause(paused) => {
                self.edit(|deployment| std::mem::replace(&mut deployment.paused, paused) != paused);
            }
            UserAction::Scale(replicas) => {
                self.edit(|deployment| {
                    std::mem::replace(&mut deployment.replicas, replicas) != replicas
                });
            }
            UserAction::DeleteHold(index) => {
                if index < self.api.holds.len() {
                    self.api.holds.remove(index);
                    self.invariants.durable = false;
                }
            }
            UserAction::Cordon(node) => {
                self.api.cordoned.insert(super::cluster::NODES[node]);
            }
            UserAction::Uncordon(node) => {
                self.api.cordoned.remove(super::cluster::NODES[node]);
            }
            UserAction::DeletePod(pod) => {
                if pod < self.api.pods.len() {
                    self.api.terminate(pod, self.time);
                }
            }
            UserAction::Startup(startup) => self.startup = startup.map(i64::from),
        }
        self.record_state();
    }

    /// Updates the Deployment. `change` returns whether the spec changed.
    fn edit(&mut self, change: impl FnOnce(&mut crate::view::DeploymentView) -> bool) {
        let target = &mut self.api.deployment;
        if change(target) {
            target.generation += 1;
        }
        self.api.deployment_written();
    }

    /// kubectl `polymorphichelpers/rollback.go`.
    fn undo(&mut self) {
        if self.api.deployment.paused {
            return;
        }
        let mut sets: Vec<_> = self.api.sets.iter().collect();
        sets.sort_by_key(|set| std::cmp::Reverse(set.view.revision));
        let Some(previous) = sets.get(1) else { return };
        let (release, slot, records) = (
            previous.release,
            previous.view.slot.clone(),
            previous.records.clone(),
        );
        self.api.release = release;
        self.api.deployment.slot = slot.map(Into::into);
        self.api.deployment.records = records;
        self.edit(|_| true);
    }
}
