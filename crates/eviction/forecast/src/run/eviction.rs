//! The checks of one eviction request: Belay's webhook first, and then the API server's budgets.
//!
//! Karpenter also checks budgets before it drains. That check includes DaemonSet pods and Pending pods, and exempts an
//! unready pod only with `AlwaysAllow`.

use std::collections::BTreeMap;

use belay_holds::node_removal;
use belay_kube_rules::PodPhase;
use belay_kube_rules::drainability::Drainability;
use belay_kube_rules::eviction::{BudgetCheck, ClientRules, PodState, Protection, Readiness};
use belay_kube_rules::operators::Operator;
use belay_scheduler::drain::{BudgetIndex, NodeIndex, PodIndex};

use super::Run;
use super::health::{Cause, Stage};
use super::queue::EventKind;
use crate::advice::LongHold;
use crate::facts::BusyHold;
use crate::findings::Description;
use crate::report::{FindingReason, PodOutcome};
use crate::{advice, messages};

/// The interval at which `kubectl drain` retries.
const RETRY_SECONDS: u64 = 5;

/// An operator and the budget that it opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Gate {
    pub(super) operator: Operator,
    pub(super) budget: BudgetIndex,
}

/// What denies an eviction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Denial {
    /// The client does not request the eviction.
    Protected(Protection),
    /// A busy rule holds the pod.
    Busy,
    /// Another member of the pod's StatefulSet is not available. Like a budget, this can outlast and fail the drain.
    Members,
    /// The pod is detached in the input, and waits for its replacement.
    Detached,
    /// The pod can run only on its node, and waits for the other holds on that node.
    Pinned,
    /// A handover holds the pod. `surge` is the node of the replacement pod, once it has one.
    Handover {
        deadline: u64,
        surge: Option<NodeIndex>,
    },
    /// A PodDisruptionBudget denies the eviction.
    Budget { is_retry_scheduled: bool },
    /// `is_stalled` if the operator cannot open the budget until something else changes.
    Operator { gate: Gate, is_stalled: bool },
    /// KubeVirt must migrate the pod's virtual machine. `is_stalled` if it cannot.
    Migration { is_stalled: bool },
}

impl Denial {
    /// A budget's denial, until one of the budget's pods becomes ready and a retry is scheduled.
    const BY_BUDGET: Self = Self::Budget {
        is_retry_scheduled: false,
    };

    /// Returns the hold of a handover whose replacement has no node yet.
    pub(super) fn handover_until(deadline: u64) -> Self {
        Self::Handover {
            deadline,
            surge: None,
        }
    }

    /// Returns whether this is a handover whose replacement has no node yet.
    pub(super) fn awaits_surge_pod(self) -> bool {
        matches!(self, Self::Handover { surge: None, .. })
    }

    /// Returns whether this is a handover whose replacement has a node.
    pub(super) fn has_surge_pod(self) -> bool {
        matches!(self, Self::Handover { surge: Some(_), .. })
    }

    /// Returns whether the eviction is denied only for a limited time.
    pub(super) fn is_temporary(self) -> bool {
        matches!(
            self,
            Self::Busy
                | Self::Detached
                | Self::Pinned
                | Self::Handover { .. }
                | Self::Migration { is_stalled: false }
                | Self::Operator {
                    is_stalled: false,
                    ..
                }
        )
    }
}

/// Why each waiting pod of the current drains is not evicted yet.
#[derive(Default)]
pub(super) struct Denials(BTreeMap<PodIndex, Denial>);

impl Denials {
    pub(super) fn get(&self, pod: PodIndex) -> Option<Denial> {
        self.0.get(&pod).copied()
    }

    pub(super) fn set(&mut self, pod: PodIndex, denial: Denial) {
        self.0.insert(pod, denial);
    }

