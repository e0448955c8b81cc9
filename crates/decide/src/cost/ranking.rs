//! The ranks of a cluster's nodes.

mod make;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use jiff::Timestamp;

pub(super) use self::make::rank_changed;
pub use self::make::{Remembered, rank};
use super::group::{Group, Occupancy, Protection};
use super::nodes::{ByNode, Nodes};

/// What the pods of each node mean for it, by the node's name; absent for a node without pods.
pub type Occupancies = BTreeMap<Arc<str>, Occupancy>;

/// When the last pod that had to stay left a node, by the node's name.
pub type Freed = BTreeMap<Arc<str>, Timestamp>;

/// The names of all nodes. While no node comes or goes, rankings share them, so that one is compared with the next by
/// places and not by names.
#[derive(Default)]
struct Names {
    sorted: Vec<Arc<str>>,
    places: ByNode<u32>,
}

impl Names {
    fn of(nodes: &Nodes) -> Self {
        let sorted: Vec<_> = nodes.keys().cloned().collect();
        let places = sorted.iter().cloned().zip(0..).collect();
        Self { sorted, places }
    }

    /// They are the very names of these nodes.
    fn are_of(&self, nodes: &Nodes) -> bool {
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

/// What was decided about a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It has a rank.
    Ranked(Ranked),
    /// It might have one, but others are to empty sooner.
    Waiting {
        /// Its group.
        group: Group,
        /// How many of its pods would have to run elsewhere.
        pods: u32,
    },
    /// It is not to be emptied.
    Protected(Protection),
}

/// A node's place in the order in which nodes ought to empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ranked {
    /// Its group.
    pub group: Group,
    /// How many of its pods would have to run elsewhere.
    pub pods: u32,
    /// Its rank, below 0 and above -2048: the lowest empties first.
    pub rank: i32,
}

/// What was decided about every node.
#[derive(Clone, Default)]
pub struct Ranking {
    names: Arc<Names>,
    /// In the order of the names.
    verdicts: Vec<Verdict>,
    /// The places of the ranked nodes' names, first to empty first.
    order: Vec<u32>,
    /// Their ranks once more: every pod's value asks for its node's, and these few stay in the processor's cache.
    ranks: ByNode<i32>,
    /// The places of the nodes whose verdict may change though they and their pods do not: by time, or by the ranks of
    /// others. In ascending order.
    unsteady: Vec<u32>,
    /// How many nodes got another rank only because a gap between ranks was used up.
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
    /// What was decided, without what only makes questions and the next ranking quick.
    fn decided(&self) -> (&Names, &[Verdict], &[u32], usize) {
        (&self.names, &self.verdicts, &self.order, self.renumbered)
    }

    /// The rank of a node, if it has one.
    pub fn rank_of(&self, node: &str) -> Option<i32> {
        self.ranks.get(node).copied()
    }

    /// What was decided about a node; absent for one that was not there.
    pub fn verdict(&self, node: &str) -> Option<&Verdict> {
        self.verdicts.get(*self.names.places.get(node)? as usize)
    }

    /// What was decided about all nodes, by name.
    pub fn verdicts(&self) -> impl Iterator<Item = (&str, &Verdict)> {
        self.names.sorted.iter().map(|name| &**name).zip(&self.verdicts)
    }

    fn name(&self, place: u32) -> Option<&str> {
        self.names.sorted.get(place as usize).map(|name| &**name)
    }

    /// The names of the ranked nodes, first to empty first.
    pub fn order(&self) -> impl Iterator<Item = &str> {
        self.order.iter().filter_map(|place| self.name(*place))
    }

    /// The nodes that empty just before and just after a ranked node.
    pub fn neighbours(&self, node: &str) -> (Option<&str>, Option<&str>) {
        let place = self.names.places.get(node);
        let Some(at) = self.order.iter().position(|other| Some(other) == place) else {
            return (None, None);
        };
        let name = |at: usize| self.name(*self.order.get(at)?);
        (at.checked_sub(1).and_then(name), name(at + 1))
    }

    /// The nodes whose pods may be worth another value than they were before: their rank came, went or changed, or Belay
    /// stands down there or is back. Nodes that are gone are not among them. In ascending order.
    pub fn changed_since<'a>(&'a self, before: &Self) -> Vec<&'a str> {
        let matters = |verdict: &Verdict| match verdict {
            Verdict::Ranked(ranked) => (Some(ranked.rank), false),
            Verdict::Protected(protection) => (None, *protection == Protection::StoodDown),
            Verdict::Waiting { .. } => (None, false),
        };
        let same_nodes = Arc::ptr_eq(&self.names, &before.names);
        let changed = self.verdicts.iter().zip(0..).filter(|&(verdict, place)| {
            let by_name = || before.verdict(self.name(place)?);
            let was = if same_nodes { before.verdicts.get(place as usize) } else { by_name() };
            matters(verdict) != was.map(matters).unwrap_or_default()
        });
        changed.filter_map(|(_, place)| self.name(place)).collect()
    }

    /// The ranked nodes empty in the same order as before: nothing to tell people about.
    pub fn same_order(&self, before: &Self) -> bool {
        self.order().eq(before.order())
    }
}
