//! Moves the launches of new nodes to later steps, without changing the final nodes.
//!
//! The search mixes the pods of many steps on each node, so the first steps would spend their savings on nodes that
//! later steps fill. Pods of similar size swap their destinations until the first steps need few new nodes.

use crate::amounts::Amounts;
use crate::state::{Launch, State};

/// A pod tries to swap with this many smaller pods, and with as many larger ones.
const NEIGHBORS: usize = 400;

/// The total number of tries to swap several pods together. The first steps use them first.
const GROUP_SWAPS: usize = 4_000_000;

struct Swaps<'s, 'a> {
    state: &'s mut State<'a>,
    /// The pods that move, sorted by their requests.
    by_size: Vec<usize>,
    /// The index of each pod in `by_size`.
    ranks: Vec<usize>,
    /// Whether each bin is known to exist in the current step.
    is_needed: Vec<bool>,
    group_swaps_left: usize,
}

pub(crate) fn postpone_launches(state: &mut State<'_>) {
    state.commit();
    let mut swaps = Swaps::new(state);
    let last_step = swaps.last_step();

    for step in 0..last_step {
        swaps.postpone_step(step);

        // A later step can cost too much until its own launches are postponed.
        if (0..=last_step).all(|step| swaps.state.saves(step)) {
            swaps.state.commit();
        }
    }

    // Reverts the swaps since the last commit, because a step does not save with them.
    swaps.state.undo(0);
}

impl<'s, 'a> Swaps<'s, 'a> {
    fn new(state: &'s mut State<'a>) -> Self {
        let problem = state.problem;
        let mut by_size: Vec<usize> = (0..state.pods.len())
            .filter(|pod| state.pods[*pod].destination.is_some())
            .collect();
        by_size.sort_by_key(|pod| &problem.classes[state.pods[*pod].class].requests);

        let mut ranks = vec![0; state.pods.len()];
        for (rank, pod) in by_size.iter().enumerate() {
            ranks[*pod] = rank;
        }

        Self {
            is_needed: (0..state.bins.len())
                .map(|bin| !state.is_new(bin))
                .collect(),
            state,
            by_size,
            ranks,
            group_swaps_left: GROUP_SWAPS,
        }
    }

    fn last_step(&self) -> usize {
        self.by_size
            .iter()
            .map(|pod| self.state.step_of(*pod))
            .max()
            .unwrap_or_default()
    }

    /// Tries to postpone the launches of a step, starting with the nodes that receive the fewest pods in that step.
    fn postpone_step(&mut self, step: usize) {
        let mut launches: Vec<_> = self
            .state
            .launches()
            .filter(|(_, launch)| launch.step == step)
            .collect();
        launches.sort_by_cached_key(|(bin, _)| self.arrivals_in(*bin, step).len());

        // Each node that must remain offers more pods to swap with, so the other nodes are tried again.
        while let Some((bin, launch)) = launches.first().copied() {
            if self.postpone(bin, launch) {
                launches.remove(0);
            } else if let Some((fullest, _)) = launches.pop() {
                self.is_needed[fullest] = true;
                if fullest != bin {
                    launches.rotate_left(1);
                }
            }
        }
    }

    fn arrivals_in(&self, bin: usize, step: usize) -> Vec<usize> {
        self.state.bins[bin]
            .arrivals
            .iter()
            .copied()
            .filter(|pod| self.state.step_of(*pod) == step)
            .collect()
    }

    fn arrivals_after(&self, bin: usize, step: usize) -> Vec<usize> {
        self.state.bins[bin]
            .arrivals
            .iter()
            .copied()
            .filter(|pod| self.state.step_of(*pod) > step)
            .collect()
    }

    /// Swaps the pods that a new node receives in its launch step for pods of later steps, and launches the node later.
    /// Returns false and changes nothing if a pod cannot be swapped.
    fn postpone(&mut self, bin: usize, launch: Launch) -> bool {
        let checkpoint = self.state.checkpoint();
        for pod in self.arrivals_in(bin, launch.step) {
            let is_swapped = self.swap_out(pod, bin) || self.swap_out_in_group(pod, bin);
            if !is_swapped {
                self.state.undo(checkpoint);
                return false;
            }
        }

        let first_step = self.state.first_arrival_step(bin);
        let postponed = first_step.map(|step| Launch { step, ..launch });
        self.state.set_launch(bin, postponed);
        true
    }

