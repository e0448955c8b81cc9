//! Operators that keep a budget closed until they have reacted to a drain, which they do only if they can.
//!
//! An operator is assumed to react in 30 seconds. Strimzi reacts only for its Kafka and `ZooKeeper` pods. A Longhorn
//! instance manager belongs to its node, so it is lost without a finding for data loss.

use std::collections::BTreeSet;

use belay_kube_rules::operators::{Operator, Requirement};
use belay_scheduler::drain::{BudgetIndex, NodeIndex, PodIndex};

use super::Run;
use super::eviction::{Denial, Gate};
use super::health::Stage;
use super::queue::EventKind;
use crate::findings::Description;
use crate::report::FindingReason;
use crate::{advice, messages};

/// The assumed time until an operator lets the drain continue.
pub(super) const OPERATOR_SECONDS: u64 = 30;

/// How long the forecast waits for the replica that an operator adds.
const EXTRA_REPLICA_SECONDS: u64 = 3600;

/// What the operators have done so far.
#[derive(Default)]
pub(super) struct Operators {
    /// The pods whose operator could not open the budget, move the role, or migrate the virtual machine.
    pub(super) stalled: Vec<PodIndex>,
    /// The pods, with their generation, for which an operator has added a replica.
    surged: BTreeSet<(PodIndex, u32)>,
}

impl Run<'_> {
    /// Decides the eviction of a pod whose budget an operator manages. Returns false for any other pod.
    pub(super) fn check_operator(&mut self, pod: PodIndex, node: NodeIndex) -> bool {
        let Some(gate) = self.gate(pod) else {
            return false;
        };
        if self.is_denied_by_budgets(pod) {
            self.await_operator(pod, node, gate);
        } else {
            self.evict(pod);
        }
        true
    }

    /// Returns the pod's only budget, if an operator can open it.
    pub(super) fn gate(&self, pod: PodIndex) -> Option<Gate> {
        Some(Gate {
            operator: self.inventory.operator_of(self.health.labelled_like(pod))?,
            budget: *self.budgets_of(pod).first()?,
        })
    }

    pub(super) fn report_reaction(
        &mut self,
        pod: PodIndex,
        node: NodeIndex,
        operator: Operator,
        budget: Option<BudgetIndex>,
    ) {
        let inventory = self.inventory;
        let reason = FindingReason::BudgetManagedByOperator;
        let profile = operator.profile();
        self.describe(pod, reason, || Description {
            message: messages::managed_by_operator(inventory, budget, profile.reaction),
            fix: advice::comment(&format!("{}.", profile.precondition)),
        });
        self.report(pod, reason, node, false);
        self.replica_mut(pod).is_certain = false;
    }

    /// Denies the pod's eviction until its operator has reacted.
    fn await_operator(&mut self, pod: PodIndex, node: NodeIndex, gate: Gate) {
        self.report_reaction(pod, node, gate.operator, Some(gate.budget));
        self.wait(
            pod,
            Denial::Operator {
                gate,
                is_stalled: false,
            },
        );
        self.schedule(self.now + OPERATOR_SECONDS, pod, EventKind::OperatorReacts);
    }

    /// Evicts the pod if its operator can open the budget now, or migrates its virtual machine.
    pub(super) fn let_operator_react(&mut self, pod: PodIndex) {
        let Stage::Bound(node) = self.replica(pod).stage else {
            return;
        };
        let gate = match self.denied.get(pod) {
            Some(Denial::Operator { gate, .. }) => gate,
            Some(Denial::Migration { .. }) => {
                self.migrate(pod);
                return;
            }
            _ => {
                self.switch_over(pod, node);
                return;
            }
        };

        let requirement = gate.operator.profile().requirement;
        let can_open = match requirement {
            Requirement::None => true,
            Requirement::ExtraReplica if self.add_replica(pod, node) => return,
            Requirement::ExtraReplica => !self.is_denied_by_budgets(pod),
            Requirement::ReadyStandby => self.promote_standby(pod, requirement),
            Requirement::MovableStandby => {
                self.inventory.is_single_instance(pod) || self.promote_standby(pod, requirement)
            }
            Requirement::ReadyElsewhere => self.inventory.budget_pods(gate.budget).all(|other| {
                let replica = self.replica(other);
                let is_from_node =
                    replica.stage == Stage::Bound(node) || replica.was_removed_by(node);
                replica.is_ready || is_from_node
            }),
        };

        if can_open && self.gate(pod).is_none() {
            // The former primary now has the budget of the standbys.
            self.check_budgets(pod);
        } else if can_open {
            self.evict(pod);
        } else {
            self.denied.set(
                pod,
                Denial::Operator {
                    gate,
                    is_stalled: true,
                },
            );
            self.operators.stalled.push(pod);
        }
    }

    /// Starts another replica, which takes the pod's place as in a handover. Returns false if that would not open the
    /// budget, or if an earlier replica did not.
    fn add_replica(&mut self, pod: PodIndex, node: NodeIndex) -> bool {
        let attempt = (pod, self.replica(pod).generation);
        if !self.inventory.becomes_ready(pod)
            || self.is_denied_by_budgets_with(pod, 1)
            || self.operators.surged.contains(&attempt)
        {
            return false;
        }

        let deadline = self.now + EXTRA_REPLICA_SECONDS;
        self.denied.set(pod, Denial::handover_until(deadline));
        self.place_surge_pod(pod);
        match self.denied.get(pod) {
            Some(Denial::Handover {
                surge: Some(other), ..
            }) if other != node => {
                self.operators.surged.insert(attempt);
                self.schedule(deadline, pod, EventKind::HandoverExpires);
                true
            }
            _ => {
                self.cancel_handover(pod);
                false
            }
        }
    }

    /// Lets the stalled operators try again, because a pod is ready or gone, or the client has finished with a node.
    pub(super) fn retry_operators(&mut self) {
        for pod in std::mem::take(&mut self.operators.stalled) {
            self.schedule(self.now + OPERATOR_SECONDS, pod, EventKind::OperatorReacts);
        }
    }

    pub(super) fn report_stalled_operator(&mut self, pod: PodIndex, node: NodeIndex, gate: Gate) {
        let inventory = self.inventory;
        let reason = FindingReason::BudgetHeldByOperator;
        let precondition = gate.operator.profile().precondition;
        self.describe(pod, reason, || Description {
            message: messages::held_by_operator(inventory, gate.budget, gate.operator),
            fix: advice::comment(&format!("{precondition}, also after the earlier drains.")),
        });
        self.report(pod, reason, node, false);
    }
}
