//! The nodes that the consolidation plan would remove, as far as it has stuck to them.
//!
//! A plan may name other nodes each minute, and each change of a rank costs the writes of a node's pods. So a node counts only
//! when it has been named for a whole `settle`, and goes on counting until it has not been for as long.

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Timestamp;

use super::Cluster;

/// By the nodes' names.
pub(super) type Planned = BTreeMap<Arc<str>, PlannedNode>;

/// What plans have said of a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct PlannedNode {
    /// The last one names it.
    is_named: bool,
    /// Since when that is so, or not so.
    since: Timestamp,
    pub(super) counts: bool,
}

impl Cluster {
    /// The plan's command names these nodes now.
    pub fn put_plan(&mut self, nodes: &[Arc<str>], now: Timestamp) {
        // A process that begins cannot know since when; the one before it has ranked them so, most likely.
        let counts = self.last_reconcile_period.is_none();
        for (name, mention) in &mut self.planned {
            let is_named = nodes.contains(name);
            if mention.is_named != is_named {
                *mention = PlannedNode { is_named, since: now, ..*mention };
            }
        }
        self.planned.retain(|_, mention| mention.is_named || mention.counts);
        for name in nodes {
            self.planned.entry(Arc::clone(name)).or_insert(PlannedNode { is_named: true, since: now, counts });
            self.rebuild_node(name);
        }
    }

    /// Lets count what has been so for long enough.
    pub(super) fn settle_plan(&mut self, now: Timestamp) {
        let is_due =
            |mention: &PlannedNode| mention.counts != mention.is_named && !self.options.is_recent(mention.since, now);
        let due: Vec<_> = self
            .planned
            .iter()
            .filter(|(_, mention)| is_due(mention))
            .map(|(name, one)| (Arc::clone(name), *one))
            .collect();
        for (name, mention) in due {
            if mention.is_named {
                self.planned.insert(Arc::clone(&name), PlannedNode { counts: true, ..mention });
            } else {
                self.planned.remove(&name);
            }
            self.rebuild_node(&name);
        }
    }
}
