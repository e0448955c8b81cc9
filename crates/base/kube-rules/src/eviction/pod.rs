//! The state of a pod that decides its eviction.

use std::collections::BTreeMap;

use jiff::Timestamp;

use super::controller::Controller;
use super::rules::{BudgetCheck, ClientRules, Marker};
use crate::PodPhase;
use crate::annotations::{EXPENDABLE_BELOW, SAFE_TO_EVICT, SafeToEvict};
use crate::do_not_disrupt::{DO_NOT_DISRUPT, DoNotDisrupt};
use crate::drainability::DAEMON_SET_POD;
use crate::labels::CLUSTER_API_DRAIN;
use crate::pod_disruption_budget::{Blocked, BudgetStatus, blocks};

/// The fields of a Pod that a [`PodState`] is computed from.
#[derive(Clone, Copy, Debug)]
pub struct PodFields<'a> {
    pub controller: Controller,
    pub labels: &'a BTreeMap<String, String>,
    pub annotations: &'a BTreeMap<String, String>,
    pub phase: PodPhase,
    /// The status of the `Ready` condition.
    pub ready: Option<&'a str>,
    /// `metadata.deletionTimestamp` is set.
    pub is_terminating: bool,
    /// See [`crate::taints::tolerates_disrupted`].
    pub tolerates_disruption: bool,
    pub priority: i32,
    /// `status.startTime`.
    pub started: Option<Timestamp>,
}

/// Everything about a pod that decides whether it is evicted and recreated, except its PodDisruptionBudgets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PodState {
    pub controller: Controller,
    pub phase: PodPhase,
    pub readiness: Readiness,
    pub is_terminating: bool,
    pub tolerates_disruption: bool,
    /// Never [`DoNotDisrupt::Expired`], because the state does not depend on the time.
    pub do_not_disrupt: Option<DoNotDisrupt>,
    /// `None` if Cluster Autoscaler ignores the pod, and thus its annotation.
    pub safe_to_evict: Option<SafeToEvict>,
    pub drain_label: Option<DrainLabel>,
}

/// The status of a pod's `Ready` condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    Ready,
    NotReady,
    /// The status is `Unknown`, or the pod has no such condition.
    Unknown,
}

/// A value of Cluster API's drain label (`core/reconcilers/machine/drain/filters.go`, `drainLabelFilter`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainLabel {
    Skip,
    WaitCompleted,
}

/// A marker that stops the clients that respect it from removing the pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protection {
    pub marker: Marker,
    /// When the protection expires. `None` if it lasts until the marker is removed or the pod finishes.
    pub until: Option<Timestamp>,
}

/// What a client does with a pod when it removes the pod's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// The client requests an eviction, which PodDisruptionBudgets can deny.
    Evicted,
    /// The client neither evicts the pod nor removes its node.
    Protected(Protection),
    /// The client does not evict the pod because of this marker, and removes the node anyway.
    RemovedWithNode(Marker),
    /// The pod has finished, is terminating, or is of a kind that the client skips.
    Skipped,
}

impl PodState {
    pub fn new(pod: PodFields<'_>) -> Self {
        let annotation = |key| pod.annotations.get(key).map(String::as_str);

        let readiness = match pod.ready {
            Some("True") => Readiness::Ready,
            Some("False") => Readiness::NotReady,
            _ => Readiness::Unknown,
        };

        let is_ignored_by_autoscaler = pod.controller.is_skipped_by_drains()
            || annotation(DAEMON_SET_POD) == Some("true")
            || pod.priority < EXPENDABLE_BELOW;
        let safe_to_evict = if is_ignored_by_autoscaler {
            None
        } else {
            annotation(SAFE_TO_EVICT).and_then(SafeToEvict::parse)
        };

        Self {
            controller: pod.controller,
            phase: pod.phase,
            readiness,
            is_terminating: pod.is_terminating,
            tolerates_disruption: pod.tolerates_disruption,
            do_not_disrupt: annotation(DO_NOT_DISRUPT)
                .map(|value| DoNotDisrupt::new(value, pod.started)),
            safe_to_evict,
            drain_label: pod
                .labels
                .get(CLUSTER_API_DRAIN)
                .and_then(|value| DrainLabel::parse(value)),
        }
    }

    /// Returns the state of a new pod without markers.
    pub fn pending(controller: Controller) -> Self {
        Self {
            controller,
            phase: PodPhase::Pending,
            readiness: Readiness::Unknown,
            is_terminating: false,
            tolerates_disruption: false,
            do_not_disrupt: None,
            safe_to_evict: None,
            drain_label: None,
        }
    }

    /// Returns the state of a ready pod without markers.
    pub fn running(controller: Controller) -> Self {
        Self {
            phase: PodPhase::Running,
            readiness: Readiness::Ready,
            ..Self::pending(controller)
        }
    }

