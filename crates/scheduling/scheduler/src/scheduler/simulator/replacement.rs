//! Places pods on the single replacement node that a command (a set of nodes to remove) can launch.

use crate::scheduler::limits::Isolation;
use belay_kube_rules::labels::ZONE;

use super::{Cause, Simulator};
use crate::ids::PodId;
use crate::model::Node;
use crate::model::requirement::Requirement;
use crate::new_node::{LimitUsage, NewNode, host_name};
use crate::scheduler::filters::NewNodeError;
use crate::scheduler::level::Level;

impl Simulator<'_> {
    /// Places the pod on the new node, and launches that node if needed. Returns false if no pool has a suitable node,
    /// and [`Cause::SecondNode`] if only another new node would accept the pod.
    pub(super) fn put_on_new_node(&mut self, pod: PodId, level: &Level) -> Result<bool, Cause> {
        if let Some(node) = self.state.new_node()
            && let Ok(node) = self.cycle(pod, level).with_pod(node)
        {
            self.state.bind_to_replacement(pod, node);
            return Ok(true);
        }

        let mut templates = 0..self.cluster.offers.templates.len() as u32;
        let launched = templates.find_map(|template| self.try_template(template, pod, level).ok());
        let Some(node) = launched else {
            return Ok(false);
        };
        if self.state.new_node().is_some() {
            return Err(Cause::SecondNode);
        }

        self.state.bind_to_replacement(pod, node);
        Ok(true)
    }

    /// Returns the most actionable reason why a template launches no node for a pod, and that template. Returns `None`
    /// if no template refuses the pod.
    pub(super) fn refused_by_pools(
        &self,
        pod: PodId,
        level: &Level,
    ) -> Option<(NewNodeError, u32)> {
        let template_count = self.cluster.offers.templates.len() as u32;
        (0..template_count)
            .filter_map(|template| {
                let refusal = self.try_template(template, pod, level).err()?;
                Some((refusal, template))
            })
            .min_by_key(|&(refusal, template)| (rank(refusal), template))
    }

    /// Returns a template's next node with the pod on it.
    fn try_template(
        &self,
        template: u32,
        pod: PodId,
        level: &Level,
    ) -> Result<NewNode, NewNodeError> {
        let name = host_name(self.launched + u32::from(self.state.new_node().is_some()));
        let freed = if self.bounds.counts_removed_nodes {
            Vec::new()
        } else {
            [&*self.committed_removals, self.state.removed()].concat()
        };
        let mut node =
            NewNode::within_limits(self.cluster, template, &freed, &LimitUsage::default(), name)
                .ok_or(NewNodeError::PoolLimits)?;

        if self.bounds.isolation != Isolation::None && !self.state.removed().is_empty() {
            self.apply_isolation(&mut node)?;
        }
        self.cycle(pod, level).with_pod(&node)
    }

    /// Rejects a new node unless a removed node is in its pool. With [`Isolation::NodePoolAzStrict`], also restricts
    /// the new node to the zones of that pool's removed nodes.
    fn apply_isolation(&self, node: &mut NewNode) -> Result<(), NewNodeError> {
        let cluster = self.cluster;
        let pool = cluster.offers.templates[node.template as usize].pool;
        let removed_in_pool: Vec<&Node> = self
            .state
            .removed()
            .iter()
            .map(|removed| &cluster.nodes[*removed])
            .filter(|removed| removed.pool == Some(pool))
            .collect();
        if removed_in_pool.is_empty() {
            return Err(NewNodeError::Isolation);
        }

        if self.bounds.isolation == Isolation::NodePoolAzStrict
            && let Some(key) = cluster.names.find(ZONE)
        {
            let zones = removed_in_pool
                .iter()
                .filter_map(|removed| removed.zone)
                .collect();
            node.requirements
                .add(&cluster.names, key, &Requirement::one_of(zones));
        }
        Ok(())
    }
}

/// Returns a lower rank for a refusal that is more actionable.
fn rank(refusal: NewNodeError) -> u8 {
    match refusal {
        NewNodeError::PoolLimits => 0,
        NewNodeError::NoInstanceType | NewNodeError::Conflict(_) | NewNodeError::Devices => 1,
        NewNodeError::Isolation => 3,
        _ => 2,
    }
}
