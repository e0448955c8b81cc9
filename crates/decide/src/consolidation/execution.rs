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

/// The progress of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The nodes are being tainted.
    Tainting,
    /// The nodes are tainted, need no replacement, and await the final validation.
    Validating,
    /// The replacement NodeClaim has been requested.
    Launching,
    /// The nodes' NodeClaims are deleted, and Karpenter drains the nodes.
    Deleting,
    /// The command is being undone.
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

/// The machine-readable reason for withdrawing a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The mode is no longer `Execute`.
    ModeChanged,
    /// A node's NodePool is no longer listed, or is not in Execute mode.
    NotHandedOver,
    /// A node is no longer a candidate for removal.
    NoCandidate,
    /// The disruption budgets do not allow all of the nodes to be removed.
    NoBudget,
    /// A pod cannot be rescheduled.
    NoPlace,
    /// The replacement would now be different, unnecessary, or not worth its cost.
    ReplacementChanged,
    /// The replacement's NodePool has reached its limits.
    PoolLimits,
    /// The replacement no longer exists, or did not start in time.
    ReplacementFailed,
    /// A user or another controller removed the taint from a node.
    TaintRemoved,
    /// The API server rejected a write.
    WriteRefused,
    /// A step took too long.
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
const NAMED: usize = 3;

impl Execution {
    /// Returns the names of the nodes to remove.
    pub fn nodes(&self) -> Vec<String> {
        self.sources.iter().map(|source| source.node.clone()).collect()
    }

    /// Formats the node names for a message.
    pub(super) fn named(&self) -> String {
        let nodes = self.nodes();
        match nodes.split_at_checked(NAMED) {
            Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
            _ => nodes.join(", "),
        }
    }

    /// Describes the current step and how to stop the command.
    pub fn message(&self) -> String {
        const STOP: &str = "To cancel this removal, annotate one of these nodes with karpenter.sh/do-not-disrupt=true. \
                            To stop all removals, set consolidation.mode: Advise";
        let nodes = self.named();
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
                let why = self.withdrawal.as_ref().map_or("", |withdrawal| &withdrawal.message);
                let is_of_mode = self.withdrawal.as_ref().is_some_and(|it| it.reason == Reason::ModeChanged);
                let help = if is_of_mode { ". If Belay's taints remain, run belay cleanup" } else { "" };
                format!("Canceling the removal of {nodes}: {why}{help}")
            }
        }
    }

    pub(super) fn at(&self, step: Step, now: Timestamp) -> Self {
        Self { step, since: now, ..self.clone() }
    }
}
