//! Decides which pods `belay drain` hands over.
//!
//! The decision reads only the state at the start of the pod's drain, so a later forecast of the remaining nodes agrees.

use belay_simulate::drain::{BudgetIndex, NodeIndex, PodIndex};

use crate::facts::Handover;
use crate::run::Run;
use crate::run::eviction::Denial;

impl Run<'_> {
    pub(super) fn is_handed_over_by_webhook(&self, pod: PodIndex) -> bool {
        let facts = self.inventory.pod(pod);
        let is_held = facts.handover.is_some_and(|handover| !handover.stops_first)
            || (facts.active_hold.is_some() && self.inventory.is_detached(pod));
        is_held && self.replica(pod).is_ready && self.busy_rule(pod).is_none()
    }

    /// Returns the pod's handover if it needs one and can have one. Records why it cannot.
    pub(super) fn choose_handover(&mut self, pod: PodIndex) -> Option<Handover> {
        let inventory = self.inventory;
        let verdict = inventory.workload_of(pod).standalone.as_ref()?;
        let is_candidate = self.replica(pod).is_ready && !inventory.is_detached(pod);
        if !is_candidate || !(self.stays_denied(pod, 0) || self.loses_all_pods(pod)) {
            return None;
        }
        let why = match (verdict, self.busy_rule(pod)) {
            (Err(why), _) => why.clone(),
            (_, Some(rule)) => format!("busy rule {rule} holds the pod"),
            _ if inventory.budgets.of(pod).len() > 1 => "several PodDisruptionBudgets select the pod".to_owned(),
            _ if self.stays_denied(pod, 1) => {
                "its PodDisruptionBudget denies the eviction even with an additional pod".to_owned()
            }
            (Ok(handover), None) => return Some(*handover),
        };
        self.note_obstacle(pod, why);
        None
    }

    /// Returns why the replacement of a held pod cannot start, after an attempt to place it.
    pub(super) fn handover_failure(&mut self, pod: PodIndex, node: NodeIndex) -> Option<String> {
        let Denial::Handover { surge, .. } = self.denied.get(pod)? else { return None };
        if let Some(target) = surge {
            return (target == node).then(|| "an additional pod fits only on the drained node".to_owned());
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
            return Some(format!("the API server rejects an additional pod: {}", rejection.message));
        }
        self.admission.cancel(pod);
        Some(format!("an additional pod fits on no node: {}", self.explain(pod).message))
    }

    fn busy_rule(&self, pod: PodIndex) -> Option<&str> {
        self.inventory.pod(pod).busy.as_ref().filter(|_| self.replica(pod).generation == 0).map(|busy| &*busy.rule)
    }

    /// Returns whether the budgets deny the eviction even after the starting pods, and `added` more, are ready.
    fn stays_denied(&self, pod: PodIndex, added: u32) -> bool {
        let inventory = self.inventory;
        match *inventory.budgets.of(pod) {
            [] => false,
            [budget] => {
                inventory.operator_of(pod).is_none() && !inventory.allows(budget, self.settled(budget) + added, true)
            }
            _ => true,
        }
    }

    /// Returns whether all ready pods of the workload are on the pod's node, and can be evicted together.
    fn loses_all_pods(&self, pod: PodIndex) -> bool {
        let inventory = self.inventory;
        let is_lost = |other: &PodIndex| {
            let replica = self.replica(*other);
            !replica.is_ready || (replica.stage == self.replica(pod).stage && !inventory.pod(*other).is_left_detached)
        };
        let allows_last = |budget: &BudgetIndex| {
            let own = self.siblings(pod).iter().filter(|other| self.will_serve(**other)).count() as u32;
            inventory.allows(*budget, self.settled(*budget).saturating_sub(own) + 1, true)
        };
        inventory.downtime_reason(pod).is_some()
            && self.siblings(pod).iter().all(is_lost)
            && inventory.budgets.of(pod).iter().all(allows_last)
    }

    /// Returns the number of a budget's healthy pods after the current startups and handovers.
    fn settled(&self, budget: BudgetIndex) -> u32 {
        self.inventory.budget_pods(budget).filter(|pod| self.will_serve(*pod)).count() as u32
    }

    fn will_serve(&self, pod: PodIndex) -> bool {
        (self.replica(pod).is_ready || self.is_starting(pod)) && !self.has_placed_replacement(pod)
    }
}
