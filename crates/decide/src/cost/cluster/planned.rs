//! Tracks the nodes that the consolidation plan consistently selects for removal.
//!
//! A plan can select different nodes every minute, and each rank change rewrites all pods on a node. A node is
//! therefore treated as planned only after it has been selected for a full `settle` period, and until it has been
//! unselected for as long.

use std::collections::BTreeMap;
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
    pub(super) is_effective: bool,
}

impl Cluster {
    /// Records the nodes that the plan's command currently removes.
    pub fn put_plan(&mut self, nodes: &[Arc<str>], now: Timestamp) {
        // A new process does not know how long the nodes have been selected. The previous process most likely treated
        // them as planned already, so they take effect without waiting.
        let is_starting_up = self.last_reconcile_period.is_none();
        for (name, planned_node) in &mut self.planned {
            let is_in_plan = nodes.contains(name);
            if planned_node.is_selected != is_in_plan {
                *planned_node = PlannedNode { is_selected: is_in_plan, since: now, ..*planned_node };
            }
        }
        self.planned.retain(|_, node| node.is_selected || node.is_effective);
        for name in nodes {
            self.planned.entry(Arc::clone(name)).or_insert(PlannedNode {
                is_selected: true,
                since: now,
                is_effective: is_starting_up,
            });
            self.rebuild_node(name);
        }
    }

    /// Applies the plan changes that have lasted long enough.
    pub(super) fn settle_plan(&mut self, now: Timestamp) {
        let is_due =
            |node: &PlannedNode| node.is_effective != node.is_selected && !self.options.is_recent(node.since, now);
        let due: Vec<_> =
            self.planned.iter().filter(|(_, node)| is_due(node)).map(|(name, one)| (Arc::clone(name), *one)).collect();
        for (name, planned_node) in due {
            if planned_node.is_selected {
                self.planned.insert(Arc::clone(&name), PlannedNode { is_effective: true, ..planned_node });
            } else {
                self.planned.remove(&name);
            }
            self.rebuild_node(&name);
        }
    }
}
