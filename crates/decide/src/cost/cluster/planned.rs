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
        let counts = self.last_reconcile_period.is_none();
        for (name, mention) in &mut self.planned {
            let is_named = nodes.contains(name);
            if mention.is_selected != is_named {
                *mention = PlannedNode { is_selected: is_named, since: now, ..*mention };
            }
        }
        self.planned.retain(|_, mention| mention.is_selected || mention.is_effective);
        for name in nodes {
            self.planned.entry(Arc::clone(name)).or_insert(PlannedNode {
                is_selected: true,
                since: now,
                is_effective: counts,
            });
            self.rebuild_node(name);
        }
    }

    /// Applies the plan changes that have lasted long enough.
    pub(super) fn settle_plan(&mut self, now: Timestamp) {
        let is_due = |mention: &PlannedNode| {
            mention.is_effective != mention.is_selected && !self.options.is_recent(mention.since, now)
        };
        let due: Vec<_> = self
            .planned
            .iter()
            .filter(|(_, mention)| is_due(mention))
            .map(|(name, one)| (Arc::clone(name), *one))
            .collect();
        for (name, mention) in due {
            if mention.is_selected {
                self.planned.insert(Arc::clone(&name), PlannedNode { is_effective: true, ..mention });
            } else {
                self.planned.remove(&name);
            }
            self.rebuild_node(&name);
        }
    }
}
