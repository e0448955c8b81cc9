//! The checks of one eviction request: Belay's webhook first, and then the API server's budgets.
//!
//! Karpenter also checks budgets before it drains. That check includes DaemonSet pods and Pending pods, and exempts an
//! unready pod only with `AlwaysAllow`.

use std::collections::BTreeMap;

use belay_core::PodPhase;
use belay_core::drainability::Drainability;
use belay_core::eviction::{BudgetCheck, ClientRules, PodState, Protection, Readiness};
use belay_core::operators::Operator;
use belay_decide::node_removal;
use belay_simulate::drain::{BudgetIndex, NodeIndex, PodIndex};

use super::Run;
use super::health::{Cause, Stage};
use super::queue::EventKind;
use crate::fixes::LongHold;
use crate::report::{FindingReason, PodOutcome};
use crate::{fixes, messages};

/// The interval at which `kubectl drain` retries.
const RETRY_SECONDS: u64 = 5;

/// An operator and the budget that it opens.
pub(super) type Gate = (Operator, BudgetIndex);

/// What denies an eviction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Denial {
    /// The client does not request the eviction.
    Protected(Protection),
    Busy,
    /// Another member of the pod's StatefulSet is not available. Like a budget, this can outlast and fail the drain.
    Members,
    /// The pod is detached in the input, and waits for its replacement.
    Detached,
    /// The pod can run only on its node, and waits for the other holds on that node.
    Pinned,
    /// `surge` is the node of the replacement pod, once it has one.
    Handover {
        deadline: u64,
        surge: Option<NodeIndex>,
    },
    Budget {
        is_retry_scheduled: bool,
    },
    /// `is_stalled` if the operator cannot open the budget until something else changes.
    Operator {
        gate: Gate,
        is_stalled: bool,
    },
    /// KubeVirt must migrate the pod's virtual machine. `is_stalled` if it cannot.
    Migration {
        is_stalled: bool,
    },
}

impl Denial {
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

/// The pods of all current drains that have not started to terminate.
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
        pods: &[PodIndex],
        contains: impl Fn(PodIndex) -> bool,
    ) -> Vec<(PodIndex, Denial)> {
        if pods.len() < self.0.len() {
            pods.iter()
                .filter_map(|pod| Some((*pod, self.get(*pod)?)))
                .collect()
        } else {
            self.iter().filter(|(pod, _)| contains(*pod)).collect()
        }
    }
}

