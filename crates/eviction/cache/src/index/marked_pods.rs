//! Pods that Belay marked or detached for a hold. They are indexed separately, because they must be found even if their
//! hold or their ReplicaSet was deleted.

use belay_holds::action::Action;
use belay_holds::handover::marks;
use belay_holds::view::PodView;
use belay_holds::view::hold::{HoldReason, HoldView};
use jiff::Timestamp;

use super::changes::Affected;
use super::dirty::{PodKey, WorkloadKey};
use super::{Index, State, get};

impl State {
    /// Records whether a pod is marked. If it is, enqueues the check that it has a hold.
    pub(super) fn set_marked(&mut self, pod: &PodKey, is_marked: bool, affected: &mut Affected) {
        if is_marked {
            self.marked_pods.insert(pod.clone());
            affected
                .workloads
                .push(WorkloadKey::for_stray_pods(&pod.namespace));
        } else {
            self.marked_pods.remove(pod);
        }
    }

    /// Enqueues the check that every marked pod has a hold.
    pub(super) fn enqueue_marked_pods(&self, affected: &mut Affected) {
        for pod in &self.marked_pods {
            affected
                .workloads
                .push(WorkloadKey::for_stray_pods(&pod.namespace));
        }
    }

    /// Returns the marked pods, each with its handover hold.
    fn marked_pods(&self) -> impl Iterator<Item = (&PodView, Option<&HoldView>)> {
        self.marked_pods
            .iter()
            .filter_map(|key| get(&self.pods, &key.namespace, &key.name))
            .map(|pod| (&**pod, self.handover_hold(pod)))
    }
}

impl Index {
    /// Returns the [writes that restore](marks::restore) the marked pods in a namespace that have no handover hold, except
    /// those that are terminating, that `belay drain` detached, or whose running job is held.
    pub fn restore_stray_pods(&self, namespace: &str, now: Timestamp) -> Vec<Action> {
        let state = self.state.read();
        let is_job_held = |pod: &PodView| {
            let hold = state.hold_of(pod, HoldReason::Busy);
            pod.has_running_job() && hold.is_some_and(|hold| !hold.status.phase.is_released())
        };
        let restore = |pod: &PodView| {
            let workload = state
                .deployment_of(pod)
                .map(|deployment| state.workload(deployment));
            marks::restore(workload.as_ref(), pod, None, now)
        };

        state
            .marked_pods()
            .filter(|(pod, hold)| *pod.namespace == *namespace && hold.is_none())
            .filter(|(pod, _)| !pod.terminating && !pod.is_drained() && !is_job_held(pod))
            .flat_map(|(pod, _)| restore(pod))
            .collect()
    }

    /// Counts the detached pods that should have been evicted or returned by now.
    pub fn overdue_detached_pods(&self, now: Timestamp) -> usize {
        let state = self.state.read();
        state
            .marked_pods()
            .filter(|(pod, hold)| marks::is_overdue(pod, *hold, state.node_deadline(pod), now))
            .count()
    }
}
