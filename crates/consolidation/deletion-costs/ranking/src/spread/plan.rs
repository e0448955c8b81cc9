//! Renumbers all pods of a ReplicaSet.

use std::cmp::Reverse;
use std::collections::VecDeque;

use super::Problem;

/// Computes tiers by repeatedly deleting a pod from the fullest domain, in rank order, while all constraints hold.
/// The tiers are the heights at which pods were deleted, which change little between runs. If heights violate a
/// constraint, the deletion order itself is used.
pub(super) fn renumber(problem: &Problem) -> Vec<Option<u32>> {
    let deletions = deletion_order(problem);
    let mut tiers = vec![None; problem.positions.len()];
    for (pod, height) in &deletions {
        tiers[*pod] = Some(*height);
    }

    let turns: Vec<_> = tiers
        .iter()
        .enumerate()
        .map(|(pod, tier)| Some(problem.turn(pod, *tier)))
        .collect();
    if !problem.is_sound(&turns) {
        for ((pod, _), tier) in deletions.iter().rev().zip(1..) {
            tiers[*pod] = Some(tier);
        }
    }

    tiers
}

/// Returns the pods that get a value, in deletion order, each with its height in the first constraint's domain.
fn deletion_order(problem: &Problem) -> Vec<(usize, u32)> {
    let mut domain_counts = count_domains(problem);
    let mut cells = queues_by_cell(problem);

    let mut deletions = Vec::with_capacity(problem.positions.len());
    loop {
        let fullest: Vec<_> = domain_counts.iter().map(DomainCounts::fullest).collect();
        let next = cells
            .iter()
            .filter_map(|cell| cell.front().copied())
            .filter(|&pod| keeps_skew(problem, pod, &domain_counts, &fullest))
            .min_by_key(|&pod| {
                (
                    heights(problem, pod, &domain_counts),
                    problem.positions[pod],
                    pod,
                )
            });
        let Some(pod) = next else {
            return deletions;
        };

        let domains = &problem.domains[pod];
        let height = domain_counts
            .first()
            .map_or(1, |first| first.counts[domains[0]]);
        deletions.push((pod, height as u32));

        for (constraint_counts, domain) in domain_counts.iter_mut().zip(domains) {
            constraint_counts.counts[*domain] -= 1;
        }
        cells[problem.cells[pod]].pop_front();
    }
}

/// Counts the pods in each domain of each constraint.
fn count_domains(problem: &Problem) -> Vec<DomainCounts> {
    let mut domain_counts: Vec<DomainCounts> = problem
        .constraints
        .iter()
        .map(|constraint| DomainCounts::new(constraint.domain_count))
        .collect();

    for domains in &problem.domains {
        for (constraint_counts, domain) in domain_counts.iter_mut().zip(domains) {
            constraint_counts.counts[*domain] += 1;
        }
    }
    domain_counts
}

/// Returns each cell's pods that can have a value, in rank order.
fn queues_by_cell(problem: &Problem) -> Vec<VecDeque<usize>> {
    let mut cells: Vec<VecDeque<usize>> = vec![VecDeque::new(); problem.cell_count];
    for (pod, cell) in problem.cells.iter().enumerate() {
        if !problem.last[pod] {
            cells[*cell].push_back(pod);
        }
    }

    for cell in &mut cells {
        cell.make_contiguous()
            .sort_by_key(|&pod| problem.positions[pod]);
    }
    cells
}

/// Returns whether, after the pod's deletion, no other domain exceeds the pod's by more than `maxSkew`.
fn keeps_skew(
    problem: &Problem,
    pod: usize,
    domain_counts: &[DomainCounts],
    fullest: &[Fullest],
) -> bool {
    problem
        .constraints
        .iter()
        .enumerate()
        .all(|(index, constraint)| {
            let domain = problem.domains[pod][index];
            let is_unlabeled = domain == constraint.domain_count;
            let own_count = domain_counts[index].counts[domain];
            is_unlabeled || own_count + constraint.max_skew > fullest[index].other_than(domain)
        })
}

/// Returns the pod's height for each constraint, reversed so that pods in fuller domains sort first.
fn heights(problem: &Problem, pod: usize, domain_counts: &[DomainCounts]) -> Vec<Reverse<usize>> {
    problem.domains[pod]
        .iter()
        .zip(domain_counts)
        .map(|(domain, constraint_counts)| Reverse(constraint_counts.counts[*domain]))
        .collect()
}

/// The pod count of each domain of a constraint. The last entry counts pods without the label.
struct DomainCounts {
    counts: Vec<usize>,
}

/// The fullest domain, and the count of the second fullest.
struct Fullest {
    domain: usize,
    count: usize,
    second: usize,
}

impl DomainCounts {
    fn new(domains: usize) -> Self {
        Self {
            counts: vec![0; domains + 1],
        }
    }

    fn fullest(&self) -> Fullest {
        let mut result = Fullest {
            domain: 0,
            count: 0,
            second: 0,
        };
        let labeled = self.counts.len() - 1;
        for (domain, count) in self.counts[..labeled].iter().copied().enumerate() {
            if count > result.count {
                result = Fullest {
                    domain,
                    count,
                    second: result.count,
                };
            } else {
                result.second = result.second.max(count);
            }
        }
        result
    }
}

impl Fullest {
    /// Returns the count of the fullest domain except `domain`.
    fn other_than(&self, domain: usize) -> usize {
        if domain == self.domain {
            self.second
        } else {
            self.count
        }
    }
}
