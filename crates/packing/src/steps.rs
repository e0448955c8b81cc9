//! Converts a solution into as few steps as possible.

use std::collections::BTreeMap;

use crate::postpone::postpone_launches;
use crate::problem::{Destination, Move, Step};
use crate::state::{Launch, State};

pub(crate) fn finish(mut state: State<'_>) -> Vec<Step> {
    let mut bins_by_step: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (index, bin) in state.bins.iter().enumerate() {
        bin.step
            .into_iter()
            .for_each(|step| bins_by_step.entry(step).or_default().push(index));
    }
    // The search scatters nodes over all steps that the budgets have.
    let mut last = 0;
    for (step, bins) in bins_by_step {
        last = (last..step)
            .take(2)
            .find(|earlier| try_reschedule(&mut state, &bins, *earlier))
            .unwrap_or(step);
    }
    postpone_launches(&mut state);
    list(&state)
}

/// Moves the removals and launches of one step to an earlier step, unless that violates a budget or a rule.
fn try_reschedule(state: &mut State<'_>, bins: &[usize], step: usize) -> bool {
    state.commit();
    let fits_budgets = bins.iter().all(|bin| {
        if let Some(launch) = state.launch_of(*bin) {
            state.set_launch(*bin, Some(Launch { step, ..launch }));
            return true;
        }
        if !state.budgets_allow(*bin, step) {
            return false;
        }
        let destinations: Vec<_> = state
            .pods_of(*bin)
            .map(|pod| (pod, state.pods[pod].destination))
            .collect();
        state
            .pods_of(*bin)
            .for_each(|pod| state.set_destination(pod, None));
        state.set_removal(*bin, Some(step));
        for (pod, destination) in destinations {
            state.set_destination(pod, destination);
        }
        true
    });
    let is_valid = fits_budgets && state.is_valid_since(0);
    if !is_valid {
        state.undo(0);
    }
    is_valid
}

fn list(state: &State<'_>) -> Vec<Step> {
    let mut steps: BTreeMap<usize, Step> = BTreeMap::new();
    let mut launches: Vec<(usize, Launch)> = (0..state.bins.len())
        .filter_map(|bin| Some((bin, state.launch_of(bin)?)))
        .collect();
    launches.sort_by_key(|(_, launch)| (launch.step, launch.family, launch.offer));
    let mut destinations: Vec<Destination> = (0..state.bins.len()).map(Destination::Node).collect();
    for (number, (bin, launch)) in launches.into_iter().enumerate() {
        destinations[bin] = Destination::NewNode(number);
        steps
            .entry(launch.step)
            .or_default()
            .launched
            .push((launch.family, launch.offer));
    }
    for from in 0..state.problem.nodes.len() {
        let Some(step) = state.bins[from].step else {
            continue;
        };
        let step = steps.entry(step).or_default();
        step.removed.push(from);
        let pods = state.pods[state.pods_of(from)].iter().enumerate();
        step.moves.extend(pods.filter_map(|(pod, it)| {
            Some(Move {
                from,
                pod,
                to: destinations[it.destination?],
            })
        }));
    }
    steps.into_values().collect()
}
