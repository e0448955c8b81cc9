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
    let mut domain_counts: Vec<DomainCounts> = problem
        .constraints
        .iter()
        .map(|(_, count)| DomainCounts::new(*count))
        .collect();
    let mut cells: Vec<VecDeque<usize>> = vec![VecDeque::new(); problem.cell_count];
    for (pod, domains) in problem.domains.iter().enumerate() {
        for (constraint_counts, domain) in domain_counts.iter_mut().zip(domains) {
            constraint_counts.counts[*domain] += 1;
        }
        if !problem.last[pod] {
            cells[problem.cells[pod]].push_back(pod);
        }
    }
    for cell in &mut cells {
        cell.make_contiguous()
            .sort_by_key(|&pod| problem.positions[pod]);
    }
    let mut deletions = Vec::with_capacity(problem.positions.len());
    loop {
        let fullest: Vec<_> = domain_counts.iter().map(DomainCounts::fullest).collect();
        let deletable = cells
            .iter()
            .filter_map(|cell| cell.front().copied())
            .filter(|&pod| {
                let domains = problem.domains[pod]
                    .iter()
                    .zip(&domain_counts)
                    .zip(&fullest);
                domains.zip(&problem.constraints).all(
                    |(((domain, constraint_counts), fullest), (max_skew, count))| {
                        domain == count
                            || constraint_counts.counts[*domain] + max_skew
                                > fullest.other_than(*domain)
                    },
                )
            });
        let heights = |pod: usize| -> Vec<_> {
            problem.domains[pod]
                .iter()
                .zip(&domain_counts)
                .map(|(domain, constraint_counts)| Reverse(constraint_counts.counts[*domain]))
                .collect()
        };
        let Some(pod) = deletable.min_by_key(|&at| (heights(at), problem.positions[at], at)) else {
            break;
        };
        deletions.push((
            pod,
            domain_counts.first().map_or(1, |constraint_counts| {
                constraint_counts.counts[problem.domains[pod][0]] as u32
            }),
        ));
        for (constraint_counts, domain) in domain_counts.iter_mut().zip(&problem.domains[pod]) {
            constraint_counts.counts[*domain] -= 1;
        }
        cells[problem.cells[pod]].pop_front();
    }
    deletions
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
    fn other_than(&self, domain: usize) -> usize {
        if domain == self.domain {
            self.second
        } else {
            self.count
        }
    }
}