impl Run<'_> {
    /// Handles the first eviction request for a pod.
    pub(super) fn request_eviction(&mut self, pod: PodIndex) {
        let replica = self.replica(pod);
        if self.apply_markers(pod) {
            return;
        }
        let inventory = self.inventory;
        let Some(busy) = inventory
            .pod(pod)
            .busy
            .as_ref()
            .filter(|_| replica.generation == 0)
        else {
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
        if self.continue_detached_hold(pod) {
            return;
        }
        if self.prevents_selection(pod) {
            return self.wait(
                pod,
                Denial::Budget {
                    is_retry_scheduled: false,
                },
            );
        }
        if self.is_evicted_later(pod) {
            return self.wait(pod, Denial::Pinned);
        }
        let replica = self.replica(pod);
        // The verdict for the original pod does not apply to a replacement that is still starting.
        match self
            .inventory
            .pod(pod)
            .handover
            .filter(|_| replica.generation == 0 || replica.is_ready)
        {
            // Belay allows the eviction shortly before the pod terminates. A retry in that time fails the drain.
            Some(_) if self.inventory.budgets.of(pod).len() > 1 => {
                self.replica_mut(pod).is_certain = false;
                self.check_budgets(pod);
            }
            // The restart waits until the budgets would allow an eviction.
            Some(handover) if handover.stops_first => {
                self.replica_mut(pod).held_since = Some(self.now);
                self.note_hold(pod);
                self.check_budgets(pod);
            }
            Some(handover) => self.start_handover(
                pod,
                self.remaining_hold_seconds(pod, handover.limit_seconds),
            ),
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
        let is_closed = || {
            inventory
                .budgets
                .of(pod)
                .iter()
                .any(|budget| inventory.is_closed(*budget))
        };
        match drain.rules.budget_check {
            BudgetCheck::Karpenter => self.is_denied_by_budgets(pod),
            BudgetCheck::EvictionApi if drain.rollout.scales_down => {
                let is_exhausted = |budget: &BudgetIndex| {
                    !inventory.allows(*budget, self.health.healthy_pods(*budget), true)
                };
                matches!(
                    inventory.model.drainability(pod),
                    Drainability::Evictable | Drainability::Blocked(_)
                ) && inventory.budgets.of(pod).iter().any(is_exhausted)
            }
            BudgetCheck::EvictionApi => {
                drain.rollout.rejects_closed_budgets
                    && self.is_denied_by_budgets(pod)
                    && is_closed()
            }
        }
    }

    /// Repeats a request. If an autoscaler waited for a budget, the webhook sees the pod for the first time.
    pub(super) fn retry(&mut self, pod: PodIndex) {
        let checks_first = self.rules(pod).budget_check == BudgetCheck::Karpenter
            || self
                .drain_of(pod)
                .is_some_and(|drain| drain.rollout.scales_down);
        if checks_first && self.replica(pod).held_since.is_none() {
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
        if self.postpone_retry(pod, node)
            || self.hold_for_members(pod)
            || self.start_migration(pod)
            || self.check_operator(pod, node)
        {
            return;
        }
        if self.is_denied_by_budgets(pod) {
            self.wait(
                pod,
                Denial::Budget {
                    is_retry_scheduled: false,
                },
            );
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
        let status = |budget: &BudgetIndex| {
            inventory.budget(*budget).status(
                inventory.counts(*budget),
                self.health.healthy_pods(*budget) + added,
            )
        };
        let budgets = inventory.budgets.of(pod).iter().map(status);
        self.eviction_state(pod)
            .budget_denial(self.rules(pod).budget_check, budgets)
            .is_some()
    }

    /// Returns the state of the pod, or of its latest replacement, at this time.
    pub(super) fn eviction_state(&self, pod: PodIndex) -> PodState {
        let replica = self.replica(pod);
        let initial = self.inventory.model.eviction_state(pod);
        let is_pending =
            self.inventory.pod(pod).is_pending && replica.generation == 0 && !replica.is_ready;
        let is_unknown = initial.readiness == Readiness::Unknown && replica.generation == 0;
        PodState {
            phase: if is_pending {
                PodPhase::Pending
            } else {
                PodPhase::Running
            },
            readiness: match (replica.is_ready, is_unknown) {
                (true, _) => Readiness::Ready,
                (false, true) => Readiness::Unknown,
                (false, false) => Readiness::NotReady,
            },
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

    /// Removes a pod that its budgets no longer protect. Belay restarts a `Recreate` Deployment instead while it holds it.
    pub(super) fn evict(&mut self, pod: PodIndex) {
        let hold = self
            .inventory
            .pod(pod)
            .handover
            .zip(self.replica(pod).held_since);
        let is_restarted = hold.is_some_and(|(handover, since)| {
            handover.stops_first && self.now < since + u64::from(handover.limit_seconds)
        });
        self.remove(
            pod,
            if is_restarted {
                Cause::Recreated
            } else {
                Cause::Evicted
            },
        );
    }

    /// Schedules a retry of the denied evictions that share a budget with a pod that became ready.
    pub(super) fn schedule_retries(&mut self, ready: PodIndex) {
        let budgets = &self.inventory.budgets;
        for budget in budgets.of(ready) {
            let is_selected = |pod| budgets.of(pod).contains(budget);
            for (pod, denial) in self
                .denied
                .among(&self.inventory.budget(*budget).pods, is_selected)
            {
                let Some(start) = self.drain_of(pod).map(|drain| drain.start) else {
                    continue;
                };
                if denial
                    == (Denial::Budget {
                        is_retry_scheduled: false,
                    })
                {
                    self.denied.set(
                        pod,
                        Denial::Budget {
                            is_retry_scheduled: true,
                        },
                    );
                    self.schedule(
                        start + (self.now - start).next_multiple_of(RETRY_SECONDS),
                        pod,
                        EventKind::Retry,
                    );
                }
            }
        }
    }

    /// Returns how long after the drain's start the `terminationGracePeriod` of the pod's node ends its hold.
    pub(super) fn termination_limit(&self, pod: PodIndex) -> Option<u64> {
        let drain = self
            .drain_of(pod)
            .filter(|drain| drain.rollout.uses_node_pools)?;
        let grace_seconds = self.inventory.pod(pod).grace_seconds;
        let reserved = node_removal::time_to_stop(Some(grace_seconds.into()));
        Some(
            drain
                .timeout?
                .saturating_sub(reserved.as_secs().unsigned_abs()),
        )
    }

    /// Reports a hold that starts now and can last beyond the client's timeout. `busy_rule` is `None` for a handover.
    pub(super) fn check_hold_limit(&mut self, pod: PodIndex, busy_rule: Option<&str>, limit: u64) {
        let Some(drain) = self.drain_of(pod) else {
            return;
        };
        // Cluster Autoscaler's timeout is below the default deadline, so the limit would report every handover.
        let expected = self.inventory.startup_seconds(pod) + self.inventory.availability_delay(pod);
        let limit = if drain.rollout.scales_down && busy_rule.is_none() {
            limit.min(expected)
        } else {
            limit
        };
        let total = self.now - drain.start + limit;
        let timeout = self.termination_limit(pod).or(drain.timeout);
        let Some(timeout) = timeout.filter(|timeout| total > *timeout) else {
            return;
        };
        let Stage::Bound(node) = self.replica(pod).stage else {
            return;
        };
        let inventory = self.inventory;
        let is_cluster_autoscaler = drain.rollout.scales_down;
        let key = self.key(pod, FindingReason::HoldOutlastsEvictor);
        self.findings.describe(key, || {
            let hold = match busy_rule {
                Some(_) => LongHold::Busy,
                None => LongHold::Handover {
                    startup_seconds: inventory.slowest_handover_seconds(pod),
                },
            };
            (
                messages::hold_outlasts(busy_rule, total, timeout),
                fixes::hold_outlasts(hold, timeout, is_cluster_autoscaler),
            )
        });
        self.report(pod, FindingReason::HoldOutlastsEvictor, node, false);
    }

    pub(super) fn wait(&mut self, pod: PodIndex, denial: Denial) {
        if matches!(denial, Denial::Busy | Denial::Members | Denial::Detached) {
            self.note_hold(pod);
        }
        self.denied.set(pod, denial);
        self.set_outcome(pod, PodOutcome::Waits);
    }
}