    /// Swaps the pod for a later pod of similar size.
    fn swap_out(&mut self, pod: usize, bin: usize) -> bool {
        let rank = self.ranks[pod];
        let step = self.state.step_of(pod);
        let nearest_pods = (1..=NEIGHBORS)
            .flat_map(|distance| [rank.checked_sub(distance), Some(rank + distance)])
            .filter_map(|rank| self.by_size.get(rank?).copied());

        for other in nearest_pods {
            if let Some(target) = self.state.pods[other].destination
                && self.is_needed[target]
                && self.state.step_of(other) > step
                && swap(self.state, (bin, &[pod]), (target, &[other]))
            {
                return true;
            }
        }
        false
    }

    /// Swaps the pod, and up to one later pod of its bin, for one or two later pods of a bin that is already needed. On
    /// full nodes, a single pod rarely has the right size. Returns false if no swap is valid, or if [`GROUP_SWAPS`] is
    /// used up.
    fn swap_out_in_group(&mut self, pod: usize, bin: usize) -> bool {
        let step = self.state.step_of(pod);
        let companions = self.arrivals_after(bin, step);

        for target in (0..self.is_needed.len()).rev() {
            if !self.is_needed[target] {
                continue;
            }

            let others = self.arrivals_after(target, step);
            let tries = (companions.len() + 1) * (others.len() + 1).pow(2) / 2;
            self.group_swaps_left = self.group_swaps_left.saturating_sub(tries);
            if self.group_swaps_left == 0 {
                return false;
            }

            let mut swap_for = |theirs: &[usize]| {
                swap(self.state, (bin, &[pod]), (target, theirs))
                    || companions.iter().any(|companion| {
                        swap(self.state, (bin, &[pod, *companion]), (target, theirs))
                    })
            };
            for (index, &first) in others.iter().enumerate() {
                if swap_for(&[first])
                    || others[..index]
                        .iter()
                        .any(|&second| swap_for(&[first, second]))
                {
                    return true;
                }
            }
        }
        false
    }
}

/// Exchanges some pods of two bins. Returns false and changes nothing if that is invalid.
fn swap(
    state: &mut State<'_>,
    (bin, ours): (usize, &[usize]),
    (target, theirs): (usize, &[usize]),
) -> bool {
    let Some(our_requests) = total_requests(state, ours) else {
        return false;
    };
    let Some(their_requests) = total_requests(state, theirs) else {
        return false;
    };
    let fits = our_requests.fits_into(state.bins[target].free + their_requests)
        && their_requests.fits_into(state.bins[bin].free + our_requests);
    if !fits {
        return false;
    }

    let checkpoint = state.checkpoint();
    for pod in ours.iter().chain(theirs) {
        state.set_destination(*pod, None);
    }

    let is_valid = place(state, ours, target)
        && place(state, theirs, bin)
        && state.rules_hold_since(checkpoint);
    if !is_valid {
        state.undo(checkpoint);
    }
    is_valid
}

/// Returns the sum of the pods' requests, or `None` if there are no pods.
fn total_requests(state: &State<'_>, pods: &[usize]) -> Option<Amounts> {
    pods.iter()
        .map(|pod| state.requests[state.pods[*pod].class])
        .reduce(|sum, requests| sum + requests)
}

/// Moves pods to a bin. Returns false after the first pod that is not allowed there, so the caller must undo.
fn place(state: &mut State<'_>, pods: &[usize], bin: usize) -> bool {
    let site = state.bins[bin].site;
    for &pod in pods {
        let class = state.pods[pod].class;
        let step = state.step_of(pod);
        let is_allowed =
            state.site_accepts(site, class) && state.rules_allow(class, step, site, Some(bin));

        state.set_destination(pod, Some(bin));
        if !is_allowed {
            return false;
        }
    }
    true
}
