//! Determines what a pod's workload, budgets and placement allow `belay drain` to do.
//!
//! A pod's rules depend only on the state at the start of its drain, so a later forecast of the remaining nodes agrees.

use belay_holds::order::{Handover, PodRules};
use belay_scheduler::drain::{BudgetIndex, NodeIndex, PodIndex};

use crate::run::Run;
use crate::run::eviction::Denial;

impl Run<'_> {
    pub(super) fn pod_rules(&mut self, pod: PodIndex) -> PodRules {
        let inventory = self.inventory;
        let needs_ready_pod =
            inventory.downtime_reason(pod).is_some() && self.budgets_allow_last_pod(pod);
        let allowed_by_budget = self
            .budgets_of(pod)
            .iter()
            .map(|budget| inventory.allowed_evictions(*budget))
            .min()
            .unwrap_or(0);

        PodRules {
            handover: self.handover_rule(pod, needs_ready_pod),
            is_pinned: self.depends_on_node(pod, needs_ready_pod),
            needs_ready_pod,
            allowed_by_budget,
        }
    }

    /// Returns whether the pod is treated as pinned, because its replacement needs this node.
    fn depends_on_node(&mut self, pod: PodIndex, needs_ready_pod: bool) -> bool {
        let inventory = self.inventory;
        if inventory.pod(pod).needs_own_node || inventory.controller(pod).belongs_to_node() {
            return true;
        }

        // A single replica without capacity elsewhere also depends on this node. So does a pod that would return to it.
        let is_single = needs_ready_pod && inventory.is_single_instance(pod);
        if (is_single || inventory.model.tolerates_cordon(pod)) && !self.state.fits_alongside(pod) {
            return true;
        }

        self.is_stranded_beside_peer(pod)
    }

    /// Returns whether the pod has no other node, and its application has another StatefulSet on this one. If the pod left
    /// first, both StatefulSets would lack a pod together.
    fn is_stranded_beside_peer(&mut self, pod: PodIndex) -> bool {
        let inventory = self.inventory;
        let has_peer = inventory
            .applications
            .peers(inventory.pod(pod).workload)
            .flat_map(|peer| inventory.members(peer))
            .any(|other| self.replica(*other).stage == self.replica(pod).stage);
        has_peer && !self.state.scales_up() && self.state.try_together(&[pod]) == [None]
    }

    /// Returns whether a ready pod is expected to serve until its replacement is available.
    pub(super) fn expects_handover(&mut self, pod: PodIndex) -> bool {
        if let Some(departure) = self.departure(pod) {
            return departure.rules.handover != Handover::Never;
        }
        if self.inventory.is_detached(pod) {
            return true;
        }
        self.inventory.is_evictable(pod)
            && self.pod_rules(pod).handover != Handover::Never
            && !self.inventory.pod(pod).needs_own_node
            && self.state.fits_alongside(pod)
            && self.admission.dry_run(pod).is_none()
    }

    fn is_handed_over_by_webhook(&self, pod: PodIndex) -> bool {
        let facts = self.inventory.pod(pod);
        let starts_handover = facts.handover.is_some_and(|handover| !handover.stops_first);
        let is_held = starts_handover || self.inventory.detached_hold(pod).is_some();
        is_held && self.replica(pod).is_ready && self.busy_hold(pod).is_none()
    }

    /// Returns under which condition the pod is handed over. If a Deployment's pod needs a handover but cannot have
    /// one, records why.
    fn handover_rule(&mut self, pod: PodIndex, needs_ready_pod: bool) -> Handover {
        let inventory = self.inventory;
        if self.is_handed_over_by_webhook(pod) {
            return Handover::ByWebhook;
        }
        let Some(verdict) = &inventory.workload_of(pod).drain_command else {
            return Handover::Never;
        };
        if inventory.is_detached(pod) {
            return Handover::Never;
        }

        let rule = if self.stays_denied(pod, 0) {
            Handover::Always
        } else if needs_ready_pod {
            Handover::IfLast
        } else {
            return Handover::Never;
        };

        let obstacle = match verdict {
            Ok(_) => self.handover_obstacle(pod),
            Err(why) => Some(why.clone()),
        };
        if let Some(why) = obstacle {
            self.note_obstacle(pod, why);
            return Handover::Never;
        }
        rule
    }

    /// Returns why a pod cannot be handed over, although its workload supports that.
    fn handover_obstacle(&self, pod: PodIndex) -> Option<String> {
        if let Some(busy) = self.busy_hold(pod) {
            Some(format!("busy rule {} holds the pod", busy.rule))
        } else if self
            .inventory
            .may_delete(pod, |budget| self.settled(budget) + 1)
        {
            None
        } else if self.budgets_of(pod).len() > 1 {
            Some("several PodDisruptionBudgets select the pod".to_owned())
        } else if self.stays_denied(pod, 1) {
            Some(
                "its PodDisruptionBudget denies the eviction even with an additional pod"
                    .to_owned(),
            )
        } else {
            None
        }
    }

    /// Returns why the replacement of a detached pod cannot start on another node, after an attempt to place it.
    pub(super) fn handover_failure(&mut self, pod: PodIndex, node: NodeIndex) -> Option<String> {
        let Denial::Handover { surge, .. } = self.denied.get(pod)? else {
            return None;
        };
        match surge {
            Some(target) if target == node => {
                return Some("an additional pod fits only on the drained node".to_owned());
            }
            Some(_) => return None,
            None => {}
        }

        // An earlier handover or a terminating pod of the workload can still free a surge slot or quota.
        let is_ahead = |other: &PodIndex| {
            let has_surge_elsewhere = matches!(
                self.denied.get(*other),
                Some(Denial::Handover { surge: Some(target), .. }) if target != node
            );
            has_surge_elsewhere || self.replica(*other).terminating_on == Some(node)
        };
        if self.siblings(pod).iter().any(is_ahead) {
            return None;
        }

        if let Err(rejection) = self.create_pod(pod) {
            return Some(format!(
                "the API server rejects an additional pod: {}",
                rejection.message
            ));
        }
        self.admission.cancel(pod);

        Some(format!(
            "an additional pod fits on no node: {}",
            self.explain(pod).message
        ))
    }

    /// Returns whether the budgets deny the eviction even if the pod, the starting pods and `added` more are ready.
    fn stays_denied(&self, pod: PodIndex, added: u32) -> bool {
        let inventory = self.inventory;
        match *self.budgets_of(pod) {
            [] => false,
            [_] if self.gate(pod).is_some() => false,
            [budget] => {
                let itself = u32::from(!self.will_serve(pod));
                !inventory.allows(budget, self.settled(budget) + added + itself, true)
            }
            _ => true,
        }
    }

    /// Returns whether the budgets allow the eviction of the workload's last ready pod.
    fn budgets_allow_last_pod(&self, pod: PodIndex) -> bool {
        let inventory = self.inventory;
        let allows_last = |budget: &BudgetIndex| {
            let own_pods = self
                .siblings(pod)
                .iter()
                .filter(|other| self.will_serve(**other))
                .count() as u32;
            let other_pods = self.settled(*budget).saturating_sub(own_pods);
            inventory.is_overridden(pod, *budget) || inventory.allows(*budget, other_pods + 1, true)
        };
        self.budgets_of(pod).iter().all(allows_last)
    }

    /// Returns the number of a budget's healthy pods after the current startups and handovers.
    fn settled(&self, budget: BudgetIndex) -> u32 {
        self.budget_pods(budget)
            .filter(|pod| self.will_serve(*pod))
            .count() as u32
    }

    /// Returns whether the pod is ready or starting, and is not about to leave for a replacement.
    pub(super) fn will_serve(&self, pod: PodIndex) -> bool {
        (self.replica(pod).is_ready || self.is_starting(pod)) && !self.has_placed_replacement(pod)
    }
}
