//! Reports a pod that its required pod affinity can separate from its volume.
//!
//! kube-scheduler places the pods that the affinity selects without regard to that volume. If all of them move to another
//! zone, no node satisfies both (aws/karpenter-provider-aws#8914). The simulation tries only one placement.

use belay_scheduler::drain::{Anchor, PodIndex};

use super::Run;
use super::health::{Cause, Removal};
use crate::findings::Description;
use crate::report::FindingReason;
use crate::{advice, messages};

impl Run<'_> {
    /// Reports a replacement that has just found a node, if all pods that satisfy one of its required affinity terms
    /// could have moved away from its volumes first. Skips the replacement of a pod that is only assumed to be deleted.
    pub(super) fn check_affinity(&mut self, pod: PodIndex) {
        let inventory = self.inventory;
        let Some(removal) = self.replica(pod).removal else {
            return;
        };
        if removal.cause == Cause::Assumed {
            return;
        }

        for anchors in self.state.movable_anchors(pod) {
            let Some(first) = anchors.first() else {
                continue;
            };
            let can_all_leave = anchors
                .iter()
                .all(|anchor| self.can_leave_first(*anchor, removal));
            if !can_all_leave {
                continue;
            }

            let reason = FindingReason::NoNodeForReplacement;
            let workload = inventory.workload_of(first.pod).id();
            self.findings
                .describe_risk(self.key(pod, reason), || Description {
                    message: messages::separated_from_volume(&workload),
                    fix: advice::separated_from_volume(&workload),
                });
            self.report(pod, reason, removal.node, false);
        }
    }

    /// Returns whether the anchor's replacement can be scheduled before the replacement after this `removal`.
    fn can_leave_first(&self, anchor: Anchor, removal: Removal) -> bool {
        let inventory = self.inventory;
        if !inventory.is_evictable(anchor.pod) || !inventory.is_replaced(anchor.pod) {
            return false;
        }

        let own_removal = self.replica(anchor.pod).removal;
        if anchor.follows {
            return own_removal.is_some_and(|own| own.second == removal.second);
        }

        let node = inventory.model.initial_node(anchor.pod);
        own_removal.is_some()
            || node.is_some_and(|node| self.drains.unordered_nodes.contains(&node))
    }
}
