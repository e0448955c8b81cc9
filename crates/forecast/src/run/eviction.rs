//! The checks of one eviction request: Belay's webhook first, and then the API server's budgets.

use std::collections::BTreeSet;

use belay_core::PodPhase;
use belay_core::eviction::{ClientRules, PodState, Protection, Readiness};
use belay_simulate::drain::{BudgetIndex, NodeIndex, PodIndex};

use super::Run;
use super::health::{Cause, Stage};
use super::queue::EventKind;
use crate::report::{FindingReason, PodOutcome};
use crate::{fixes, messages};

/// The interval at which `kubectl drain` retries.
const RETRY_SECONDS: u64 = 5;

/// The assumed time until an operator lets the drain continue.
const OPERATOR_SECONDS: u64 = 30;

/// What denies an eviction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Denial {
    /// The client does not request the eviction.
    Protected(Protection),
    Busy,
    /// `surge` is the node of the replacement pod, once it has one.
    Handover {
        deadline: u64,
        surge: Option<NodeIndex>,
    },
    Budget {
        is_retry_scheduled: bool,
    },
    Operator,
}

/// The evictions of the current drain.
#[derive(Default)]
pub(super) struct Evictions {
    start: u64,
    timeout: Option<u64>,
    pub(super) rules: ClientRules,
    /// The pods that have not started to terminate, in the order of their first denial.
    pub(super) denied: Vec<(PodIndex, Denial)>,
    /// The pods that are still on the node.
    pub(super) remaining: BTreeSet<PodIndex>,
}

impl Evictions {
    pub(super) fn new(start: u64, timeout: Option<u64>, rules: ClientRules, pods: &[PodIndex]) -> Self {
        Self { start, timeout, rules, denied: Vec::new(), remaining: pods.iter().copied().collect() }
    }

    pub(super) fn denial(&self, pod: PodIndex) -> Option<Denial> {
        self.denied.iter().find(|(other, _)| *other == pod).map(|(_, denial)| *denial)
    }

    /// Returns whether an eviction is denied only for a limited time.
    pub(super) fn has_hold(&self) -> bool {
        self.denied.iter().any(|(_, denial)| !matches!(denial, Denial::Budget { .. } | Denial::Protected(_)))
    }

    pub(super) fn deny(&mut self, pod: PodIndex, denial: Denial) {
        match self.denied.iter_mut().find(|(other, _)| *other == pod) {
            Some(entry) => entry.1 = denial,
            None => self.denied.push((pod, denial)),
        }
    }
}

