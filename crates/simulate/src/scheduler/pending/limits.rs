//! The limits that stop an autoscaler from adding a node for a pending pod.

use belay_objects::quantity::humanize;
use belay_plan_types::{Reason, ReasonDetail};

use super::Scheduler;
use crate::ids::PodId;
use crate::model::offers::Template;
use crate::model::{PoolKind, Resource};
use crate::new_node::LimitUsage;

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

    /// Returns whether the template's node group has reached its maximum size, including the new nodes.
    pub(super) fn is_at_max_size(&self, template: &Template) -> bool {
        template.max_size.is_some_and(|index| {
            let size = &self.state.cluster.offers.max_sizes[index];
            size.max
                .is_none_or(|max| size.nodes + self.launched_by_max_size[index] >= max)
        })
    }

    /// Explains why a node group adds no node for the pod, even if the pod fits on one.
    pub(super) fn group_refusal(&self, template: &Template, pod: PodId) -> Option<ReasonDetail> {
        let cluster = self.state.cluster;
        let message = if self.is_ignored_by(template, pod) {
            format!(
                "Cluster Autoscaler adds no node for an expendable pod: priority {} is below \
                 --expendable-pods-priority-cutoff={}",
                cluster.pods[pod].priority, self.expendable_below
            )
        } else {
            let index = template
                .max_size
                .filter(|_| self.is_at_max_size(template))?;
            let size = &cluster.offers.max_sizes[index];
            let name = cluster.pool_name(template.pool);
            let zone = size
                .zone
                .as_ref()
                .map(|zone| format!(" in {zone}"))
                .unwrap_or_default();
            match (size.max, self.launched_by_max_size[index]) {
                (None, _) => {
                    format!(
                        "node group {name} is not autoscaled: Cluster Autoscaler's status does not list it"
                    )
                }
                (Some(max), 0) => {
                    format!("node group {name} is at its maximum size of {max}{zone}")
                }
                (Some(max), launched) => format!(
                    "node group {name} would exceed its maximum size of {max}{zone}: its size is {}, and other pods \
                     need {launched} more",
                    size.nodes
                ),
            }
        };
        Some(ReasonDetail {
            reason: Reason::PoolLimits,
            message,
        })
    }

    /// Returns whether the NodePool's limits leave too little for the pod, regardless of the instance type.
    pub(super) fn exceeds_limits(
        &self,
        template: &Template,
        used: &LimitUsage,
        pod: PodId,
    ) -> bool {
        // Every node has CPU and memory.
        let least = |resource: Resource| {
            self.request(pod, resource)
                .max(i64::from(resource < Resource::PODS))
        };
        template.nodes_left.is_some_and(|left| left <= used.nodes)
            || used
                .remaining(template)
                .any(|(resource, left)| least(resource) > left)
    }

    /// Names the NodePool's limits that the smallest suitable instance type exceeds, or otherwise all of its limits.
    pub(super) fn limits_refusal(
        &self,
        template: &Template,
        used: &LimitUsage,
        pod: PodId,
    ) -> ReasonDetail {
        let cluster = self.state.cluster;
        let requests = &cluster.shape(&cluster.pods[pod]).requests;
        let types = template
            .types
            .iter()
            .map(|(index, _)| &cluster.offers.types[*index as usize]);
        let suitable = types.filter(|one| {
            requests
                .iter()
                .all(|(resource, amount)| *amount <= one.allocatable[resource.0 as usize])
        });
        let limit = |name: &str| {
            cluster.pools[template.pool]
                .object
                .as_ref()?
                .spec
                .limits
                .get(name)
                .copied()
        };
        let mut limits: Vec<(bool, String)> = Vec::new();
        if let Some((left, limit)) = template.nodes_left.zip(limit("nodes")) {
            let left = left - used.nodes;
            let limit = limit.units();
            limits.push((
                left <= 0,
                format!(
                    "limits.nodes is {limit}, with {} in use",
                    limit.saturating_sub(left)
                ),
            ));
        }
        for (resource, left) in used.remaining(template) {
            let name = cluster.text(cluster.resources[resource.0 as usize]);
            let limit = limit(name).unwrap_or_default().milli();
            let smallest = suitable
                .clone()
                .map(|one| one.capacity[resource.0 as usize])
                .min();
            let needed = smallest.unwrap_or_else(|| self.request(pod, resource));
            let is_exceeded = needed > left;
            // Without a known instance type, only the pod's request is known, and the node is larger.
            let bound = if smallest.is_some() { "" } else { "at least " };
            let [limit, used, needed] =
                [limit, limit.saturating_sub(left), needed].map(|amount| humanize(name, amount));
            limits.push((
                is_exceeded,
                format!("limits.{name} is {limit}, with {used} in use and {bound}{needed} needed"),
            ));
        }
        if limits.iter().any(|(is_exceeded, _)| *is_exceeded) {
            limits.retain(|(is_exceeded, _)| *is_exceeded);
        }
        let limits: Vec<String> = limits.into_iter().map(|(_, clause)| clause).collect();
        let message = format!(
            "a suitable new node would exceed the NodePool's limits: {}",
            limits.join("; ")
        );
        ReasonDetail {
            reason: Reason::PoolLimits,
            message,
        }
    }

    pub(super) fn request(&self, pod: PodId, resource: Resource) -> i64 {
        let cluster = self.state.cluster;
        let mut requests = cluster.shape(&cluster.pods[pod]).requests.iter();
        requests
            .find(|(other, _)| *other == resource)
            .map_or(0, |(_, amount)| *amount)
    }
}
