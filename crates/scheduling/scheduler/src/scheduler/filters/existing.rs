//! Runs all filters on existing nodes.

use super::devices::{self, DeviceSearch};
use super::{Cycle, Explanation, Filter, Scope, describe_nodes};
use crate::ids::NodeId;
use crate::node_set::NodeSet;

/// A device selector failed to evaluate, which fails scheduling on all nodes. A new node would not help.
#[derive(Clone, Copy, Debug)]
pub(in crate::scheduler) struct SelectorFailed;

impl Cycle<'_> {
    /// Returns the first node in `open` that passes all filters. Uses `open` as scratch space. A device selector can
    /// also fail on a node outside `open`.
    pub(in crate::scheduler) fn first_node(
        &self,
        open: &mut NodeSet,
    ) -> Result<Option<NodeId>, SelectorFailed> {
        if self.info.devices.is_some() && self.selector_fails() {
            return Err(SelectorFailed);
        }

        open.intersect_with(&self.level.open);
        for filter in Filter::ALL {
            filter.narrow(self, open);
        }

        Ok(DeviceSearch::cached(self, |search| {
            search.narrow(open);
            self.first_fit(open, search)
        }))
    }

    /// Narrows `open` with all filters except the topology groups, which the caller applies with [`Self::narrow_by`].
    pub(in crate::scheduler) fn narrow_except_groups(&self, open: &mut NodeSet) {
        open.intersect_with(&self.level.open);
        for filter in Filter::ALL {
            if filter.scope() != Scope::Domain {
                filter.narrow(self, open);
            }
        }
    }

    /// Returns the first node of a narrowed set that [has capacity](Self::has_capacity).
    pub(in crate::scheduler) fn first_fit(
        &self,
        open: &NodeSet,
        search: &mut DeviceSearch,
    ) -> Option<NodeId> {
        self.state
            .free()
            .first_fit(open.words(), &self.shape.requests, |node| {
                Filter::all_accept(self, node, search)
            })
    }

    /// Returns whether a node of a narrowed set passes the remaining checks.
    pub(in crate::scheduler) fn has_capacity(
        &self,
        node: NodeId,
        search: &mut DeviceSearch,
    ) -> bool {
        self.state.free().fits(node, &self.shape.requests) && Filter::all_accept(self, node, search)
    }

    /// Returns whether a device selector fails on a node that matches the pod's selectors and tolerations, and that has
    /// capacity. kube-scheduler also evaluates the nodes that only preferences or the planning rules exclude. Topology
    /// groups are not considered.
    fn selector_fails(&self) -> bool {
        let levels = self.state.levels();
        let mut search = DeviceSearch::default();

        devices::nodes_with_failing_selector(self).any(|node| {
            let is_evaluated = self.state.present().contains(node)
                && levels.required(self.pod).open.contains(node)
                && self.info.only_on.is_none_or(|only_node| only_node == node);
            is_evaluated && !self.has_capacity(node, &mut search) && search.selector_failed()
        })
    }

    /// Returns whether a device selector fails on one of these nodes, regardless of their capacity.
    pub(in crate::scheduler) fn selector_fails_on(&self, open: &NodeSet) -> bool {
        devices::nodes_with_failing_selector(self)
            .any(|node| open.contains(node) && devices::selector_fails(self, node))
    }

    /// Returns the nodes that pass each filter, in the order of [`Filter::ALL`].
    pub(in crate::scheduler) fn passing_by_filter(&self) -> [(Filter, NodeSet); Filter::ALL.len()] {
        let mut candidates = self.cluster.selection.all();
        Filter::ALL.map(|filter| {
            let passing = filter.passing(self, &candidates);
            candidates.intersect_with(&passing);
            (filter, passing)
        })
    }

    /// Explains why a filter rejects `nodes`. The details are those of the [example node](Filter::example_node).
    pub(in crate::scheduler) fn refusal_message(&self, filter: Filter, nodes: &[NodeId]) -> String {
        let Some(node) = filter.example_node(self, nodes) else {
            return "no other node is available for the pod".to_owned();
        };

        match filter.explain(self, nodes, node) {
            Some(Explanation::Example(message)) if nodes.len() > 1 => {
                format!("{message} ({} nodes fail this check)", nodes.len())
            }
            Some(Explanation::Example(message) | Explanation::Complete(message)) => message,
            None => {
                let nodes = describe_nodes(self.cluster, nodes, node);
                let check = filter.reason().as_str();
                format!("the pod fails the {check} check on {nodes}")
            }
        }
    }
}
