//! Converts what the rules for scale-downs and node removals read: nodes, budgets and the restarts of containers.

use belay_objects::{Node, Pod, PodDisruptionBudget};
use k8s_openapi::api::policy::v1 as policy;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use super::{label_selector, non_empty, object_meta};
use crate::watch::subset::{
    ConditionWithMessage, ContainerState, ContainerStatus, InitContainer, NodeSpec, NodeStatus,
    NodeSubset, PodSubset, StateDetails, Taint,
};

impl PodSubset {
    /// Like the conversion with `From`, but includes the nominated node and the restarts of containers.
    pub fn with_restarts(pod: &Pod) -> Self {
        let init_container = |container: &belay_objects::Container| InitContainer {
            name: container.name.clone(),
            restart_policy: non_empty(&container.restart_policy),
        };
        let mut subset = Self::from(pod);
        subset.spec.init_containers = pod
            .spec
            .init_containers
            .iter()
            .map(init_container)
            .collect();
        subset.status.nominated_node_name = non_empty(&pod.status.nominated_node_name);
        subset.status.container_statuses = pod
            .status
            .container_statuses
            .iter()
            .map(container_status)
            .collect();
        subset.status.init_container_statuses = pod
            .status
            .init_container_statuses
            .iter()
            .map(container_status)
            .collect();
        subset
    }
}

fn container_status(status: &belay_objects::ContainerStatus) -> ContainerStatus {
    let running = status.state.running.started_at.map(|at| StateDetails {
        started_at: Some(Time(at)),
        ..<_>::default()
    });
    let state = ContainerState {
        running,
        ..ContainerState::default()
    };
    ContainerStatus {
        name: status.name.clone(),
        restart_count: status.restart_count,
        state,
    }
}

impl From<&Node> for NodeSubset {
    fn from(
        Node {
            metadata,
            spec,
            status,
        }: &Node,
    ) -> Self {
        let condition = |condition: &belay_objects::Condition| ConditionWithMessage {
            type_: condition.type_.clone(),
            status: condition.status.clone(),
            reason: non_empty(&condition.reason),
            message: None,
        };
        let taints = spec
            .taints
            .iter()
            .map(|taint| Taint {
                key: taint.key.clone(),
            })
            .collect();
        Self {
            metadata: object_meta(metadata),
            spec: NodeSpec {
                unschedulable: spec.unschedulable,
                taints,
            },
            status: NodeStatus {
                conditions: status.conditions.iter().map(condition).collect(),
            },
        }
    }
}

/// Returns the fields of a budget that projections read, in the type of the API. That type requires the time of each
/// condition, so conditions without one are omitted.
pub fn budget(
    PodDisruptionBudget {
        metadata,
        spec,
        status,
    }: &PodDisruptionBudget,
) -> policy::PodDisruptionBudget {
    let condition = |condition: &belay_objects::Condition| {
        Some(Condition {
            type_: condition.type_.clone(),
            status: condition.status.clone(),
            reason: condition.reason.clone(),
            last_transition_time: Time(condition.last_transition_time?),
            message: String::new(),
            observed_generation: None,
        })
    };
    policy::PodDisruptionBudget {
        metadata: object_meta(metadata),
        spec: Some(policy::PodDisruptionBudgetSpec {
            selector: spec.selector.as_ref().map(label_selector),
            unhealthy_pod_eviction_policy: non_empty(&spec.unhealthy_pod_eviction_policy),
            ..<_>::default()
        }),
        status: Some(policy::PodDisruptionBudgetStatus {
            disruptions_allowed: Some(status.disruptions_allowed),
            conditions: Some(status.conditions.iter().filter_map(condition).collect()),
            ..<_>::default()
        }),
    }
}
