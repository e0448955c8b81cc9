//! The ranks of a cluster's nodes.

mod build;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use jiff::Timestamp;

pub(super) use self::build::rank_changed;
pub use self::build::{RankingHistory, rank};
use super::group::{Group, Occupancy, Protection};
use super::nodes::{ByNode, Nodes};

/// The occupancy of each node that has pods, by node name.
pub type Occupancies = BTreeMap<Arc<str>, Occupancy>;

/// When the last blocking pod left each node, by node name.
pub type FreedTimes = BTreeMap<Arc<str>, Timestamp>;

/// The names of all nodes. Rankings share this until a node is added or removed, so that they can be compared by index
/// instead of by name.
#[derive(Default)]
struct Names {
    sorted: Vec<Arc<str>>,
    indexes: ByNode<u32>,
}

impl Names {
    fn from_nodes(nodes: &Nodes) -> Self {
        let sorted: Vec<_> = nodes.keys().cloned().collect();
        let indexes = sorted.iter().cloned().zip(0..).collect();
        Self { sorted, indexes }
    }

    /// Returns whether these are exactly the names of `nodes`, compared by pointer.
    fn matches(&self, nodes: &Nodes) -> bool {
        let mut pairs = self.sorted.iter().zip(nodes.keys());
        self.sorted.len() == nodes.len() && pairs.all(|(one, other)| Arc::ptr_eq(one, other))
    }
}

impl PartialEq for Names {
    fn eq(&self, other: &Self) -> bool {
        self.sorted == other.sorted
    }
}

impl Eq for Names {}

impl fmt::Debug for Names {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.sorted.fmt(f)
    }
}

/// The ranking decision for a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Ranked(RankedNode),
    /// The node is eligible, but other nodes should be emptied first.
    Waiting {
        group: Group,
        /// The number of pods that would have to be rescheduled.
        pods: u32,
    },
    /// The node should not be emptied.
    Protected(Protection),
}

impl Verdict {
    /// Returns what the values on the node depend on: its rank, and whether Belay is paused.
    fn rank_and_pause(&self) -> (Option<i32>, bool) {
        match self {
            Self::Ranked(ranked) => (Some(ranked.rank), false),
            Self::Protected(protection) => (None, *protection == Protection::StoodDown),
            Self::Waiting { .. } => (None, false),
        }
    }
}

/// A node's position in the order in which nodes should be emptied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RankedNode {
    pub group: Group,
    /// The number of pods that would have to be rescheduled.
    pub pods: u32,
    /// Between -2048 and 0, both excluded. The node with the lowest rank is emptied first.
    pub rank: i32,
}

/// The ranking decisions for all nodes.
#[derive(Clone, Default)]
pub struct Ranking {
    names: Arc<Names>,
    /// In name order.
    verdicts: Vec<Verdict>,
    /// The name indexes of the ranked nodes, in rank order.
    order: Vec<u32>,
    /// A copy of the ranks. Every pod's value needs its node's rank, and this small map stays in the CPU cache.
    ranks: ByNode<i32>,
    /// The ascending indexes of nodes whose verdict can change with time or with other nodes' ranks, even if the nodes
    /// and their pods do not change.
    volatile: Vec<u32>,
    /// The number of nodes whose rank changed only because a gap between ranks was exhausted.
    pub renumbered: usize,
}

impl PartialEq for Ranking {
    fn eq(&self, other: &Self) -> bool {
        self.decided() == other.decided()
    }
}

impl Eq for Ranking {}

impl fmt::Debug for Ranking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Ranking").field(&self.decided()).finish()
    }
}

impl Ranking {
    /// Returns the decisions, without the fields that only speed up queries and the next ranking.
    fn decided(&self) -> (&Names, &[Verdict], &[u32], usize) {
        (&self.names, &self.verdicts, &self.order, self.renumbered)
    }

    /// Returns the node's rank, if it has one.
    pub fn rank_of(&self, node: &str) -> Option<i32> {
        self.ranks.get(node).copied()
    }

    /// Returns the node's verdict, or `None` if the node did not exist.
    pub fn verdict(&self, node: &str) -> Option<&Verdict> {
        let index = *self.names.indexes.get(node)?;
        self.verdicts.get(index as usize)
    }

    /// Returns all verdicts in name order.
    pub fn verdicts(&self) -> impl Iterator<Item = (&str, &Verdict)> {
        self.names
            .sorted
            .iter()
            .map(|name| &**name)
            .zip(&self.verdicts)
    }

    fn name(&self, index: u32) -> Option<&str> {
        self.names.sorted.get(index as usize).map(|name| &**name)
    }

    /// Returns the names of the ranked nodes, in the order in which they should be emptied.
    pub fn order(&self) -> impl Iterator<Item = &str> {
        self.order.iter().filter_map(|index| self.name(*index))
    }

    /// Returns the nodes ranked immediately before and after `node`.
    pub fn neighbors(&self, node: &str) -> (Option<&str>, Option<&str>) {
        let name_index = self.names.indexes.get(node);
        let position = self
            .order
            .iter()
            .position(|other| Some(other) == name_index);
        let Some(position) = position else {
            return (None, None);
        };

        let name_at = |position: usize| self.name(*self.order.get(position)?);
        let before = position.checked_sub(1).and_then(name_at);
        let after = name_at(position + 1);
        (before, after)
    }

    /// Returns the nodes whose pods may need a new value, in ascending order: their rank was added, removed or
    /// changed, or a pause started or ended. Deleted nodes are omitted.
    pub fn changed_since<'a>(&'a self, previous: &Self) -> Vec<&'a str> {
        let same_nodes = Arc::ptr_eq(&self.names, &previous.names);

        let mut changed = Vec::new();
        for (index, (name, verdict)) in self.names.sorted.iter().zip(&self.verdicts).enumerate() {
            let previous_verdict = if same_nodes {
                previous.verdicts.get(index)
            } else {
                previous.verdict(name)
            };
            let before = previous_verdict
                .map(Verdict::rank_and_pause)
                .unwrap_or_default();
            if verdict.rank_and_pause() != before {
                changed.push(&**name);
            }
        }
        changed
    }

    /// Returns whether the ranked nodes are in the same order as before, in which case there is nothing to report.
    pub fn same_order(&self, previous: &Self) -> bool {
        self.order().eq(previous.order())
    }
}
