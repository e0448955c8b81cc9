//! Selects and orders the ranked nodes, and avoids unnecessary changes to either.
//!
//! At most [`Options::max_nodes`](super::Options) nodes are ranked, and each takes one *slot*. Nodes are ordered by
//! group, step of the plan, pod count and name. A scale-down changes the pod counts that the order depends on, so two
//! kinds of hysteresis keep the order stable:
//!
//! - **A ranked node stays ranked** while it has pods and is eligible, unless it is clearly fuller than an unranked
//!   node that needs its slot. A free slot is filled immediately only by a node that is clearly emptier than the
//!   fullest ranked node, or whose group is not `Normal`. Other nodes wait until a fifth of the slots are free, so that
//!   a change to one node does not cause writes on two. If there are enough slots for all nodes, none waits.
//! - **A ranked node keeps its position** unless it is clearly fuller than a later one. As few nodes as possible move,
//!   preferring those with fewer pods.
//!
//! *Clearly* means that the pod counts differ by more than the sum of both tolerances ([`tolerance`]). A node in a more
//! urgent group or step is always treated as clearly emptier.
//!
//! A new node is still filling up, so its pod count is not meaningful yet. It starts at the end of its group, and
//! moves to its position once it has settled. That rewrites at most the pods of a node with few pods.
//!
//! A node's count has a tolerance of one pod, plus one for every eight pods.

use super::group::Group;

/// More than `1 / RESERVE` of the slots must be free before an arbitrary waiting node can take one.
const RESERVE: usize = 5;

/// A node that is eligible for a rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Candidate {
    /// The index of the node's name among all sorted names, which avoids thousands of string comparisons.
    pub(super) name: u32,
    pub(super) group: Group,
    /// The step of the plan that removes the node. 0 unless the group is [`Group::Planned`].
    pub(super) step: u32,
    /// The number of pods that would have to be rescheduled.
    pub(super) pods: u32,
    /// Whether the node was created recently.
    pub(super) young: bool,
    /// The node's current rank.
    pub(super) rank: Option<i32>,
}

/// Returns how far a pod count can deviate without affecting the order: one pod plus an eighth.
fn tolerance(pods: u32) -> u32 {
    1 + pods / 8
}

/// The group and the step, which take precedence over pod counts.
type Urgency = (Group, u32);

/// The exact sort key, without tolerance: the urgency, whether the node is new, its pod count and its name.
type Key = (Urgency, bool, u32, u32);

impl Candidate {
    fn urgency(&self) -> Urgency {
        (self.group, self.step)
    }

    fn key(&self) -> Key {
        let pods = if self.young { 0 } else { self.pods };
        (self.urgency(), self.young, pods, self.name)
    }

    /// Returns the urgency and the pod count minus its tolerance. Both bounds are monotonic in the pod count.
    fn lower_bound(&self) -> (Urgency, u32) {
        let pods = if self.young {
            0
        } else {
            self.pods.saturating_sub(tolerance(self.pods))
        };
        (self.urgency(), pods)
    }

    fn upper_bound(&self) -> (Urgency, u32) {
        let pods = if self.young {
            u32::MAX
        } else {
            self.pods.saturating_add(tolerance(self.pods))
        };
        (self.urgency(), pods)
    }

    /// Returns whether this node should be emptied before `other`, even allowing for the tolerances.
    fn is_clearly_before(&self, other: &Self) -> bool {
        self.upper_bound() < other.lower_bound()
    }
}

/// Selects at most `slots` nodes. Nodes that already have a rank are returned first, in rank order.
pub(super) fn choose(candidates: Vec<Candidate>, slots: usize) -> Vec<Candidate> {
    let mut unranked = candidates;
    let (mut empty, mut chosen): (Vec<_>, Vec<_>) = unranked
        .extract_if(.., |node| node.pods == 0 || node.rank.is_some())
        .partition(|node| node.pods == 0);
    let all_fit = chosen.len() + unranked.len() <= slots;

    chosen.sort_unstable_by_key(Candidate::key);
    chosen.truncate(slots);

    // At most `slots` of the unranked nodes can get a slot.
    if slots < unranked.len() {
        unranked.select_nth_unstable_by_key(slots, Candidate::key);
        unranked.truncate(slots);
    }
    unranked.sort_unstable_by_key(Candidate::key);

    let any_node_may_join = all_fit || slots - chosen.len() > slots / RESERVE;
    for node in unranked {
        offer_slot(&mut chosen, node, slots, any_node_may_join);
    }

    // Ranking an empty node needs no writes, and pods get their value when they are bound to it.
    empty.sort_unstable_by_key(|node| (node.rank.is_none(), node.key()));
    empty.truncate(slots - chosen.len());
    chosen.extend(empty);

    chosen.sort_unstable_by_key(|node| (node.rank.is_none(), node.rank, node.key()));
    chosen
}

