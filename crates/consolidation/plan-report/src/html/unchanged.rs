//! The nodes that the plan does not change. There can be thousands, so they are collapsed by pool.

use std::collections::{BTreeMap, HashMap};

use belay_messages::Reason;
use belay_plan::NodeVerdict;
use belay_scheduler::NodePicture;

use super::bar::Bar;
use super::stage::{NodeStates, pods_of};

/// Pods that request less than this fraction of their node are drawn as one. This view only needs the large pods.
const SMALLEST: f64 = 0.1;

/// The pools are initially expanded if they have at most this many nodes in total.
const UNFOLDED: usize = 12;

/// The nodes that no step changes.
pub(super) struct Unchanged<'a> {
    pub(super) pools: BTreeMap<Option<&'a str>, Vec<Row<'a>>>,
    /// Whether the pools are unfolded when the page opens.
    pub(super) is_open: bool,
}

pub(super) struct Row<'a> {
    pub(super) node: &'a NodePicture,
    /// Why the node is kept.
    pub(super) reason: &'static str,
    pub(super) bar: Bar<'a>,
}

impl<'a> Unchanged<'a> {
    pub(super) fn new(node_states: &NodeStates<'a>, verdicts: &[NodeVerdict]) -> Self {
        let reasons: HashMap<&str, Reason> = verdicts
            .iter()
            .filter_map(|node| Some((&*node.name, node.reason?)))
            .collect();

        let mut pools: BTreeMap<Option<&str>, Vec<Row<'a>>> = BTreeMap::new();
        for node in node_states.unchanged() {
            let reason = reasons
                .get(&*node.name)
                .map_or("–", |reason| reason.as_str());
            let bar = Bar::new(Some(node.allocatable)).with_staying(&pods_of(node), SMALLEST);
            let row = Row { node, reason, bar };
            pools.entry(node.pool.as_deref()).or_default().push(row);
        }

        let node_count: usize = pools.values().map(Vec::len).sum();
        Self {
            is_open: node_count <= UNFOLDED,
            pools,
        }
    }
}
