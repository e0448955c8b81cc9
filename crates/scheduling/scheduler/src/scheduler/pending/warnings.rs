//! Warns about what the placement of pending pods assumed about node groups and autoscalers.

use std::collections::BTreeSet;

use belay_messages::wording::abbreviated_list;
use belay_messages::{Warning, WarningReason};

use super::Scheduler;
use crate::model::autoscaler::EMPTY_GROUP_ADVICE;
use crate::model::{Cluster, PoolKind};

/// The kinds of pods that were not placed, although a new node could have helped.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Unplaced {
    pub(super) has_any_pod: bool,
    /// No known pool has suitable nodes for a pod.
    pub(super) has_pod_without_pool: bool,
    pub(super) has_expendable_pod: bool,
}

impl Scheduler<'_> {
    /// Returns the warnings about the cluster model and the placements. Before this, call [`Self::undecidable`] for
    /// each pod that was not placed.
    pub(crate) fn warnings(&self) -> Vec<Warning> {
        let mut warnings = self.state.cluster.assumptions.clone();
        warnings.extend(self.unknown_max_sizes());
        warnings.extend(self.nodes_without_group());
        warnings.extend(self.unknown_groups());
        warnings.extend(self.assumed_cutoff());
        warnings.extend(self.uncertain_choice.clone());
        warnings.extend(self.state.volume_warnings());
        warnings
    }

    fn unknown_max_sizes(&self) -> Option<Warning> {
        let cluster = self.state.cluster;
        let mut groups = BTreeSet::new();
        for (template, launched) in cluster.offers.templates.iter().zip(&self.usage.by_template) {
            let is_node_group = cluster.pools[template.pool].kind == PoolKind::NodeGroup;
            if is_node_group && launched.nodes > 0 && template.max_size.is_none() {
                groups.insert(cluster.pool_name(template.pool));
            }
        }
        if groups.is_empty() {
            return None;
        }

        let groups = Vec::from_iter(groups);
        let message = format!(
            "The input does not show the maximum size of node group{} {}, so Belay assumes none. Cluster Autoscaler \
             reports it in the ConfigMap kube-system/cluster-autoscaler-status.",
            if groups.len() == 1 { "" } else { "s" },
            abbreviated_list(&groups)
        );
        Some(Warning::new(WarningReason::GroupLimitUnknown, message).with_objects(groups))
    }

    fn nodes_without_group(&self) -> Option<Warning> {
        if !self.unplaced.has_any_pod {
            return None;
        }

        let cluster = self.state.cluster;
        let nodes: Vec<&str> = cluster
            .nodes
            .iter()
            .filter(|node| node.ignored_because.is_none())
            .filter(|node| node.pool.is_none() || cluster.has_inferred_groups)
            .map(|node| cluster.text(node.name))
            .collect();
        if nodes.is_empty() {
            return None;
        }

        let message = format!(
            "No known label shows the node group of {}, so no new nodes like these were considered. If an autoscaler \
             adds such nodes, pass --group-label with the label that identifies their group.",
            abbreviated_list(&nodes)
        );
        Some(Warning::new(WarningReason::GroupLimitUnknown, message).with_objects(nodes))
    }

    fn unknown_groups(&self) -> Option<Warning> {
        let cluster = self.state.cluster;
        let may_have_unknown_groups =
            has_node_groups(cluster) && !cluster.autoscaler.lists_all_groups;
        if !self.unplaced.has_pod_without_pool || !may_have_unknown_groups {
            return None;
        }

        let message = format!(
            "Node groups that are scaled to zero and have no saved node were not considered. To check one, \
             {EMPTY_GROUP_ADVICE}."
        );
        Some(Warning::new(WarningReason::GroupLimitUnknown, message))
    }

    fn assumed_cutoff(&self) -> Option<Warning> {
        if !self.unplaced.has_expendable_pod || self.state.cluster.autoscaler.is_cutoff_known() {
            return None;
        }

        let message = format!(
            "Cluster Autoscaler's --expendable-pods-priority-cutoff could not be read, so its default of {} was \
             assumed. To use another value, add the autoscaler's pod to the input.",
            self.expendable_below
        );
        Some(Warning::new(WarningReason::AssumedSetting, message))
    }
}

/// Returns whether the cluster has node groups that Belay did not form by instance type or size.
pub(super) fn has_node_groups(cluster: &Cluster) -> bool {
    !cluster.has_inferred_groups
        && cluster
            .pools
            .iter()
            .any(|pool| pool.kind == PoolKind::NodeGroup)
}
