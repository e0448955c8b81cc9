//! Tiers: the part of a deletion cost that keeps a workload spread while it scales down.
//!
//! A ReplicaSet's pods are in topology domains, such as zones. A pod's *height* is the number of pods in its domain
//! when it is deleted. If each pod's tier is its height, a scale-down always deletes from the fullest domain, so the
//! skew never exceeds the larger of its initial value and `maxSkew`. Pods that share a tier are in different domains,
//! and their nodes' ranks break the tie. Within a domain, heights follow the ranks, so the first-ranked node is emptied
//! first. Unranked nodes are emptied last.
//!
//! **Valid tiers are kept.** Recomputing heights on every change would rewrite whole ReplicaSets, so the existing tiers
//! are validated instead ([`Problem::is_sound`]). Only pods that have no tier, or are out of order in their domain, get
//! a new tier or swap with others. A pod that is being bound has no tier.
//!
//! **Some changes affect pods on other nodes.** A pod that must be deleted *after* others in its domain raises their
//! height by one. With `maxSkew: 1` the domains must alternate. Unless the pod can share a tier, the ReplicaSet's pods
//! on earlier-ranked nodes in that domain therefore need higher tiers. The same applies when a node passes another in
//! its zone. If a node only gains or loses its rank, swapping the tiers of two pods is enough.
//!
//! To avoid raising other pods for every new pod, a new pod that does not fit gets the top tier of its domain. This is
//! also valid, and Kubernetes would delete that pod first too. All pods created in the same five to ten minutes
//! ([`Options::settle`](super::Options)) then move to their positions together. If raising tiers is not enough, as with
//! constraints over two topology keys, the whole ReplicaSet is renumbered.
//!
//! **Limits.** Pods that have a foreign value of 0 or more, or cannot have a value, are deleted after all pods with
//! Belay's values. Belay assigns values only as long as further deletions keep the skew within `maxSkew`. Beyond that,
//! Kubernetes uses its default order. An unready pod is deleted first regardless of its value. A pod that has been
//! unready for long is ignored, because it is deleted before any value matters. A starting pod is treated as ready, so
//! a scale-down at that moment can exceed the skew by the number of starting pods.

mod fit;
mod plan;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A pod of a ReplicaSet that must stay spread.
#[derive(Clone, Debug)]
pub(super) struct Member<'a> {
    /// The value of each constraint's topology key on the pod's node, in constraint order.
    pub(super) domains: Vec<Option<&'a str>>,
    /// The position of the pod's node in the ranking.
    pub(super) position: NodePosition,
    /// The tie-breaker within a tier: the node's rank if the encoding includes it, otherwise 0.
    pub(super) tie_breaker: i32,
    /// Whether the pod is new, and so does not have to be in order within its domain yet.
    pub(super) young: bool,
    /// The pod's current tier.
    pub(super) tier: Option<u32>,
    /// Whether Belay cannot set a value on the pod, so that it is deleted after all pods that have one.
    pub(super) last: bool,
}

/// A node's position in the order in which nodes should be emptied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NodePosition {
    Ranked(i32),
    /// The node is waiting or protected. All unranked nodes are equal, so protecting one causes no writes on the others.
    Unranked,
}

impl NodePosition {
    /// Returns the rank, or 0 if unranked.
    pub(super) fn rank(self) -> i32 {
        match self {
            Self::Ranked(rank) => rank,
            Self::Unranked => 0,
        }
    }
}

/// A topology spread constraint whose domains are the indexes below `domain_count`.
struct IndexedConstraint {
    max_skew: usize,
    domain_count: usize,
}

/// A ReplicaSet's pods and constraints, with domains converted to indexes. All lists but `constraints` are by pod.
struct Problem {
    constraints: Vec<IndexedConstraint>,
    /// Each pod's domain index for each constraint. Pods without the label share an extra, unconstrained domain.
    domains: Vec<Vec<usize>>,
    /// Each pod's cell. The pods in a cell share a domain for every constraint.
    cells: Vec<usize>,
    cell_count: usize,
    positions: Vec<NodePosition>,
    tie_breakers: Vec<i32>,
    young: Vec<bool>,
    last: Vec<bool>,
}

/// A pod's position in the deletion order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Turn {
    /// Higher tiers first, then by the encoded node rank.
    Tier(Reverse<u32>, i32),
    /// After all pods that have a tier.
    Last,
}

