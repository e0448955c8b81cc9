//! Tracks the nodes that the consolidation plan consistently selects for removal.
//!
//! A plan can select different nodes every minute, and each rank change rewrites all pods on a node. A node is
//! therefore treated as planned only after it has been selected for a full `settle` period, and until it has been
//! unselected for as long. A change of its step must also last for a full period.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use jiff::Timestamp;

use super::Cluster;
use crate::view::Options;

/// Keyed by node name.
pub(super) type Planned = BTreeMap<Arc<str>, PlannedNode>;

/// A node's history in recent plans.
#[derive(Clone, Copy, Debug)]
pub(super) struct PlannedNode {
    /// Whether the latest plan selects the node.
    is_selected: bool,
    /// When `is_selected` last changed.
    since: Timestamp,
    /// The node's step in the latest plan that selected it.
    step: u32,
    /// When `step` or `is_selected` last changed.
    step_since: Timestamp,
    /// The step that ranks follow. `None` if the node is not treated as planned yet.
    pub(super) effective_step: Option<u32>,
}

impl PlannedNode {
    /// Records the node's step in the latest plan. `None` means that the plan does not select the node.
    fn observe(&mut self, step: Option<u32>, now: Timestamp) {
        if self.is_selected != step.is_some() {
            self.is_selected = step.is_some();
            self.since = now;
            self.step_since = now;
        }
        if let Some(step) = step
            && step != self.step
        {
            self.step = step;
            self.step_since = now;
        }
    }

    /// Returns whether a change has lasted long enough to take effect.
    fn has_settled_change(&self, options: &Options, now: Timestamp) -> bool {
        match self.effective_step {
            Some(step) if self.is_selected => {
                step != self.step && !options.is_recent(self.step_since, now)
            }
            _ => !options.is_recent(self.since, now),
        }
    }
}

impl Cluster {
    /// Records the nodes that the plan currently removes, each with its step. If a node is listed more than once, its
    /// first entry applies.
    pub fn put_plan(&mut self, nodes: &[(Arc<str>, u32)], now: Timestamp) {
        // Reversed, because the last entry for a key wins.
        let steps: HashMap<&str, u32> = nodes
            .iter()
            .rev()
            .map(|(name, step)| (&**name, *step))
            .collect();
        for (name, node) in &mut self.planned {
            node.observe(steps.get(&**name).copied(), now);
        }
        self.planned
            .retain(|_, node| node.is_selected || node.effective_step.is_some());

        // A new process does not know how long the nodes have been selected. The previous process most likely treated
        // them as planned already, so they take effect without waiting.
        let is_starting_up = self.last_reconcile_period.is_none();
        for (name, step) in nodes {
            self.planned.entry(Arc::clone(name)).or_insert(PlannedNode {
                is_selected: true,
                since: now,
                step: *step,
                step_since: now,
                effective_step: is_starting_up.then_some(*step),
            });
            if is_starting_up {
                self.rebuild_node(name);
            }
        }
    }

    /// Applies the plan changes that have lasted long enough.
    pub(super) fn settle_plan(&mut self, now: Timestamp) {
        let settled: Vec<_> = self
            .planned
            .iter()
            .filter(|(_, node)| node.has_settled_change(&self.options, now))
            .map(|(name, node)| (Arc::clone(name), *node))
            .collect();

        for (name, mut node) in settled {
            if node.is_selected {
                node.effective_step = Some(node.step);
                self.planned.insert(Arc::clone(&name), node);
            } else {
                self.planned.remove(&name);
            }
            self.rebuild_node(&name);
        }
    }
}
