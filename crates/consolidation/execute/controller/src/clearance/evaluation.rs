//! Evaluates the disruption budgets for a running command, and reuses the result while its inputs are unchanged.
//!
//! An evaluation builds a model of all nodes. Comparing their cache entries is much cheaper.

#[cfg(test)]
mod tests;

use std::ops::Range;

use belay_objects::{Kind, Object, Options};
use belay_plan::PlanOptions;
use belay_plan_controller::objects::Entry;
use belay_planner::{InvalidCommand, disregard_taint, eviction_pause, next_budget_change};
use belay_scheduler::builder::Builder;
use jiff::Timestamp;

/// The NodePools are read last, so that their budgets are as recent as possible.
const KINDS: [Kind; 3] = [Kind::Node, Kind::NodeClaim, Kind::NodePool];

/// The result of [`eviction_pause`], and what it was computed from.
pub struct Evaluation {
    /// Why the evictions must pause, or why the command is no longer valid.
    pub pause: Result<Option<String>, InvalidCommand>,
    nodes: Vec<String>,
    /// The objects of each of the [`KINDS`].
    entries: [Vec<Entry>; 3],
    /// No budget's schedule starts or ends in this period.
    period: Range<Timestamp>,
}

impl Evaluation {
    /// Returns the `previous` evaluation if it is still valid, and otherwise a new one. `options` must not change.
    /// Returns `None` if a kind has no objects, because a starting API server can briefly deny a kind, or not serve it.
    pub fn current(
        previous: Option<Self>,
        read: &dyn Fn(Kind) -> Vec<Entry>,
        clock: &dyn Fn() -> Timestamp,
        options: &PlanOptions,
        nodes: Vec<String>,
    ) -> Option<Self> {
        if let Some(previous) = previous
            && previous.nodes == nodes
        {
            let entries = KINDS.map(read);
            let is_unchanged = previous
                .entries
                .iter()
                .zip(&entries)
                .all(|(old, new)| have_same_inputs(old, new));
            if is_unchanged && previous.period.contains(&clock()) {
                return Some(Self {
                    entries,
                    ..previous
                });
            }
        }

        Self::compute(read, clock, options, nodes)
    }

    /// Builds a model of the nodes, and evaluates the budgets in it. Returns `None` if a kind has no objects.
    fn compute(
        read: &dyn Fn(Kind) -> Vec<Entry>,
        clock: &dyn Fn() -> Timestamp,
        options: &PlanOptions,
        nodes: Vec<String>,
    ) -> Option<Self> {
        let mut builder = Builder::default();
        let mut entries = <[Vec<Entry>; 3]>::default();
        for (kind, of_kind) in KINDS.into_iter().zip(&mut entries) {
            *of_kind = read(kind);
            let mut objects = of_kind.iter().filter_map(budget_input).peekable();
            objects.peek()?;
            for mut object in objects {
                disregard_taint(&mut object, &nodes);
                builder.add_object(object);
            }
        }
        let cluster = builder.finish(clock(), Options::default());

        let period = cluster.now..next_budget_change(&cluster).unwrap_or(Timestamp::MAX);
        Some(Self {
            pause: eviction_pause(&cluster, options, &nodes),
            nodes,
            entries,
            period,
        })
    }
}

fn have_same_inputs(old: &[Entry], new: &[Entry]) -> bool {
    old.len() == new.len()
        && old
            .iter()
            .zip(new)
            .all(|(old, new)| old.is_equivalent(new) || budget_input(old) == budget_input(new))
}

/// Parses an object without the fields that change whenever a pod starts or ends. No budget reads them.
fn budget_input(entry: &Entry) -> Option<Object> {
    let mut object = entry.object().ok()?;
    object.metadata_mut().resource_version.clear();
    if let Object::NodeClaim(claim) = &mut object {
        claim.status.last_pod_event_time = None;
        claim
            .status
            .conditions
            .retain(|condition| condition.type_ != "Consolidatable");
    }
    Some(object)
}
