//! The record of a running command, stored in the ConsolidationPlan's status.

use std::collections::BTreeMap;

use belay_messages::wording::{abbreviated_list, plural};
use jiff::Timestamp;
use serde_json::Value as Json;

use super::PodView;

/// A command in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Execution {
    pub step: Step,
    /// When the current step started.
    pub since: Timestamp,
    /// The nodes to remove.
    pub sources: Vec<Source>,
    /// The NodePools of those nodes.
    pub node_pools: Vec<String>,
    pub replacements: Vec<Replacement>,
    /// The planned destinations of the pods. From [`Step::Evicting`] on, they are in the order of eviction.
    pub moves: Vec<PodMove>,
    /// When Belay started to evict the pods. `None` before that, and if Karpenter evicts them.
    pub evicting_since: Option<Timestamp>,
    /// The savings with the nodes that were launched, as a decimal number. Set by the final validation.
    pub savings_per_hour: Option<String>,
    /// Why the command is withdrawn. Set from [`Step::Withdrawing`] on.
    pub withdrawal: Option<Withdrawal>,
}

/// The progress of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, strum::EnumIter)]
pub enum Step {
    /// Belay adds the taint `belay.dev/consolidating:NoSchedule` to the nodes. It then validates the command.
    ///
    /// Each node must be a candidate, the NodePool disruption budgets must allow the removal, and every pod must fit
    /// elsewhere.
    Tainting,
    /// No replacement node is needed. Belay waits a few seconds for pods that were being bound to the nodes.
    Validating,
    /// Belay creates the replacement NodeClaims, and waits for their nodes and drivers.
    ///
    /// Until the command ends, each replacement has the label `belay.dev/replacement` and the annotation
    /// `karpenter.sh/do-not-disrupt`.
    Launching,
    /// After a final check, Belay evicts the pods and steers their replacement pods to the planned nodes.
    ///
    /// PodDisruptionBudgets, holds and handovers apply. The evictions end after at most 10 minutes.
    Evicting,
    /// Belay deletes the nodes' NodeClaims. Karpenter evicts any remaining pods, and terminates the nodes.
    Deleting,
    /// Belay is undoing the command.
    Withdrawing,
}

impl Step {
    /// Returns the name used in the API.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// A node that the command removes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The node's name. Some providers reuse it for a later node.
    pub node: String,
    pub node_claim: String,
    /// The NodeClaim's UID.
    pub uid: String,
}

/// A replacement node that the command launches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    pub node_pool: String,
    /// The NodeClaim's name, chosen before it is created.
    pub node_claim: String,
    /// What the optimizer requires of the node, until the NodeClaim is created. If this is `None`, the validation
    /// computes the requirements.
    pub requirements: Option<NodeClaimRequirements>,
}

/// What the plan adds to the NodePool's template.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeClaimRequirements {
    /// `spec.requirements`.
    pub requirements: Json,
    /// `spec.resources.requests`.
    pub requests: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
}

/// The planned destination of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodMove {
    /// `NAMESPACE/NAME`.
    pub pod: String,
    /// See [`PodView::workload`].
    pub workload: String,
    /// A node name. Before the final validation, it can be the name of a replacement NodeClaim.
    pub to: String,
}

impl PodMove {
    pub fn namespace_and_name(&self) -> (&str, &str) {
        self.pod.split_once('/').unwrap_or(("", &self.pod))
    }

    pub(super) fn namespace(&self) -> &str {
        self.namespace_and_name().0
    }

    /// Returns whether `pod` belongs to the same workload as the moved pod.
    pub(super) fn is_of(&self, pod: &PodView) -> bool {
        !self.workload.is_empty()
            && self.workload == pod.workload
            && self.namespace() == pod.object.namespace
    }
}

/// The reason and message for withdrawing a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Withdrawal {
    pub reason: Reason,
    pub message: String,
}

/// The machine-readable reason for withdrawing a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, strum::EnumIter)]
pub enum Reason {
    /// `consolidation.mode` is no longer `Execute`, or `belay cleanup` was run.
    ModeChanged,
    /// A node's NodePool is no longer in `consolidation.executeNodePools`, or no longer has the disruption budget that
    /// stops Karpenter from consolidating it.
    NotHandedOver,
    /// A node is no longer a candidate for removal, for example because one of its pods would not return, or another
    /// client is removing it.
    NoCandidate,
    /// The NodePool disruption budgets do not allow the removal, because they changed or other nodes are being
    /// disrupted.
    NoBudget,
    /// A pod on the nodes cannot be rescheduled. Or an evicted pod's replacement has no node after 1 minute, or does
    /// not exist after 10 minutes.
    ///
    /// The pod may have arrived after the command started.
    NoPlace,
    /// A replacement node would now come from another NodePool, or is not needed. Or a launched node has drifted, or
    /// the launched nodes are not cheaper.
    ReplacementChanged,
    /// The replacement's NodePool has reached its limits.
    PoolLimits,
    /// A replacement NodeClaim was deleted, or was not launched within 1 minute. Or its node and the required CSI and
    /// DRA drivers were not ready within 10 minutes.
    ReplacementFailed,
    /// A user or another controller removed the taint from a node.
    TaintRemoved,
    /// The API server rejected a write.
    WriteRefused,
    /// A step did not finish within 5 minutes (15 for `Launching` and `Evicting`). Check the API server and Belay's
    /// permissions.
    ///
    /// Validation fails if Belay cannot read a kind that it needs. Without permissions for nodes, pods and NodeClaims,
    /// a command makes no progress.
    TimedOut,
}

