//! Converts what the rules for scale-downs and node removals read: nodes, budgets and the restarts of containers.

use belay_objects::{IntOrText, Node, Pod, PodCondition, PodDisruptionBudget};
use k8s_openapi::api::policy::v1 as policy;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::{label_selector, non_empty, object_meta};
use crate::subset::{
    ContainerState, ContainerStatus, InitContainer, NodeStatus, NodeSubset, PodSubset, StateDetails,
};

impl PodSubset {
    /// Like the conversion with `From`, but includes the nominated node and the restarts of containers.
    pub fn with_restarts(pod: &Pod) -> Self {
        let Pod { spec, status, .. } = pod;
        let mut subset = Self::from(pod);

        subset.spec.init_containers = spec.init_containers.iter().map(init_container).collect();
        subset.status.nominated_node_name = non_empty(&status.nominated_node_name);
        subset.status.container_statuses = container_statuses(&status.container_statuses);
        subset.status.init_container_statuses = container_statuses(&status.init_container_statuses);
        subset
    }
}

fn init_container(container: &belay_objects::Container) -> InitContainer {
    InitContainer {
        name: container.name.clone(),
        restart_policy: non_empty(&container.restart_policy),
    }
}

fn container_statuses(statuses: &[belay_objects::ContainerStatus]) -> Vec<ContainerStatus> {
    statuses.iter().map(container_status).collect()
}

fn container_status(status: &belay_objects::ContainerStatus) -> ContainerStatus {
    let running = status.state.running.started_at.map(|at| StateDetails {
        started_at: Some(Time(at)),
        ..StateDetails::default()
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
    fn from(node: &Node) -> Self {
        let conditions = node.status.conditions.iter().map(node_condition).collect();

        Self {
            metadata: object_meta(&node.metadata),
            spec: node.spec.clone(),
            status: NodeStatus { conditions },
        }
    }
}

fn node_condition(condition: &belay_objects::Condition) -> PodCondition {
    PodCondition {
        type_: condition.type_.clone(),
        status: condition.status.clone(),
        ..PodCondition::default()
    }
}

/// Converts a budget to the type of the API. The result has no counts of healthy pods, because the input omits them.
pub fn budget(budget: &PodDisruptionBudget) -> policy::PodDisruptionBudget {
    let PodDisruptionBudget {
        metadata,
        spec,
        status,
    } = budget;

    policy::PodDisruptionBudget {
        metadata: object_meta(metadata),
        spec: Some(policy::PodDisruptionBudgetSpec {
            selector: spec.selector.as_ref().map(label_selector),
            min_available: spec.min_available.as_ref().map(int_or_string),
            max_unavailable: spec.max_unavailable.as_ref().map(int_or_string),
            unhealthy_pod_eviction_policy: non_empty(&spec.unhealthy_pod_eviction_policy),
        }),
        status: Some(policy::PodDisruptionBudgetStatus {
            disruptions_allowed: Some(status.disruptions_allowed),
            conditions: Some(
                status
                    .conditions
                    .iter()
                    .filter_map(budget_condition)
                    .collect(),
            ),
            ..<_>::default()
        }),
    }
}

/// Returns `None` for a condition without a time, which the type of the API requires.
fn budget_condition(condition: &belay_objects::Condition) -> Option<Condition> {
    Some(Condition {
        type_: condition.type_.clone(),
        status: condition.status.clone(),
        reason: condition.reason.clone(),
        last_transition_time: Time(condition.last_transition_time?),
        message: String::new(),
        observed_generation: None,
    })
}

fn int_or_string(value: &IntOrText) -> IntOrString {
    match value {
        IntOrText::Int(count) => IntOrString::Int(*count),
        IntOrText::Text(text) => IntOrString::String(text.clone()),
    }
}