impl Problem {
    fn new(members: &[Member<'_>], max_skews: &[i32]) -> Self {
        let mut constraints = Vec::new();
        let mut domains = vec![Vec::with_capacity(max_skews.len()); members.len()];
        for (constraint, max_skew) in max_skews.iter().enumerate() {
            let indexes = domain_indexes(members, constraint);
            let unlabeled = indexes.len();
            for (pod_domains, member) in domains.iter_mut().zip(members) {
                let name = member.domains[constraint];
                pod_domains.push(name.map_or(unlabeled, |name| indexes[name]));
            }
            constraints.push(IndexedConstraint {
                max_skew: (*max_skew).max(1) as usize,
                domain_count: indexes.len(),
            });
        }

        let mut cell_indexes: BTreeMap<&[usize], usize> = BTreeMap::new();
        let mut cells = Vec::with_capacity(members.len());
        for pod_domains in &domains {
            let next = cell_indexes.len();
            cells.push(*cell_indexes.entry(pod_domains).or_insert(next));
        }
        let cell_count = cell_indexes.len();

        Self {
            constraints,
            domains,
            cells,
            cell_count,
            positions: members.iter().map(|member| member.position).collect(),
            tie_breakers: members.iter().map(|member| member.tie_breaker).collect(),
            young: members.iter().map(|member| member.young).collect(),
            last: members.iter().map(|member| member.last).collect(),
        }
    }

    fn turn(&self, pod: usize, tier: Option<u32>) -> Turn {
        match tier {
            Some(tier) => Turn::Tier(Reverse(tier), self.tie_breakers[pod]),
            None => Turn::Last,
        }
    }

    /// Returns whether deleting pods in the order of `turns` satisfies every constraint, however ties are broken.
    /// After a deletion, no other domain may exceed the pod's domain by more than `maxSkew`. If the skew is already
    /// too large, this is slightly stricter than necessary, and makes the skew shrink immediately.
    ///
    /// Pods without a turn are ignored, and nothing is required of [`Turn::Last`] pods.
    fn is_sound(&self, turns: &[Option<Turn>]) -> bool {
        self.constraints
            .iter()
            .enumerate()
            .all(|(index, constraint)| {
                is_balanced(&self.columns(index, turns), constraint.max_skew)
            })
    }

    /// Returns the turns in each domain of a constraint, longest column first. A column is ordered by height, starting
    /// with the pod that is deleted last.
    fn columns(&self, constraint: usize, turns: &[Option<Turn>]) -> Vec<Vec<Turn>> {
        let mut columns = vec![Vec::new(); self.constraints[constraint].domain_count];
        for (domains, turn) in self.domains.iter().zip(turns) {
            // The extra domain of pods without the label has no column.
            if let Some(turn) = turn
                && let Some(column) = columns.get_mut(domains[constraint])
            {
                column.push(*turn);
            }
        }

        for column in &mut columns {
            column.sort_unstable_by(|one, other| other.cmp(one));
        }
        columns.sort_by_key(|column| Reverse(column.len()));
        columns
    }
}

/// Numbers the domains of one constraint in name order.
fn domain_indexes<'a>(members: &[Member<'a>], constraint: usize) -> BTreeMap<&'a str, usize> {
    let names: BTreeSet<&str> = members
        .iter()
        .filter_map(|member| member.domains[constraint])
        .collect();
    names.into_iter().zip(0..).collect()
}

/// Checks [`Problem::is_sound`] for one constraint. Each column holds one domain's turns by height, and the columns
/// must be sorted by descending length.
fn is_balanced(columns: &[Vec<Turn>], max_skew: usize) -> bool {
    let highest = columns.first().map_or(0, Vec::len);
    (0..highest).all(|height| is_balanced_at(columns, height, max_skew))
}

/// Returns whether each pod at `height` is deleted after the pods that are `max_skew` higher in the other columns.
/// Nothing is required of a [`Turn::Last`] pod at `height`.
fn is_balanced_at(columns: &[Vec<Turn>], height: usize, max_skew: usize) -> bool {
    // Among the pods that must be deleted before one at this height, find the one deleted latest. A column is not
    // compared with itself, so `second` tracks the latest outside the column that contains `latest`.
    let mut latest: Option<(usize, Turn)> = None;
    let mut second: Option<Turn> = None;
    for (index, column) in columns.iter().enumerate() {
        let Some(turn) = column.get(height + max_skew).copied() else {
            break;
        };
        if latest.is_some_and(|(_, latest_turn)| turn <= latest_turn) {
            second = second.max(Some(turn));
        } else {
            second = latest.map(|(_, latest_turn)| latest_turn);
            latest = Some((index, turn));
        }
    }

    for (index, column) in columns.iter().enumerate() {
        let Some(own_turn) = column.get(height).copied() else {
            break;
        };
        let latest_elsewhere = match latest {
            Some((latest_index, turn)) if latest_index != index => Some(turn),
            _ => second,
        };
        if own_turn != Turn::Last && latest_elsewhere.is_some_and(|turn| turn >= own_turn) {
            return false;
        }
    }
    true
}

/// Returns each pod's tier, or `None` for a pod that is deleted last. `highest` is the highest tier available while
/// keeping the existing tiers.
///
/// Ties are broken by the order of `members`. Callers put the youngest pods first, as Kubernetes does, which also lets
/// a new pod take the top tier of its domain without moving others. The first constraint is balanced first.
pub(super) fn tiers(members: &[Member<'_>], max_skews: &[i32], highest: u32) -> Vec<Option<u32>> {
    let problem = Problem::new(members, max_skews);
    let current_tiers: Vec<Option<u32>> = members.iter().map(|member| member.tier).collect();

    // Pods that cannot have a value limit which other pods get one, and only a full renumbering computes that limit.
    let has_pods_without_value = problem.last.contains(&true);
    if !has_pods_without_value
        && let Some(repaired) = fit::repair(&problem, &current_tiers, highest)
    {
        return repaired.into_iter().map(Some).collect();
    }

    plan::renumber(&problem)
}