    /// Returns whether the pod has neither finished nor started to terminate.
    pub fn is_active(&self) -> bool {
        !self.is_terminating && !self.phase.is_finished()
    }

    /// Returns whether the pod needs capacity on another node if its node is removed (Karpenter,
    /// `pkg/utils/pod/scheduling.go`, `IsReschedulable`). A terminating pod counts only if it belongs to a StatefulSet,
    /// which cannot replace it until it is gone.
    pub fn needs_another_node(&self) -> bool {
        let awaits_replacement = self.is_terminating && self.controller == Controller::StatefulSet;
        (self.is_active() || awaits_replacement) && !self.controller.belongs_to_node()
    }

    /// Returns what a client with these rules does with the pod at `now`.
    pub fn treatment(&self, rules: ClientRules, now: Timestamp) -> Treatment {
        for marker in rules.markers {
            if let Some(treatment) = self.effect_of(*marker, now) {
                return treatment;
            }
        }

        if self.is_evicted_by(rules) {
            Treatment::Evicted
        } else {
            Treatment::Skipped
        }
    }

    /// Returns how this marker protects the pod at `now`, if it does.
    pub fn protection(&self, marker: Marker, now: Timestamp) -> Option<Protection> {
        match self.effect_of(marker, now)? {
            Treatment::Protected(protection) => Some(protection),
            _ => None,
        }
    }

    /// Returns whether a client with these rules evicts the pod once no marker protects it.
    pub fn is_evicted_by(&self, rules: ClientRules) -> bool {
        let is_skipped = match self.controller {
            Controller::DaemonSet => !rules.evicts_daemon_set_pods,
            controller => controller.is_skipped_by_drains(),
        };
        if !self.is_active() || is_skipped {
            return false;
        }

        !rules
            .markers
            .iter()
            .any(|marker| self.is_exempted_by(*marker))
    }

    /// Returns why the PodDisruptionBudgets that select the pod deny its eviction, or `None` if they allow it.
    pub fn budget_denial(
        &self,
        check: BudgetCheck,
        budgets: impl IntoIterator<Item = BudgetStatus>,
    ) -> Option<Blocked> {
        if !self.is_active() {
            return None;
        }
        if check == BudgetCheck::EvictionApi && self.phase == PodPhase::Pending {
            return None;
        }

        blocks(budgets, |budget| self.is_exempt_from_budget(check, budget))
    }

    /// Returns whether the check ignores this budget because the pod is not ready.
    fn is_exempt_from_budget(&self, check: BudgetCheck, budget: BudgetStatus) -> bool {
        match check {
            BudgetCheck::EvictionApi => {
                self.readiness != Readiness::Ready
                    && (budget.always_allows_unready || budget.has_desired_healthy)
            }
            BudgetCheck::Karpenter => {
                self.readiness == Readiness::NotReady && budget.always_allows_unready
            }
        }
    }

    /// Returns whether this marker makes a client leave the pod on its node, without blocking the node's removal.
    fn is_exempted_by(&self, marker: Marker) -> bool {
        match marker {
            Marker::DisruptionToleration => {
                self.tolerates_disruption && self.controller != Controller::Kubelet
            }
            Marker::DrainLabel => self.effective_drain_label() == Some(DrainLabel::Skip),
            Marker::DoNotDisrupt | Marker::SafeToEvict => false,
        }
    }

    fn effective_drain_label(&self) -> Option<DrainLabel> {
        if self.controller.is_skipped_by_drains() {
            return None;
        }
        self.drain_label
    }

    /// Returns what a client that respects this marker does with the pod, or `None` if the marker has no effect.
    fn effect_of(&self, marker: Marker, now: Timestamp) -> Option<Treatment> {
        if !self.is_active() {
            return None;
        }
        if self.is_exempted_by(marker) {
            return Some(Treatment::RemovedWithNode(marker));
        }

        let protected_until = |until| Some(Treatment::Protected(Protection { marker, until }));
        match marker {
            Marker::DoNotDisrupt => {
                let annotation = self.do_not_disrupt?.at(now);
                if annotation.is_active() {
                    protected_until(annotation.until())
                } else {
                    None
                }
            }
            Marker::SafeToEvict => match self.safe_to_evict? {
                SafeToEvict::False | SafeToEvict::OnCompletion => protected_until(None),
                SafeToEvict::True => None,
            },
            Marker::DrainLabel => match self.effective_drain_label()? {
                DrainLabel::WaitCompleted => protected_until(None),
                DrainLabel::Skip => None,
            },
            Marker::DisruptionToleration => None,
        }
    }
}

impl DrainLabel {
    /// Parses the label's value, which is case-insensitive.
    pub fn parse(value: &str) -> Option<Self> {
        match value.to_ascii_lowercase().as_str() {
            "skip" => Some(Self::Skip),
            "wait-completed" | "waitcompleted" => Some(Self::WaitCompleted),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