impl Run<'_> {
    /// Handles the first eviction request for a pod.
    pub(super) fn request_eviction(&mut self, pod: PodIndex) {
        let replica = self.replica(pod);
        if let Some(node) = replica.terminating_on {
            self.record_terminating(pod, node, Cause::Evicted);
            return;
        }
        if self.apply_markers(pod) {
            return;
        }
        let inventory = self.inventory;
        let Some(busy) = inventory.pod(pod).busy.as_ref().filter(|_| replica.generation == 0) else {
            self.check_policy(pod);
            return;
        };
        let limit = u64::from(busy.limit_seconds);
        // The job can end at any time before the limit.
        self.replica_mut(pod).is_certain = false;
        self.wait(pod, Denial::Busy);
        self.schedule(self.now + limit, pod, EventKind::BusyHoldEnds);
        self.check_hold_limit(pod, Some(&busy.rule), limit);
    }

    /// Continues a request that no busy rule holds.
    pub(super) fn check_policy(&mut self, pod: PodIndex) {
        let replica = self.replica(pod);
        // The verdict for the original pod does not apply to a replacement that is still starting.
        match self.inventory.pod(pod).handover.filter(|_| replica.generation == 0 || replica.is_ready) {
            // Belay allows the eviction shortly before the pod terminates. A retry in that time fails the drain.
            Some(_) if self.inventory.model.budgets_of(pod).len() > 1 => {
                self.replica_mut(pod).is_certain = false;
                self.check_budgets(pod);
            }
            Some(handover) if handover.stops_first => self.remove(pod, Cause::Recreated),
            Some(handover) => self.start_handover(pod, u64::from(handover.limit_seconds)),
            None => self.check_budgets(pod),
        }
    }

    /// Continues a request that the webhook allows.
    pub(super) fn check_budgets(&mut self, pod: PodIndex) {
        let inventory = self.inventory;
        let replica = self.replica(pod);
        let Stage::Bound(node) = replica.stage else { return };
        let budgets = inventory.model.budgets_of(pod);
        if !self.is_denied_by_budgets(pod) {
            self.evict(pod);
        } else if let (Some(operator), [budget]) = (inventory.operator_of(pod), budgets) {
            let key = self.key(pod, FindingReason::BudgetManagedByOperator);
            self.findings.describe(key, || {
                let message = messages::managed_by_operator(inventory, *budget, operator.profile().reaction);
                (message, format!("# {}.", operator.profile().precondition))
            });
            self.report(pod, FindingReason::BudgetManagedByOperator, node, false);
            self.replica_mut(pod).is_certain = false;
            self.wait(pod, Denial::Operator);
            self.schedule(self.now + OPERATOR_SECONDS, pod, EventKind::OperatorAllows);
        } else {
            self.wait(pod, Denial::Budget { is_retry_scheduled: false });
        }
    }

    /// Returns whether the budgets deny the eviction of the pod, or of its latest replacement, at this time.
    pub(super) fn is_denied_by_budgets(&self, pod: PodIndex) -> bool {
        self.is_denied_by_budgets_with(pod, 0)
    }

    /// Like [`Self::is_denied_by_budgets`], with additional healthy pods.
    pub(super) fn is_denied_by_budgets_with(&self, pod: PodIndex, added: u32) -> bool {
        let inventory = self.inventory;
        let status = |budget: &BudgetIndex| {
            inventory.budget(*budget).status(inventory.counts(*budget), self.health.healthy_pods(*budget) + added)
        };
        let budgets = inventory.model.budgets_of(pod).iter().map(status);
        self.eviction_state(pod).budget_denial(self.evictions.rules.budget_check, budgets).is_some()
    }

    /// Returns the state of the pod, or of its latest replacement, at this time.
    pub(super) fn eviction_state(&self, pod: PodIndex) -> PodState {
        let replica = self.replica(pod);
        let initial = self.inventory.model.eviction_state(pod);
        let is_pending = self.inventory.pod(pod).is_pending && replica.generation == 0 && !replica.is_ready;
        let is_unknown = initial.readiness == Readiness::Unknown && replica.generation == 0;
        PodState {
            phase: if is_pending { PodPhase::Pending } else { PodPhase::Running },
            readiness: match (replica.is_ready, is_unknown) {
                (true, _) => Readiness::Ready,
                (false, true) => Readiness::Unknown,
                (false, false) => Readiness::NotReady,
            },
            is_terminating: false,
            ..initial
        }
    }

    pub(super) fn evict(&mut self, pod: PodIndex) {
        self.remove(pod, Cause::Evicted);
    }

    /// Schedules a retry of the denied evictions that share a budget with a pod that became ready.
    pub(super) fn schedule_retries(&mut self, ready: PodIndex) {
        let model = self.inventory.model;
        let changed = model.budgets_of(ready);
        let second = self.evictions.start + (self.now - self.evictions.start).next_multiple_of(RETRY_SECONDS);
        let mut retried = Vec::new();
        for (pod, denial) in &mut self.evictions.denied {
            if matches!(*denial, Denial::Budget { is_retry_scheduled: false })
                && model.budgets_of(*pod).iter().any(|budget| changed.contains(budget))
            {
                *denial = Denial::Budget { is_retry_scheduled: true };
                retried.push(*pod);
            }
        }
        for pod in retried {
            self.schedule(second, pod, EventKind::Retry);
        }
    }

    /// Reports a hold that starts now and can last beyond the client's timeout. `busy_rule` is `None` for a handover.
    pub(super) fn check_hold_limit(&mut self, pod: PodIndex, busy_rule: Option<&str>, limit: u64) {
        let total = self.now - self.evictions.start + limit;
        let Some(timeout) = self.evictions.timeout.filter(|timeout| total > *timeout) else { return };
        let Stage::Bound(node) = self.replica(pod).stage else { return };
        let key = self.key(pod, FindingReason::HoldOutlastsEvictor);
        self.findings.describe(key, || {
            (messages::hold_outlasts(busy_rule, total, timeout), fixes::hold_outlasts(busy_rule.is_some(), timeout))
        });
        self.report(pod, FindingReason::HoldOutlastsEvictor, node, false);
    }

    pub(super) fn wait(&mut self, pod: PodIndex, denial: Denial) {
        self.evictions.deny(pod, denial);
        self.set_outcome(pod, PodOutcome::Waits);
    }
}
