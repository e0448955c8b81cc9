//! A client for the Go oracle `consolidation`, which runs Karpenter's disruption code.

use std::collections::BTreeMap;
use std::time::Duration;

use belay_test_programs as programs;
use serde::{Deserialize, Serialize};

use crate::snapshots::Snapshot;
use crate::upstream::Upstream;

#[derive(Debug, Serialize)]
struct Question<'a> {
    #[serde(flatten)]
    snapshot: &'a Snapshot,
    tries: usize,
    repeat: usize,
}

/// Karpenter's result for a snapshot.
#[derive(Clone, Debug, Deserialize)]
pub struct Answer {
    /// Karpenter made no decision, because it cannot sync the state of a node.
    pub waits: bool,
    /// The candidates, in Karpenter's order.
    pub candidates: Vec<Candidate>,
    /// The number of nodes that each NodePool allows to be removed.
    pub budgets: BTreeMap<String, usize>,
    /// The decision if NodePools are tried in name order.
    pub command: Option<Command>,
    /// All possible decisions.
    pub commands: Vec<Option<Command>>,
    /// Karpenter's reason for each node that it does not disrupt.
    pub notes: BTreeMap<String, String>,
    #[serde(default)]
    nanoseconds: BTreeMap<String, u64>,
}

/// A node that Karpenter considers for removal.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Candidate {
    pub name: String,
    pub savings_ratio: f64,
    pub disruption_cost: f64,
    pub price: f64,
}

/// A consolidation decision: the nodes to remove, plus at most one replacement node.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Command {
    /// `multi` or `single`.
    pub method: String,
    /// `delete` or `replace`.
    pub decision: String,
    pub nodes: Vec<String>,
    /// The replacement node's NodePool.
    #[serde(default)]
    pub node_pool: String,
    #[serde(default)]
    pub instance_types: Vec<String>,
    #[serde(default)]
    pub zones: Vec<String>,
    #[serde(default)]
    pub capacity_types: Vec<String>,
    pub savings: f64,
    /// Maps each pod to its destination node, or to [`NEW`].
    pub moves: BTreeMap<String, String>,
}

/// The destination of a pod that moves to the replacement node.
pub const NEW: &str = "(new)";

/// A running oracle that can be queried for any number of snapshots.
#[derive(Debug)]
pub struct Karpenter(Upstream);

impl Karpenter {
    pub fn start() -> Self {
        Self(Upstream::start(&programs::CONSOLIDATION))
    }

    /// Decides `tries` times, to collect nondeterministic outcomes.
    pub fn decide(&mut self, snapshot: &Snapshot, tries: usize) -> Answer {
        self.0.ask(&Question {
            snapshot,
            tries,
            repeat: 0,
        })
    }

    /// Measures the median decision time over `repeat` runs.
    pub fn measure(&mut self, snapshot: &Snapshot, repeat: usize) -> Measured {
        let Answer {
            command,
            nanoseconds,
            ..
        } = self.0.ask(&Question {
            snapshot,
            tries: 0,
            repeat,
        });
        let duration = |method| Duration::from_nanos(nanoseconds[method]);
        Measured {
            multi: duration("multi"),
            single: duration("single"),
            command,
        }
    }
}

/// Karpenter's decision times, and its decision.
#[derive(Clone, Debug)]
pub struct Measured {
    /// Multi-node consolidation.
    pub multi: Duration,
    /// Single-node consolidation, which Karpenter runs only if multi-node consolidation finds nothing.
    pub single: Duration,
    pub command: Option<Command>,
}
