//! Karpenter's own decisions: the program `consolidation`.

use std::collections::BTreeMap;
use std::time::Duration;

use belay_test_programs as programs;
use serde::{Deserialize, Serialize};

use crate::snapshots::Snapshot;
use crate::upstream::Upstream;

/// What is asked.
#[derive(Debug, Serialize)]
struct Question<'a> {
    #[serde(flatten)]
    snapshot: &'a Snapshot,
    tries: usize,
    repeat: usize,
}

/// What Karpenter says of a snapshot.
#[derive(Clone, Debug, Deserialize)]
pub struct Answer {
    /// It decides nothing before it knows all nodes, and there is one that it cannot know.
    pub waits: bool,
    /// In the order in which it takes them.
    pub candidates: Vec<Candidate>,
    /// How many nodes of each pool may go.
    pub budgets: BTreeMap<String, usize>,
    /// What it does where it takes pools by name.
    pub command: Option<Command>,
    /// All that it could do.
    pub commands: Vec<Option<Command>>,
    /// Why it leaves nodes alone.
    pub notes: BTreeMap<String, String>,
    #[serde(default)]
    nanoseconds: BTreeMap<String, u64>,
}

/// A node that may go.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Candidate {
    pub name: String,
    pub savings_ratio: f64,
    pub disruption_cost: f64,
    pub price: f64,
}

/// A decision.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Command {
    /// `multi` or `single`.
    pub method: String,
    /// `delete` or `replace`.
    pub decision: String,
    pub nodes: Vec<String>,
    /// That of the replacement.
    #[serde(default)]
    pub node_pool: String,
    #[serde(default)]
    pub instance_types: Vec<String>,
    #[serde(default)]
    pub zones: Vec<String>,
    #[serde(default)]
    pub capacity_types: Vec<String>,
    pub savings: f64,
    /// From pods to nodes, or to [`NEW`].
    pub moves: BTreeMap<String, String>,
}

/// Where a pod moves that goes to the replacement.
pub const NEW: &str = "(new)";

/// Karpenter, for any number of snapshots.
#[derive(Debug)]
pub struct Karpenter(Upstream);

impl Karpenter {
    pub fn start() -> Self {
        Self(Upstream::start(&programs::consolidation().expect("the program can be built")))
    }

    /// Its decision, made so many times: what it leaves to chance differs from one to the next.
    pub fn decide(&mut self, snapshot: &Snapshot, tries: usize) -> Answer {
        self.0.ask(&Question { snapshot, tries, repeat: 0 })
    }

    /// What a decision takes, as the median of so many.
    pub fn measure(&mut self, snapshot: &Snapshot, repeat: usize) -> Measured {
        let Answer { command, nanoseconds, .. } = self.0.ask(&Question { snapshot, tries: 0, repeat });
        let took = |method| Duration::from_nanos(nanoseconds[method]);
        Measured { multi: took("multi"), single: took("single"), command }
    }
}

/// What Karpenter took to decide, and what it decided.
#[derive(Clone, Debug)]
pub struct Measured {
    /// Multi-node consolidation.
    pub multi: Duration,
    /// Single-node consolidation, which it comes to where that finds nothing.
    pub single: Duration,
    pub command: Option<Command>,
}
