//! How a ranking is made: of all nodes, or of the last ranking and the nodes that changed since.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::iter::Peekable;
use std::sync::Arc;

use jiff::Timestamp;

use super::{Freed, Names, Occupancies, Ranked, Ranking, Verdict};
use crate::cost::group::{Occupancy, group};
use crate::cost::nodes::{ByNode, Nodes};
use crate::cost::number::number;
use crate::cost::order::{self, Candidate};
use crate::cost::view::{MOST_NODES, NodeFacts, Options};

/// What a process that watches a cluster remembers of it, beyond what the cluster shows. All of it may be forgotten.
#[derive(Clone, Copy, Debug, Default)]
pub struct Remembered<'a> {
    /// What it decided last. A node that got a rank keeps it while the values that name it have yet to be written: else
    /// the first nodes that carry theirs would be the only ones that are ranked, and the others change places.
    pub last: Option<&'a Ranking>,
    /// Which nodes lost their last pod that had to stay, and when.
    pub freed: Option<&'a Freed>,
}

/// What the pods on each node mean for it, asked for in the order of their names.
struct AtPods<'a, I: Iterator<Item = (&'a Arc<str>, &'a Occupancy)>>(Peekable<I>);

impl<'a, I: Iterator<Item = (&'a Arc<str>, &'a Occupancy)>> AtPods<'a, I> {
    /// That of the node of this name. Most names are the very same, and need not be compared.
    fn of(&mut self, name: &Arc<str>) -> Option<&'a Occupancy> {
        while let Some((other, found)) = self.0.next_if(|(other, _)| Arc::ptr_eq(other, name) || *other <= name) {
            if Arc::ptr_eq(other, name) || other == name {
                return Some(found);
            }
        }
        None
    }
}

/// Ranks the nodes of a cluster. The ranks that they have are read from the values on their pods, and only where none
/// is there from what is remembered: see [`crate::cost`] on that.
pub fn rank(
    nodes: &Nodes,
    occupancies: &Occupancies,
    remembered: Remembered<'_>,
    options: &Options,
    now: Timestamp,
) -> Ranking {
    let names = remembered.last.map(|last| &last.names).filter(|names| names.are_of(nodes));
    let names = names.map_or_else(|| Arc::new(Names::of(nodes)), Arc::clone);
    let mut draft = Draft::new(names, remembered, options, now);
    let mut at_pods = AtPods(occupancies.iter().peekable());
    for (name, facts) in nodes.iter() {
        draft.judge(name, facts, at_pods.of(name));
    }
    draft.finish()
}

/// The same as [`rank`], where only the `changed` nodes or their pods differ from what the last ranking was made of, and
/// the clock was not set back. Of thousands of nodes most are not looked at again.
pub(in crate::cost) fn rank_changed(
    changed: &HashSet<Arc<str>>,
    nodes: &Nodes,
    occupancies: &Occupancies,
    remembered: Remembered<'_>,
    options: &Options,
    now: Timestamp,
) -> Ranking {
    let by_changes = || {
        let last = remembered.last.filter(|last| last.verdicts.len() == nodes.len())?;
        // To find a node by its name costs as much as to walk past some.
        if (changed.len() + last.unsteady.len()) * WALKED_FOR_ONE_FOUND > nodes.len() {
            return None;
        }
        // Absent where a node has come; one that has gone is missed below.
        let changed = changed.iter().map(|name| last.names.places.get(name).copied());
        let mut again: Vec<u32> = changed.chain(last.unsteady.iter().copied().map(Some)).collect::<Option<_>>()?;
        again.sort_unstable();
        again.dedup();
        let mut draft = Draft::new(Arc::clone(&last.names), remembered, options, now);
        for place in again {
            draft.keep(last.verdicts.get(draft.verdicts.len()..place as usize)?);
            let name = last.names.sorted.get(place as usize)?;
            draft.judge(name, nodes.get(name)?, occupancies.get(name));
        }
        draft.keep(last.verdicts.get(draft.verdicts.len()..)?);
        Some(draft.finish())
    };
    by_changes().unwrap_or_else(|| rank(nodes, occupancies, remembered, options, now))
}

/// The clusters of tests are small, and are to take the way of large ones.
const WALKED_FOR_ONE_FOUND: usize = if cfg!(test) { 0 } else { 8 };

