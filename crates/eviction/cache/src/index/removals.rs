//! Detects that a ready pod is removed. A reconcile could miss that, because the pod can be gone within a second.

use belay_config::DefaultPolicy;
use belay_holds::hold::unprotected::{self, PodRemoval, Verdict};
use belay_holds::hold::{Facts, Rules};
use belay_holds::node_removal::NodeRemoval;
use belay_holds::view::PodView;
use jiff::Timestamp;

use super::{Index, State, get};
use belay_client::clock::Clock;

impl State {
    /// Returns the removal that starts with this update of a cached pod: a ready pod of a ReplicaSet is evicted, or
    /// starts to terminate while it has a handover hold.
    pub(super) fn removal(&self, pod: &PodView) -> Option<PodRemoval> {
        let is_removed = pod.replica_set.is_some()
            && (pod.shutdown.is_evicted || (pod.terminating && self.handover_hold(pod).is_some()));
        if !is_removed {
            return None;
        }

        let before = get(&self.pods, &pod.namespace, &pod.name)?;
        let was_serving =
            before.is_active() && before.ready_since.is_some() && !before.shutdown.is_evicted;
        if before.uid != pod.uid || !was_serving {
            return None;
        }

        Some(PodRemoval {
            pod: (**before).clone(),
            at: Clock::wall(),
            is_eviction: pod.shutdown.is_evicted,
            is_node_drained: self.is_node_drained(pod),
            node_removal: self.node_removal(before).cloned(),
            had_schedulable_node: self.nodes.may_run_another(&[pod]),
        })
    }

    fn node_removal(&self, pod: &PodView) -> Option<&NodeRemoval> {
        self.node_removals.get(pod.node.as_ref()?)
    }

    pub(super) fn node_deadline(&self, pod: &PodView) -> Option<Timestamp> {
        let removal = self.node_removal(pod)?;
        removal.until_for(Some(pod.shutdown.grace_seconds.into()), pod.shutdown.group)
    }

    fn is_node_drained(&self, pod: &PodView) -> bool {
        self.node_removal(pod).is_some_and(|removal| !removal.soft)
    }
}

impl Index {
    /// Checks whether a removed pod left without its handover.
    pub fn check_removal(
        &self,
        removal: &PodRemoval,
        default: &DefaultPolicy,
        rules: &Rules,
        now: Timestamp,
    ) -> Verdict {
        let state = self.state.read();
        let pod = &removal.pod;

        // The node watch may have lagged behind the pod watch when the removal was recorded.
        let removal = PodRemoval {
            is_node_drained: removal.is_node_drained || state.is_node_drained(pod),
            node_removal: state
                .node_removal(pod)
                .or(removal.node_removal.as_ref())
                .cloned(),
            ..removal.clone()
        };

        let protected = state.protected_workload_of(pod, default);
        let facts = Facts {
            synced: true,
            workload: protected.as_ref().map(|(workload, _)| workload),
            protection: protected.as_ref().map(|(_, protection)| protection),
            hold: state.handover_hold(pod),
            ..Facts::default()
        };
        unprotected::check(&removal, &facts, rules, now)
    }
}