impl Reason {
    /// Returns the name used in the API.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Creates a [`Withdrawal`] with this reason and `message`.
    pub fn because(self, message: impl Into<String>) -> Withdrawal {
        Withdrawal {
            reason: self,
            message: message.into(),
        }
    }
}

impl Execution {
    /// Creates a command without nodes.
    pub fn new(step: Step, since: Timestamp) -> Self {
        Self {
            step,
            since,
            sources: Vec::new(),
            node_pools: Vec::new(),
            replacements: Vec::new(),
            moves: Vec::new(),
            evicting_since: None,
            savings_per_hour: None,
            withdrawal: None,
        }
    }

    /// Returns a key that is unique among the running commands.
    pub fn id(&self) -> &str {
        self.sources.first().map_or("", |source| &source.uid)
    }

    /// Returns the moved pods that are still on the command's nodes, each with the index of its move.
    pub fn remaining<'a>(
        &'a self,
        pods: &'a [PodView],
    ) -> impl Iterator<Item = (usize, &'a PodView)> {
        let on_sources: BTreeMap<(&str, &str), &PodView> = pods
            .iter()
            .filter(|pod| self.sources.iter().any(|source| source.node == pod.node))
            // A StatefulSet's new pod has the same name, and can return to the node if it tolerates the taint.
            .filter(|pod| self.evicting_since.is_none_or(|since| pod.created <= since))
            .map(|pod| ((&*pod.object.namespace, &*pod.object.name), pod))
            .collect();

        self.moves
            .iter()
            .enumerate()
            .filter_map(move |(index, pod_move)| {
                let pod = on_sources.get(&pod_move.namespace_and_name())?;
                Some((index, *pod))
            })
    }

    /// Returns whether the command launches this NodeClaim.
    pub fn launches(&self, node_claim: &str) -> bool {
        self.replacements
            .iter()
            .any(|replacement| replacement.node_claim == node_claim)
    }

    /// Returns the names of the nodes to remove.
    pub fn nodes(&self) -> Vec<String> {
        self.sources
            .iter()
            .map(|source| source.node.clone())
            .collect()
    }

    /// Formats the node names for a message.
    pub(super) fn node_list(&self) -> String {
        abbreviated_list(&self.nodes())
    }

    /// Formats the replacement NodeClaims for a message.
    pub(super) fn replacement_list(&self) -> String {
        let names: Vec<String> = self
            .replacements
            .iter()
            .map(|replacement| replacement.node_claim.clone())
            .collect();
        let kind = plural(names.len(), "NodeClaim", "NodeClaims");
        format!("{kind} {}", abbreviated_list(&names))
    }

    /// Describes the current step, and how to cancel the command while that is possible.
    pub fn message(&self) -> String {
        const STOP: &str = "To cancel this removal, annotate one of these nodes with karpenter.sh/do-not-disrupt=true. \
                            To stop all removals, set consolidation.mode: Advise";
        let nodes = self.node_list();

        match self.step {
            Step::Tainting => format!("Tainting {nodes}. {STOP}"),
            Step::Launching if !self.replacements.is_empty() => {
                let replacements = self.replacement_list();
                format!("Waiting for {replacements} to start and replace {nodes}. {STOP}")
            }
            Step::Validating | Step::Launching => {
                format!("Checking that {nodes} can still be removed. {STOP}")
            }
            Step::Evicting => format!("Evicting the pods of {nodes}. {STOP}"),
            Step::Deleting => format!(
                "Karpenter is draining {nodes}. This removal can no longer be canceled. To stop further removals, set \
                 consolidation.mode: Advise"
            ),
            Step::Withdrawing => {
                let withdrawal = self.withdrawal.as_ref();
                let cause = withdrawal.map_or("", |withdrawal| &withdrawal.message);
                let mode_changed =
                    withdrawal.is_some_and(|withdrawal| withdrawal.reason == Reason::ModeChanged);
                let help = if mode_changed {
                    ". If Belay's taints remain, run belay cleanup"
                } else {
                    ""
                };
                format!("Canceling the removal of {nodes}: {cause}{help}")
            }
        }
    }

    pub(super) fn with_step(&self, step: Step, now: Timestamp) -> Self {
        let mut next = Self {
            step,
            since: now,
            ..self.clone()
        };
        // The requirements are only needed in the first step.
        for replacement in &mut next.replacements {
            replacement.requirements = None;
        }
        next
    }
}