/// A ranking that is being made, node by node in the order of their names.
struct Draft<'a> {
    names: Arc<Names>,
    remembered: Remembered<'a>,
    options: &'a Options,
    now: Timestamp,
    verdicts: Vec<Verdict>,
    unsteady: Vec<u32>,
    eligible: Vec<Candidate>,
    /// Which of those have a rank, and how many values name it.
    votes: Vec<(usize, u32)>,
}

impl<'a> Draft<'a> {
    fn new(names: Arc<Names>, remembered: Remembered<'a>, options: &'a Options, now: Timestamp) -> Self {
        let (verdicts, eligible) = (Vec::with_capacity(names.sorted.len()), Vec::with_capacity(names.sorted.len()));
        Self { names, remembered, options, now, verdicts, unsteady: Vec::new(), eligible, votes: Vec::new() }
    }

    /// Decides about the next node.
    fn judge(&mut self, name: &str, facts: &NodeFacts, occupancy: Option<&Occupancy>) {
        let nothing = Occupancy::default();
        let (place, occupancy) = (self.verdicts.len() as u32, occupancy.unwrap_or(&nothing));
        // A node without pods needs no rank that no value says.
        let kept = || Some((self.remembered.last?.rank_of(name).filter(|_| occupancy.pods > 0)?, 0));
        let current = occupancy.current_rank().or_else(kept);
        let freed = self.remembered.freed.and_then(|freed| freed.get(name)).copied();
        let young = self.now.duration_since(facts.created) < self.options.settle;
        if current.is_some() || young || freed.is_some() || occupancy.is_blocked() {
            self.unsteady.push(place);
        }
        match group(facts, occupancy, current.is_some(), freed, self.options, self.now) {
            Err(protection) => self.verdicts.push(Verdict::Protected(protection)),
            Ok(group) => {
                let (pods, (rank, votes)) = (occupancy.pods, current.unzip());
                self.verdicts.push(Verdict::Waiting { group, pods });
                self.votes.extend(votes.map(|votes| (self.eligible.len(), votes)));
                self.eligible.push(Candidate { name: place, group, pods, young, rank });
            }
        }
    }

    /// Takes over what was decided about the next nodes, which are steady.
    fn keep(&mut self, verdicts: &[Verdict]) {
        for (name, verdict) in (self.verdicts.len() as u32..).zip(verdicts) {
            if let Verdict::Waiting { group, pods } = *verdict {
                self.eligible.push(Candidate { name, group, pods, young: false, rank: None });
            }
        }
        self.verdicts.extend_from_slice(verdicts);
    }

    fn finish(self) -> Ranking {
        let Self { names, options, mut verdicts, mut unsteady, eligible, votes, .. } = self;
        let arranged = arrange(eligible, votes, options);
        let row: Vec<_> = arranged.iter().map(|node| node.rank).collect();
        let (numbers, renumbered) = number(&row);
        let mut ranks = ByNode::default();
        for (node, rank) in arranged.iter().zip(numbers) {
            ranks.extend(names.sorted.get(node.name as usize).map(|name| (Arc::clone(name), rank)));
            if let Some(verdict) = verdicts.get_mut(node.name as usize) {
                *verdict = Verdict::Ranked(Ranked { group: node.group, pods: node.pods, rank });
            }
        }
        let order: Vec<u32> = arranged.iter().map(|node| node.name).collect();
        unsteady.extend(&order);
        unsteady.sort_unstable();
        unsteady.dedup();
        Ranking { names, verdicts, order, ranks, unsteady, renumbered }
    }
}

fn arrange(mut eligible: Vec<Candidate>, mut votes: Vec<(usize, u32)>, options: &Options) -> Vec<Candidate> {
    // Two nodes of one rank: it stays with the one that more values name.
    votes.sort_unstable_by_key(|&(at, votes)| (eligible[at].rank, Reverse(votes), at));
    let mut taken = None;
    for &(at, _) in &votes {
        let node = &mut eligible[at];
        if node.rank == taken {
            node.rank = None;
        } else {
            taken = node.rank;
        }
    }
    // Where nothing is ranked yet there is no order for a node to join, so what is there now counts.
    if votes.is_empty() {
        for node in &mut eligible {
            node.young = false;
        }
    }
    order::arrange(&order::choose(eligible, options.max_nodes.min(MOST_NODES)))
}
