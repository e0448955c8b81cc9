//! Counts the nodes that Karpenter launches because it provisions for both a held pod and its replacement
//! ([`belay_decide::handover::do_not_disrupt`]).

use belay_decide::handover::do_not_disrupt::MIN_KARPENTER_MINOR;
use belay_plan_types::{Warning, WarningReason};
use belay_simulate::drain::{NodeIndex, PodIndex};

use super::Run;
use super::eviction::Denial;
use super::health::Stage;

impl Run<'_> {
    /// Records each drained node whose held pods Karpenter provisions for, and that fit on no existing node.
    pub(super) fn count_extra_nodes(&mut self) {
        if !self
            .drains
            .values()
            .any(|drain| drain.rollout.uses_node_pools)
        {
            return;
        }
        let is_counted = |pod: PodIndex| {
            let handover = self.inventory.pod(pod).handover;
            let can_mark_pod = handover.is_some_and(|handover| handover.can_mark_pod);
            !can_mark_pod || self.outdated_karpenter().is_some()
        };
        let held = self.denied.iter().filter_map(|(pod, denial)| {
            match (denial, self.replica(pod).stage) {
                (Denial::Handover { surge: Some(_), .. }, Stage::Bound(node))
                    if is_counted(pod) =>
                {
                    Some((pod, node))
                }
                _ => None,
            }
        });
        let (pods, nodes): (Vec<PodIndex>, Vec<NodeIndex>) = held.unzip();
        let placements = nodes.into_iter().zip(self.state.try_together(&pods));
        self.extra_nodes.extend(
            placements
                .filter(|(_, placement)| placement.is_none())
                .map(|(node, _)| node),
        );
    }

    fn outdated_karpenter(&self) -> Option<u16> {
        self.inventory
            .karpenter_minor
            .filter(|minor| *minor < MIN_KARPENTER_MINOR)
    }

    pub(crate) fn extra_node_warning(&self) -> Option<Warning> {
        let nodes: Vec<String> = self
            .extra_nodes
            .iter()
            .map(|node| self.node_name(*node))
            .collect();
        let advice = match self.outdated_karpenter() {
            Some(minor) => format!("Upgrade Karpenter from 1.{minor} to 1.{MIN_KARPENTER_MINOR}"),
            None => "Enable `evictionHold.detach.enabled`".to_owned(),
        };
        let message = format!(
            "Karpenter is expected to launch an extra node for {} of the drained nodes, such as {}, because it provisions \
             for both a held pod and its replacement. If it then consolidates those nodes, the pod can move twice more, the last \
             time without a handover. {advice} to prevent that.",
            nodes.len(),
            nodes.first()?
        );
        Some(Warning::new(WarningReason::ExtraNode, message).with_objects(nodes))
    }
}
