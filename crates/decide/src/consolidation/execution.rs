//! The record of the running command, stored in the ConsolidationPlan's `status.execution`.

use jiff::Timestamp;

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
    pub replacement: Option<Replacement>,
    /// Why the command is withdrawn. Set from [`Step::Withdrawing`] on.
    pub withdrawal: Option<Withdrawal>,
}

// Listed in docs/reference/reasons.md as: Command steps
/// The progress of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Belay adds the taint `belay.dev/consolidating:NoSchedule` to the nodes. It then checks again that each node is a
    /// candidate, that the NodePool disruption budgets allow the removal, and that every pod can be rescheduled.
    Tainting,
    /// No replacement node is needed. Belay waits a few seconds for pods that were being bound to the nodes.
    Validating,
    /// Belay creates the replacement NodeClaim and waits for its node. Until the command ends, the replacement has the
    /// label `belay.dev/replacement` and the annotation `karpenter.sh/do-not-disrupt`.
    Launching,
    /// After a final check, Belay deletes the nodes' NodeClaims, and Karpenter drains the nodes. PodDisruptionBudgets,
    /// holds and handovers apply.
    Deleting,
    /// Belay is undoing the command.
    Withdrawing,
}

impl Step {
    pub const ALL: [Self; 5] = [Self::Tainting, Self::Validating, Self::Launching, Self::Deleting, Self::Withdrawing];

    /// Returns the name used in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Tainting => "Tainting",
            Self::Validating => "Validating",
            Self::Launching => "Launching",
            Self::Deleting => "Deleting",
            Self::Withdrawing => "Withdrawing",
        }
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

/// The replacement node that the command launches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    pub node_pool: String,
    /// The NodeClaim's name, chosen before it is created.
    pub node_claim: String,
}

/// The reason and message for withdrawing a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Withdrawal {
    pub reason: Reason,
    pub message: String,
}

// Listed in docs/reference/reasons.md as: Withdrawn commands
/// The machine-readable reason for withdrawing a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// `consolidation.mode` is no longer `Execute`, or `belay cleanup` was run.
    ModeChanged,
    /// A node's NodePool is no longer in `consolidation.executeNodePools`, or no longer has the disruption budget that
    /// stops Karpenter from consolidating it.
    NotHandedOver,
    /// A node is no longer a candidate for removal, or another client is removing it.
    NoCandidate,
    /// The NodePool disruption budgets do not allow the removal, because they changed or other nodes are being
    /// disrupted.
    NoBudget,
    /// A pod on the nodes cannot be rescheduled. The pod may have arrived after the command started.
    NoPlace,
    /// The replacement node would now come from another NodePool, would not be cheaper, or is not needed.
    ReplacementChanged,
    /// The replacement's NodePool has reached its limits.
    PoolLimits,
    /// The replacement NodeClaim was deleted, was not launched within 1 minute, or was not initialized within 10
    /// minutes. Karpenter makes no disruption decisions until the NodeClaim is launched.
    ReplacementFailed,
    /// A user or another controller removed the taint from a node.
    TaintRemoved,
    /// The API server rejected a write.
    WriteRefused,
    /// A step did not finish within 5 minutes (15 for `Launching`). The API server may have been unavailable, or Belay
    /// lacks permission to read a kind that validation needs. Without permissions for nodes, pods and NodeClaims, a
    /// command makes no progress.
    TimedOut,
}

impl Reason {
    pub const ALL: [Self; 11] = [
        Self::ModeChanged,
        Self::NotHandedOver,
        Self::NoCandidate,
        Self::NoBudget,
        Self::NoPlace,
        Self::ReplacementChanged,
        Self::PoolLimits,
        Self::ReplacementFailed,
        Self::TaintRemoved,
        Self::WriteRefused,
        Self::TimedOut,
    ];

    /// Returns the name used in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ModeChanged => "ModeChanged",
            Self::NotHandedOver => "NotHandedOver",
            Self::NoCandidate => "NoCandidate",
            Self::NoBudget => "NoBudget",
            Self::NoPlace => "NoPlace",
            Self::ReplacementChanged => "ReplacementChanged",
            Self::PoolLimits => "PoolLimits",
            Self::ReplacementFailed => "ReplacementFailed",
            Self::TaintRemoved => "TaintRemoved",
            Self::WriteRefused => "WriteRefused",
            Self::TimedOut => "TimedOut",
        }
    }

    /// Creates a [`Withdrawal`] with this reason and `message`.
    pub fn because(self, message: impl Into<String>) -> Withdrawal {
        Withdrawal { reason: self, message: message.into() }
    }
}

/// How many nodes a message lists by name. An Event note is limited to 1 kB.
const MAX_LISTED_NODES: usize = 3;

impl Execution {
    /// Returns the names of the nodes to remove.
    pub fn nodes(&self) -> Vec<String> {
        self.sources.iter().map(|source| source.node.clone()).collect()
    }

    /// Formats the node names for a message.
    pub(super) fn node_list(&self) -> String {
        let nodes = self.nodes();
        match nodes.split_at_checked(MAX_LISTED_NODES) {
            Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
            _ => nodes.join(", "),
        }
    }

    /// Describes the current step and how to stop the command.
    pub fn message(&self) -> String {
        const STOP: &str = "To cancel this removal, annotate one of these nodes with karpenter.sh/do-not-disrupt=true. \
                            To stop all removals, set consolidation.mode: Advise";
        let nodes = self.node_list();
        match (self.step, &self.replacement) {
            (Step::Tainting, _) => format!("Tainting {nodes}. {STOP}"),
            (Step::Launching, Some(Replacement { node_claim, .. })) => {
                format!("Waiting for NodeClaim {node_claim} to start and replace {nodes}. {STOP}")
            }
            (Step::Validating | Step::Launching, _) => format!("Checking that {nodes} can still be removed. {STOP}"),
            (Step::Deleting, _) => format!(
                "Karpenter is draining {nodes}. This removal can no longer be canceled. To stop further removals, set \
                 consolidation.mode: Advise"
            ),
            (Step::Withdrawing, _) => {
                let withdrawal_message = self.withdrawal.as_ref().map_or("", |withdrawal| &withdrawal.message);
                let mode_changed = self.withdrawal.as_ref().is_some_and(|it| it.reason == Reason::ModeChanged);
                let help = if mode_changed { ". If Belay's taints remain, run belay cleanup" } else { "" };
                format!("Canceling the removal of {nodes}: {withdrawal_message}{help}")
            }
        }
    }

    pub(super) fn with_step(&self, step: Step, now: Timestamp) -> Self {
        Self { step, since: now, ..self.clone() }
    }
}
