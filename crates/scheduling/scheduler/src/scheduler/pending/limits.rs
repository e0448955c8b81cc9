//! The limits that stop an autoscaler from adding a node for a pending pod.

use belay_messages::{Reason, ReasonDetail};
use belay_objects::Quantity;
use belay_objects::quantity::humanize;

use super::Scheduler;
use crate::ids::PodId;
use crate::model::offers::Template;
use crate::model::{Cluster, PoolKind, Resource};
use crate::new_node::LimitUsage;

/// One of a NodePool's limits, as a part of a message.
struct LimitClause {
    is_exceeded: bool,
    text: String,
}

impl Scheduler<'_> {
    /// Returns whether Cluster Autoscaler ignores the pod because of its priority (`core/utils/expendable.go`).
    pub(super) fn is_expendable(&self, pod: PodId) -> bool {
        self.state.cluster.pods[pod].priority < self.expendable_below
    }

    /// Returns whether the template's autoscaler ignores the pod. Karpenter has no priority cutoff.
    pub(super) fn is_ignored_by(&self, template: &Template, pod: PodId) -> bool {
        self.is_expendable(pod)
            && self.state.cluster.pools[template.pool].kind == PoolKind::NodeGroup
    }

    /// Returns whether the template's node group has reached its maximum size, including the new nodes. This is always
    /// true for a group that Cluster Autoscaler's status does not list.
    pub(super) fn is_at_max_size(&self, template: &Template) -> bool {
        let Some(index) = template.max_size else {
            return false;
        };
        let size = &self.state.cluster.offers.max_sizes[index];
        size.max
            .is_none_or(|max| size.nodes + self.usage.by_max_size[index] >= max)
    }

    /// Explains why a node group adds no node for the pod, even if the pod fits on one.
    pub(super) fn group_refusal(&self, template: &Template, pod: PodId) -> Option<ReasonDetail> {
        let message = if self.is_ignored_by(template, pod) {
            format!(
                "Cluster Autoscaler adds no node for an expendable pod: priority {} is below \
                 --expendable-pods-priority-cutoff={}",
                self.state.cluster.pods[pod].priority, self.expendable_below
            )
        } else if self.is_at_max_size(template) {
            self.explain_max_size(template)?
        } else {
            return None;
        };

        Some(ReasonDetail {
            reason: Reason::PoolLimits,
            message,
        })
    }

    /// Describes the maximum size that a node group has reached.
    fn explain_max_size(&self, template: &Template) -> Option<String> {
        let cluster = self.state.cluster;
        let index = template.max_size?;
        let size = &cluster.offers.max_sizes[index];
        let name = cluster.pool_name(template.pool);
        let zone = match &size.zone {
            Some(zone) => format!(" in {zone}"),
            None => String::new(),
        };

        let message = match (size.max, self.usage.by_max_size[index]) {
            (None, _) => format!(
                "node group {name} is not autoscaled: Cluster Autoscaler's status does not list it"
            ),
            (Some(max), 0) => format!("node group {name} is at its maximum size of {max}{zone}"),
            (Some(max), launched) => format!(
                "node group {name} would exceed its maximum size of {max}{zone}: its size is {}, and other pods need \
                 {launched} more",
                size.nodes
            ),
        };
        Some(message)
    }

    /// Returns whether the NodePool's limits leave too little for the pod, regardless of the instance type.
    pub(super) fn exceeds_limits(
        &self,
        template: &Template,
        used: &LimitUsage,
        pod: PodId,
    ) -> bool {
        if template.nodes_left.is_some_and(|left| left <= used.nodes) {
            return true;
        }

        used.remaining(template).any(|(resource, left)| {
            // Every node has CPU and memory, even if the pod requests none.
            let minimum = i64::from(Resource::CPU_AND_MEMORY.contains(&resource));
            self.state.request(pod, resource).max(minimum) > left
        })
    }

    /// Names the NodePool's limits that the smallest suitable instance type exceeds, or otherwise all of its limits.
    pub(super) fn limits_refusal(
        &self,
        template: &Template,
        used: &LimitUsage,
        pod: PodId,
    ) -> ReasonDetail {
        let mut clauses = Vec::from_iter(node_limit_clause(self.state.cluster, template, used));
        for (resource, left) in used.remaining(template) {
            clauses.push(self.resource_limit_clause(template, pod, resource, left));
        }
        if clauses.iter().any(|clause| clause.is_exceeded) {
            clauses.retain(|clause| clause.is_exceeded);
        }

        let limits: Vec<String> = clauses.into_iter().map(|clause| clause.text).collect();
        let message = format!(
            "a suitable new node would exceed the NodePool's limits: {}",
            limits.join("; ")
        );
        ReasonDetail {
            reason: Reason::PoolLimits,
            message,
        }
    }

    /// Describes the limit on a resource of which the NodePool has `left`.
    fn resource_limit_clause(
        &self,
        template: &Template,
        pod: PodId,
        resource: Resource,
        left: i64,
    ) -> LimitClause {
        let cluster = self.state.cluster;
        let name = cluster.text(cluster.resources[resource.0 as usize]);
        let limit = pool_limit(cluster, template, name)
            .unwrap_or_default()
            .milli();

        let (needed, bound) = match smallest_capacity(cluster, template, pod, resource) {
            Some(capacity) => (capacity, ""),
            // None of the template's instance types is large enough, so use the pod's request as a lower bound.
            None => (self.state.request(pod, resource), "at least "),
        };

        LimitClause {
            is_exceeded: needed > left,
            text: format!(
                "limits.{name} is {}, with {} in use and {bound}{} needed",
                humanize(name, limit),
                humanize(name, limit.saturating_sub(left)),
                humanize(name, needed)
            ),
        }
    }
}

/// Describes the NodePool's limit on the number of nodes, if it has one.
fn node_limit_clause(
    cluster: &Cluster,
    template: &Template,
    used: &LimitUsage,
) -> Option<LimitClause> {
    let limit = pool_limit(cluster, template, "nodes")?.units();
    let left = template.nodes_left? - used.nodes;
    let in_use = limit.saturating_sub(left);
    Some(LimitClause {
        is_exceeded: left <= 0,
        text: format!("limits.nodes is {limit}, with {in_use} in use"),
    })
}

/// Returns an entry of the NodePool's `spec.limits`.
fn pool_limit(cluster: &Cluster, template: &Template, name: &str) -> Option<Quantity> {
    let node_pool = cluster.pools[template.pool].object.as_ref()?;
    node_pool.spec.limits.get(name).copied()
}

/// Returns the lowest capacity of a resource among the template's instance types that are large enough for the pod.
fn smallest_capacity(
    cluster: &Cluster,
    template: &Template,
    pod: PodId,
    resource: Resource,
) -> Option<i64> {
    let requests = &cluster.shape(&cluster.pods[pod]).requests;
    let is_large_enough = |allocatable: &[i64]| {
        requests
            .iter()
            .all(|(requested, amount)| *amount <= allocatable[requested.0 as usize])
    };

    template
        .types
        .iter()
        .map(|(index, _)| &cluster.offers.types[*index as usize])
        .filter(|instance_type| is_large_enough(&instance_type.allocatable))
        .map(|instance_type| instance_type.capacity[resource.0 as usize])
        .min()
}
