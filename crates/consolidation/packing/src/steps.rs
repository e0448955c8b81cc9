//! Converts a solution into a short list of steps.

use std::collections::BTreeMap;

use crate::postpone::postpone_launches;
use crate::problem::{Destination, Move, Step};
use crate::state::{Launch, State};

pub(crate) fn finish(mut state: State<'_>) -> Vec<Step> {
    merge_steps(&mut state);
    postpone_launches(&mut state);
    list(&state)
}

/// Moves steps earlier and merges them, because the search scatters nodes over all steps that the budgets have.
fn merge_steps(state: &mut State<'_>) {
    let mut bins_by_step: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (index, bin) in state.bins.iter().enumerate() {
        if let Some(step) = bin.step {
            bins_by_step.entry(step).or_default().push(index);
        }
    }

    let mut last_used = 0;
    for (step, bins) in bins_by_step {
        // The bins try to join the last used step, and then to start the step after it. Otherwise they keep their step.
        let mut earlier_steps = (last_used..step).take(2);
        let rescheduled = earlier_steps.find(|earlier| try_reschedule(state, &bins, *earlier));
        last_used = rescheduled.unwrap_or(step);
    }
}

/// Moves the removals and launches of one step to an earlier step, unless that violates a budget or a rule.
fn try_reschedule(state: &mut State<'_>, bins: &[usize], step: usize) -> bool {
    state.commit();
    for &bin in bins {
        if let Some(launch) = state.launch_of(bin) {
            state.set_launch(bin, Some(Launch { step, ..launch }));
        } else if state.budgets_allow(bin, step) {
            reschedule_removal(state, bin, step);
        } else {
            state.undo(0);
            return false;
        }
    }

    let is_valid = state.is_valid_since(0);
    if !is_valid {
        state.undo(0);
    }
    is_valid
}

/// Removes a node in another step. Its pods keep their destinations.
fn reschedule_removal(state: &mut State<'_>, node: usize, step: usize) {
    let destinations: Vec<_> = state
        .pods_of(node)
        .map(|pod| (pod, state.pods[pod].destination))
        .collect();

    for pod in state.pods_of(node) {
        state.set_destination(pod, None);
    }
    state.set_removal(node, Some(step));
    for (pod, destination) in destinations {
        state.set_destination(pod, destination);
    }
}

/// Returns the steps that remove or launch a node, in order.
fn list(state: &State<'_>) -> Vec<Step> {
    let mut steps: BTreeMap<usize, Step> = BTreeMap::new();

    let mut launches: Vec<_> = state.launches().collect();
    launches.sort_by_key(|(_, launch)| (launch.step, launch.family, launch.offer));
    let mut destinations: Vec<Destination> = (0..state.bins.len()).map(Destination::Node).collect();
    for (number, (bin, launch)) in launches.into_iter().enumerate() {
        destinations[bin] = Destination::NewNode(number);
        let step = steps.entry(launch.step).or_default();
        step.launched.push((launch.family, launch.offer));
    }

    for from in 0..state.problem.nodes.len() {
        let Some(step) = state.bins[from].step else {
            continue;
        };
        let step = steps.entry(step).or_default();
        step.removed.push(from);

        for (position, pod) in state.pods_of(from).enumerate() {
            if let Some(bin) = state.pods[pod].destination {
                step.moves.push(Move {
                    from,
                    pod: position,
                    to: destinations[bin],
                });
            }
        }
    }

    steps.into_values().collect()
}
