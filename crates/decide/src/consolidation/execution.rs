//! The record of the command that is being carried out: `status.execution` of the ConsolidationPlan.

use jiff::Timestamp;

/// A command that is under way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Execution {
    /// How far it is.
    pub step: Step,
    /// When its step began.
    pub since: Timestamp,
    /// The nodes that go.
    pub sources: Vec<Source>,
    /// Their pools.
    pub node_pools: Vec<String>,
    /// The node that comes.
    pub replacement: Option<Replacement>,
    /// Why it is undone, from [`Step::Withdrawing`] on.
    pub withdrawal: Option<Withdrawal>,
}

/// How far a command is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Its nodes get the taint.
    Tainting,
    /// They have it, need no replacement, and are about to be looked at once more.
    Validating,
    /// The replacement was asked for.
    Launching,
    /// Their NodeClaims are deleted, and Karpenter drains them.
    Deleting,
    /// It is undone.
    Withdrawing,
}

impl Step {
    /// All of them.
    pub const ALL: [Self; 5] = [Self::Tainting, Self::Validating, Self::Launching, Self::Deleting, Self::Withdrawing];

    /// As it is written.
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

/// A node that goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// Its name, which some providers give to another node later.
    pub node: String,
    /// Its NodeClaim's name.
    pub node_claim: String,
    /// Its NodeClaim's UID.
    pub uid: String,
}

/// The node that comes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// Its pool.
    pub node_pool: String,
    /// Its NodeClaim's name, chosen before that is created.
    pub node_claim: String,
}

/// Why a command is undone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Withdrawal {
    /// In a word.
    pub reason: Reason,
    /// In a sentence.
    pub message: String,
}

/// Why a command is undone, in a word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The mode is not `Execute` any more.
    ModeChanged,
    /// A node's pool is not named any more, or not handed over.
    NotHandedOver,
    /// A node may not go any more.
    NoCandidate,
    /// The budgets do not let all go.
    NoBudget,
    /// A pod has no place.
    NoPlace,
    /// The replacement would be another one, none, or not worth it.
    ReplacementChanged,
    /// The limits of the replacement's pool are reached.
    PoolLimits,
    /// The replacement is gone, or has not started in time.
    ReplacementFailed,
    /// Somebody took the taint off a node.
    TaintRemoved,
    /// The API server refuses a write.
    WriteRefused,
    /// A step took too long.
    TimedOut,
}

impl Reason {
    /// All of them.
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

    /// As it is written.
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

    /// With its sentence.
    pub fn because(self, message: impl Into<String>) -> Withdrawal {
        Withdrawal { reason: self, message: message.into() }
    }
}

/// So many nodes are named in a sentence: an Event's note has at most 1 kB.
const NAMED: usize = 3;

impl Execution {
    /// The names of its nodes.
    pub fn nodes(&self) -> Vec<String> {
        self.sources.iter().map(|source| source.node.clone()).collect()
    }

    /// Its nodes, for a sentence.
    pub(super) fn named(&self) -> String {
        let nodes = self.nodes();
        match nodes.split_at_checked(NAMED) {
            Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
            _ => nodes.join(", "),
        }
    }

    /// What is being done, and how to stop it.
    pub fn message(&self) -> String {
        const STOP: &str = "To stop this command, annotate one of the nodes that go with karpenter.sh/do-not-disrupt=true; \
                            to stop all, set consolidation.mode: Advise";
        let nodes = self.named();
        match (self.step, &self.replacement) {
            (Step::Tainting, _) => format!("Tainting {nodes}. {STOP}"),
            (Step::Launching, Some(Replacement { node_claim, .. })) => {
                format!("Waiting for the NodeClaim {node_claim}, which is to replace {nodes}. {STOP}")
            }
            (Step::Validating | Step::Launching, _) => format!("Looking once more whether {nodes} can go. {STOP}"),
            (Step::Deleting, _) => format!(
                "Karpenter drains {nodes}, which cannot be taken back. To stop further commands, set \
                 consolidation.mode: Advise"
            ),
            (Step::Withdrawing, _) => {
                let why = self.withdrawal.as_ref().map_or("", |withdrawal| &withdrawal.message);
                let is_of_mode = self.withdrawal.as_ref().is_some_and(|it| it.reason == Reason::ModeChanged);
                let help = if is_of_mode { ". Where its taints stay, run belay cleanup" } else { "" };
                format!("The removal of {nodes} is being withdrawn: {why}{help}")
            }
        }
    }

    pub(super) fn at(&self, step: Step, now: Timestamp) -> Self {
        Self { step, since: now, ..self.clone() }
    }
}