/// Gives an unranked node a free slot or that of the fullest node, unless it has to wait. `chosen` stays sorted by key.
fn offer_slot(chosen: &mut Vec<Candidate>, node: Candidate, slots: usize, any_node_may_join: bool) {
    let fullest = chosen.last();
    let is_clearly_emptier = fullest.is_some_and(|fullest| node.is_clearly_before(fullest));
    let is_urgent = node.group < Group::Normal;
    let has_free_slot = chosen.len() < slots;
    let takes_free_slot = has_free_slot && (any_node_may_join || is_urgent);
    if !takes_free_slot && !is_clearly_emptier {
        return;
    }

    if !has_free_slot {
        chosen.pop();
    }
    let position = chosen.partition_point(|other| other.key() < node.key());
    chosen.insert(position, node);
}

/// Orders the result of [`choose`]. Only the nodes that keep their position are returned with a rank.
pub(super) fn arrange(chosen: &[Candidate]) -> Vec<Candidate> {
    let ranked_count = chosen.partition_point(|node| node.rank.is_some());
    let stays = keeps_position(&chosen[..ranked_count]);

    let mut kept = Vec::with_capacity(chosen.len());
    let mut moving = Vec::new();
    for (index, node) in chosen.iter().enumerate() {
        if stays.get(index) == Some(&true) {
            kept.push(*node);
        } else {
            moving.push(Candidate {
                rank: None,
                ..*node
            });
        }
    }

    moving.sort_unstable_by_key(Candidate::key);
    merge(kept, moving)
}

/// Inserts the `moving` nodes, which must be sorted by key, between the nodes that keep their position.
///
/// Each node is inserted after as many kept nodes as have a smaller key. In a roughly sorted list that position is not
/// clearly wrong, so the next reconcile keeps it. Recently created nodes are not counted, and are inserted after all
/// kept nodes of the same urgency.
fn merge(kept: Vec<Candidate>, moving: Vec<Candidate>) -> Vec<Candidate> {
    let mut settled_keys: Vec<Key> = kept
        .iter()
        .filter(|node| !node.young)
        .map(Candidate::key)
        .collect();
    settled_keys.sort_unstable();

    let mut arranged = Vec::with_capacity(kept.len() + moving.len());
    let mut kept = kept.into_iter().peekable();
    let mut passed = 0;
    for node in moving {
        let smaller = settled_keys.partition_point(|key| *key < node.key());
        let comes_first = |next: &Candidate, passed: usize| {
            next.urgency() < node.urgency()
                || (next.urgency() == node.urgency() && (node.young || passed < smaller))
        };
        while let Some(next) = kept.next_if(|next| comes_first(next, passed)) {
            passed += usize::from(!next.young);
            arranged.push(next);
        }
        arranged.push(node);
    }
    arranged.extend(kept);
    arranged
}

/// Returns which of the nodes, given in their current order, keep their position. The result is the heaviest subset in
/// which no node is clearly fuller than a later one. Subsets are weighed by node count, then by pod count.
///
/// A subset is valid if each node's `upper_bound` reaches the highest `lower_bound` before it. The algorithm tracks the
/// best weight for each such highest `lower_bound`. Each node is either skipped or added to the levels it reaches.
fn keeps_position(ranked: &[Candidate]) -> Vec<bool> {
    let mut levels: Vec<_> = ranked.iter().map(Candidate::lower_bound).collect();
    levels.sort_unstable();
    levels.dedup();
    let bounds = |node: &Candidate| {
        let own_level = levels.partition_point(|level| *level < node.lower_bound()) + 1;
        let reached = levels.partition_point(|level| *level <= node.upper_bound());
        (own_level, reached)
    };

    // Indexed by `level + 1`, with `best[0]` for the empty subset. `None` if no subset has reached that level.
    let mut best: Vec<Option<u64>> = vec![None; levels.len() + 1];
    best[0] = Some(0);
    let mut raised_from = Vec::with_capacity(ranked.len());
    for node in ranked {
        // The node count is in the high bits, so that it takes precedence over the pod count.
        let weight = (1 << 32) + u64::from(node.pods);
        let (own_level, reached) = bounds(node);

        let (from, heaviest) = heaviest(&best[..=own_level]);
        best[own_level] = Some(heaviest + weight);
        raised_from.push(from);
        for level in best[own_level + 1..=reached].iter_mut().flatten() {
            *level += weight;
        }
    }

    // Walk back from the heaviest level to find the nodes of its subset.
    let (mut level, _) = heaviest(&best);
    let mut stays = vec![false; ranked.len()];
    for (index, node) in ranked.iter().enumerate().rev() {
        let (own_level, reached) = bounds(node);
        stays[index] = (own_level..=reached).contains(&level);
        if level == own_level {
            level = raised_from[index];
        }
    }
    stays
}

/// Returns the index and weight of the first maximum.
fn heaviest(best: &[Option<u64>]) -> (usize, u64) {
    let mut maximum = (0, 0);
    for (index, weight) in best.iter().enumerate() {
        if let Some(weight) = weight
            && *weight > maximum.1
        {
            maximum = (index, *weight);
        }
    }
    maximum
}