    pub(super) fn remove(&mut self, pod: PodIndex) {
        self.0.remove(&pod);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (PodIndex, Denial)> {
        self.0.iter().map(|(pod, denial)| (*pod, *denial))
    }

    /// Returns the denials of `pods`. `contains` must be true exactly for them, so that the shorter list can be read.
    pub(super) fn among(
        &self,
        pods: impl ExactSizeIterator<Item = PodIndex>,
        contains: impl Fn(PodIndex) -> bool,
    ) -> Vec<(PodIndex, Denial)> {
        if pods.len() < self.0.len() {
            pods.filter_map(|pod| Some((pod, self.get(pod)?))).collect()
        } else {
            self.iter().filter(|(pod, _)| contains(*pod)).collect()
        }
    }
}

impl<'a> Run<'a> {
    /// Handles the first eviction request for a pod.
    pub(super) fn request_eviction(&mut self, pod: PodIndex) {
        if self.apply_markers(pod) {
            return;
        }
        let Some(busy) = self.busy_hold(pod) else {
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

    /// Returns the hold of a busy rule. It applies only to the pod of the input, and not to a replacement.
    pub(super) fn busy_hold(&self, pod: PodIndex) -> Option<&'a BusyHold> {
        if self.replica(pod).is_original() {
            self.inventory.pod(pod).busy.as_ref()
        } else {
            None
        }
    }

    /// Continues a request that no busy rule holds.
    pub(super) fn check_policy(&mut self, pod: PodIndex) {
        if self.continue_detached_hold(pod) {
            return;
        }
        if self.prevents_selection(pod) {
            self.wait(pod, Denial::BY_BUDGET);
            return;
        }
        if self.is_evicted_later(pod) {
            self.wait(pod, Denial::Pinned);
            return;
        }

        let replica = self.replica(pod);
        // The verdict for the original pod does not apply to a replacement that is still starting.
        let is_serving = replica.is_original() || replica.is_ready;
        let handover = if is_serving && !self.is_exempt_by_default(pod) {
            self.inventory.pod(pod).handover
        } else {
            None
        };
        match handover {
            // The API server rejects the eviction of a pod with several budgets. Belay allows the request shortly
            // before the pod terminates, so a retry in that time fails the drain.
            Some(_) if self.budgets_of(pod).len() > 1 => {
                self.replica_mut(pod).is_certain = false;
                self.check_budgets(pod);
            }
            // The restart waits until the budgets would allow an eviction.
            Some(handover) if handover.stops_first => {
                self.replica_mut(pod).held_since = Some(self.now);
                self.note_hold(pod);
                self.check_budgets(pod);
            }
            Some(handover) => {
                let limit = self.remaining_hold_seconds(pod, handover.limit_seconds);
                self.start_handover(pod, limit);
            }
            None => self.check_budgets(pod),
        }
    }

    /// Returns whether the pod's budget keeps the client from starting the drain. Neither Belay nor an operator then
    /// sees a cordon or an eviction.
    pub(super) fn prevents_selection(&self, pod: PodIndex) -> bool {
        let inventory = self.inventory;
        let Some(drain) = self.drain_of(pod) else {
            return false;
        };
        let budgets = self.budgets_of(pod);

        match drain.rules.budget_check {
            BudgetCheck::Karpenter => self.is_denied_by_budgets(pod),
            BudgetCheck::EvictionApi if drain.strategy.scales_down => {
                let checks_budgets = matches!(
                    inventory.model.drainability(pod),
                    Drainability::Evictable | Drainability::Blocked(_)
                );
                checks_budgets
                    && budgets.iter().any(|budget| {
                        !inventory.allows(*budget, self.health.healthy_pods(*budget), true)
                    })
            }
            BudgetCheck::EvictionApi => {
                drain.strategy.rejects_zero_unavailable
                    && self.is_denied_by_budgets(pod)
                    && budgets
                        .iter()
                        .any(|budget| inventory.has_zero_unavailable(*budget))
            }
        }
    }

    /// Repeats a request. If an autoscaler waited for a budget, the webhook sees the pod for the first time.
    pub(super) fn retry(&mut self, pod: PodIndex) {
        let checks_budgets_first =
            self.rules(pod).budget_check == BudgetCheck::Karpenter || self.is_in_scale_down(pod);
        if checks_budgets_first && self.replica(pod).held_since.is_none() {
            self.check_policy(pod);
        } else {
            self.check_budgets(pod);
        }
    }

    /// Continues a request that no job or policy holds. Each retry checks a StatefulSet's other members again.
    pub(super) fn check_budgets(&mut self, pod: PodIndex) {
        let Stage::Bound(node) = self.replica(pod).stage else {
            return;
        };

        // The first of these that applies takes over the request.
        if self.postpone_retry(pod, node)
            || self.hold_for_members(pod)
            || self.start_migration(pod)
            || self.check_operator(pod, node)
        {
            return;
        }

        let healthy = |budget| self.health.healthy_pods(budget);
        if self.is_denied_by_budgets(pod) && !self.inventory.may_delete(pod, healthy) {
            self.wait(pod, Denial::BY_BUDGET);
        } else {
            self.report_simultaneous_evictions(pod, node);
            self.evict(pod);
        }
    }

    /// Returns whether the budgets deny the eviction of the pod, or of its latest replacement, at this time.
    pub(super) fn is_denied_by_budgets(&self, pod: PodIndex) -> bool {
        self.is_denied_by_budgets_with(pod, 0)
    }

    /// Like [`Self::is_denied_by_budgets`], with additional healthy pods.
    pub(super) fn is_denied_by_budgets_with(&self, pod: PodIndex, added: u32) -> bool {
        let inventory = self.inventory;
        let statuses = self.budgets_of(pod).iter().map(|budget| {
            let healthy = self.health.healthy_pods(*budget) + added;
            inventory
                .budget(*budget)
                .status(inventory.counts(*budget), healthy)
        });
        self.eviction_state(pod)
            .budget_denial(self.rules(pod).budget_check, statuses)
            .is_some()
    }

    /// Returns the state of the pod, or of its latest replacement, at this time.
    pub(super) fn eviction_state(&self, pod: PodIndex) -> PodState {
        let replica = self.replica(pod);
        let initial = self.inventory.model.eviction_state(pod);

        let is_pending =
            self.inventory.pod(pod).is_pending && replica.is_original() && !replica.is_ready;
        let phase = if is_pending {
            PodPhase::Pending
        } else {
            PodPhase::Running
        };
        let readiness = if replica.is_ready {
            Readiness::Ready
        } else if initial.readiness == Readiness::Unknown && replica.is_original() {
            Readiness::Unknown
        } else {
            Readiness::NotReady
        };

        PodState {
            phase,
            readiness,
            is_terminating: false,
            ..initial
        }
    }

    /// Returns the rules of the client that drains the pod's node.
    pub(super) fn rules(&self, pod: PodIndex) -> ClientRules {
        self.drain_of(pod)
            .map(|drain| drain.rules)
            .unwrap_or_default()
    }

    /// Removes a pod that its budgets no longer protect. If Belay still holds the pod of a `Recreate` Deployment, the
    /// cause is Belay's restart and not an eviction.
    pub(super) fn evict(&mut self, pod: PodIndex) {
        let cause = if let Some(handover) = self.inventory.pod(pod).handover
            && handover.stops_first
            && let Some(held_since) = self.replica(pod).held_since
            && self.now < held_since + u64::from(handover.limit_seconds)
        {
            Cause::Recreated
        } else {
            Cause::Evicted
        };
        self.remove(pod, cause);
    }

    /// Schedules a retry of the evictions that a budget denies, if that budget also selects the pod that became ready.
    pub(super) fn schedule_retries(&mut self, ready: PodIndex) {
        for budget in self.budgets_of(ready) {
            let originals = self.inventory.budget(*budget).pods.iter();
            let pods = originals.map(|pod| self.health.with_labels_of(*pod));
            let is_selected = |pod| self.budgets_of(pod).contains(budget);
            for (pod, denial) in self.denied.among(pods, is_selected) {
                if denial == Denial::BY_BUDGET {
                    self.schedule_retry(pod);
                }
            }
        }
    }

    /// Schedules the client's next retry. The client is assumed to retry at fixed intervals from the drain's start.
    fn schedule_retry(&mut self, pod: PodIndex) {
        let Some(drain) = self.drain_of(pod) else {
            return;
        };
        let second = drain.start + (self.now - drain.start).next_multiple_of(RETRY_SECONDS);

        self.denied.set(
            pod,
            Denial::Budget {
                is_retry_scheduled: true,
            },
        );
        self.schedule(second, pod, EventKind::Retry);
    }

    /// Returns how long after the drain's start the `terminationGracePeriod` of the pod's node ends its hold.
    pub(super) fn termination_limit(&self, pod: PodIndex) -> Option<u64> {
        let drain = self.drain_of(pod)?;
        if !drain.strategy.uses_node_pools {
            return None;
        }
        let period = drain.timeout?;

        let grace_seconds = self.inventory.pod(pod).grace_seconds;
        let reserved = node_removal::time_to_stop(Some(grace_seconds.into()));
        Some(period.saturating_sub(reserved.as_secs().unsigned_abs()))
    }

    /// Reports a hold that can outlast the client's timeout. `limit` is the longest that the hold can last from now.
    /// `busy_rule` is `None` for a handover.
    pub(super) fn check_hold_limit(&mut self, pod: PodIndex, busy_rule: Option<&str>, limit: u64) {
        let inventory = self.inventory;
        let Stage::Bound(node) = self.replica(pod).stage else {
            return;
        };
        let Some(drain) = self.drains.active.get(&node) else {
            return;
        };
        let Some(timeout) = self.termination_limit(pod).or(drain.timeout) else {
            return;
        };

        // Cluster Autoscaler's timeout is below the default deadline, so the limit would report every handover.
        let is_cluster_autoscaler = drain.strategy.scales_down;
        let limit = if is_cluster_autoscaler && busy_rule.is_none() {
            let expected = inventory.startup_seconds(pod) + inventory.availability_delay(pod);
            limit.min(expected)
        } else {
            limit
        };
        let total = self.now - drain.start + limit;
        if total <= timeout {
            return;
        }

        let reason = FindingReason::HoldOutlastsEvictor;
        self.describe(pod, reason, || {
            let hold = match busy_rule {
                Some(_) => LongHold::Busy,
                None => LongHold::Handover {
                    startup_seconds: inventory.slowest_handover_seconds(pod),
                },
            };
            Description {
                message: messages::hold_outlasts(busy_rule, total, timeout),
                fix: advice::hold_outlasts(hold, timeout, is_cluster_autoscaler),
            }
        });
        self.report(pod, reason, node, false);
    }

    /// Records that the pod's eviction is denied for now.
    pub(super) fn wait(&mut self, pod: PodIndex, denial: Denial) {
        if matches!(denial, Denial::Busy | Denial::Members | Denial::Detached) {
            self.note_hold(pod);
        }
        self.denied.set(pod, denial);
        self.set_outcome(pod, PodOutcome::Waits);
    }
}
