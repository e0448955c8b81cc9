//! Determines what a pod's workload, budgets and placement allow `belay drain` to do.
//!
//! It reads only the state at the start of the pod's drain, so a later forecast of the remaining nodes agrees.

use belay_decide::order::{Handover, PodRules};
use belay_simulate::drain::{BudgetIndex, NodeIndex, PodIndex};

use crate::run::Run;
use crate::run::eviction::Denial;

impl Run<'_> {
    pub(super) fn pod_rules(&mut self, pod: PodIndex) -> PodRules {
        let inventory = self.inventory;
        let needs_ready_pod =
            inventory.downtime_reason(pod).is_some() && self.budgets_allow_last_pod(pod);
        let allowed = inventory
            .budgets
            .of(pod)
            .iter()
            .map(|budget| inventory.allowed_evictions(*budget));
        // A single replica without capacity elsewhere also depends on this node. So does a pod that would return to it.
        let is_single = needs_ready_pod && inventory.is_single_instance(pod);
        PodRules {
            handover: self.handover_rule(pod, needs_ready_pod),
            is_pinned: inventory.pod(pod).needs_own_node
                || inventory.controller(pod).belongs_to_node()
                || (is_single || inventory.model.tolerates_cordon(pod))
                    && !self.state.fits_alongside(pod)
                || self.is_stranded_beside_peer(pod),
            needs_ready_pod,
            allowed_by_budget: allowed.min().unwrap_or(0),
        }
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
        let is_held = facts.handover.is_some_and(|handover| !handover.stops_first)
            || (facts.active_hold.is_some() && self.inventory.is_detached(pod));
        is_held && self.replica(pod).is_ready && self.busy_rule(pod).is_none()
    }

    /// Returns when the pod is handed over. Records why it cannot be.
    fn handover_rule(&mut self, pod: PodIndex, needs_ready_pod: bool) -> Handover {
        let inventory = self.inventory;
        if self.is_handed_over_by_webhook(pod) {
            return Handover::ByWebhook;
        }
        let verdict = inventory
            .workload_of(pod)
            .standalone
            .as_ref()
            .filter(|_| !inventory.is_detached(pod));
        let (verdict, rule) = match verdict {
            Some(verdict) if self.stays_denied(pod, 0) => (verdict, Handover::Always),
            Some(verdict) if needs_ready_pod => (verdict, Handover::IfLast),
            _ => return Handover::Never,
        };
        let why = match (verdict, self.busy_rule(pod)) {
            (Err(why), _) => why.clone(),
            (_, Some(rule)) => format!("busy rule {rule} holds the pod"),
            _ if inventory.budgets.of(pod).len() > 1 => {
                "several PodDisruptionBudgets select the pod".to_owned()
            }
            _ if self.stays_denied(pod, 1) => {
                "its PodDisruptionBudget denies the eviction even with an additional pod".to_owned()
            }
            (Ok(_), None) => return rule,
        };
        self.note_obstacle(pod, why);
        Handover::Never
    }

    /// Returns why the replacement of a held pod cannot start, after an attempt to place it.
    pub(super) fn handover_failure(&mut self, pod: PodIndex, node: NodeIndex) -> Option<String> {
        let Denial::Handover { surge, .. } = self.denied.get(pod)? else {
            return None;
        };
        if let Some(target) = surge {
            return (target == node)
                .then(|| "an additional pod fits only on the drained node".to_owned());
        }
        // An earlier handover of the workload frees its turn and its quota.
        let is_ahead = |other: &PodIndex| {
            self.replica(*other).terminating_on == Some(node)
                || matches!(self.denied.get(*other), Some(Denial::Handover { surge: Some(to), .. }) if to != node)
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

    fn busy_rule(&self, pod: PodIndex) -> Option<&str> {
        self.inventory
            .pod(pod)
            .busy
            .as_ref()
            .filter(|_| self.replica(pod).generation == 0)
            .map(|busy| &*busy.rule)
    }

    /// Returns whether the budgets deny the eviction even if the pod, the starting pods and `added` more are ready.
    fn stays_denied(&self, pod: PodIndex, added: u32) -> bool {
        let inventory = self.inventory;
        match *inventory.budgets.of(pod) {
            [] => false,
            [budget] => {
                inventory.operator_of(pod).is_none()
                    && !inventory.allows(
                        budget,
                        self.settled(budget) + added + u32::from(!self.will_serve(pod)),
                        true,
                    )
            }
            _ => true,
        }
    }

    /// Returns whether the budgets allow the eviction of the workload's last ready pod.
    fn budgets_allow_last_pod(&self, pod: PodIndex) -> bool {
        let inventory = self.inventory;
        let allows_last = |budget: &BudgetIndex| {
            let own = self
                .siblings(pod)
                .iter()
                .filter(|other| self.will_serve(**other))
                .count() as u32;
            inventory.allows(*budget, self.settled(*budget).saturating_sub(own) + 1, true)
        };
        inventory.budgets.of(pod).iter().all(allows_last)
    }

    /// Returns the number of a budget's healthy pods after the current startups and handovers.
    fn settled(&self, budget: BudgetIndex) -> u32 {
        self.inventory
            .budget_pods(budget)
            .filter(|pod| self.will_serve(*pod))
            .count() as u32
    }

    pub(super) fn will_serve(&self, pod: PodIndex) -> bool {
        (self.replica(pod).is_ready || self.is_starting(pod)) && !self.has_placed_replacement(pod)
    }
}
