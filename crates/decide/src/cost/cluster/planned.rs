//! Tracks the nodes that the consolidation plan consistently selects for removal.
//!
//! A plan can select different nodes every minute, and each rank change rewrites all pods on a node. A node is
//! therefore treated as planned only after it has been selected for a full `settle` period, and until it has been
//! unselected for as long. A change of its step must also last for a full period.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use jiff::Timestamp;

use super::Cluster;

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

impl Cluster {
    /// Records the nodes that the plan currently removes, each with its step. If a node is listed more than once, its
    /// first entry applies.
    pub fn put_plan(&mut self, nodes: &[(Arc<str>, u32)], now: Timestamp) {
        // A new process does not know how long the nodes have been selected. The previous process most likely treated
        // them as planned already, so they take effect without waiting.
        let is_starting_up = self.last_reconcile_period.is_none();
        let steps: HashMap<&str, u32> = nodes
            .iter()
            .rev()
            .map(|(name, step)| (&**name, *step))
            .collect();
        for (name, node) in &mut self.planned {
            let step = steps.get(&**name).copied();
            if node.is_selected != step.is_some() {
                *node = PlannedNode {
                    is_selected: step.is_some(),
                    since: now,
                    step_since: now,
                    ..*node
                };
            }
            if let Some(step) = step.filter(|step| *step != node.step) {
                *node = PlannedNode {
                    step,
                    step_since: now,
                    ..*node
                };
            }
        }
        self.planned
            .retain(|_, node| node.is_selected || node.effective_step.is_some());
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
        let is_due = |node: &PlannedNode| match node.effective_step {
            Some(step) if node.is_selected => {
                step != node.step && !self.options.is_recent(node.step_since, now)
            }
            _ => !self.options.is_recent(node.since, now),
        };
        let due: Vec<_> = self
            .planned
            .iter()
            .filter(|(_, node)| is_due(node))
            .map(|(name, one)| (Arc::clone(name), *one))
            .collect();
        for (name, node) in due {
            if node.is_selected {
                self.planned.insert(
                    Arc::clone(&name),
                    PlannedNode {
                        effective_step: Some(node.step),
                        ..node
                    },
                );
            } else {
                self.planned.remove(&name);
            }
            self.rebuild_node(&name);
        }
    }
}
