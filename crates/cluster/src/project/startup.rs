//! Projects how long a pod took to start, or how far its start has advanced.

#[cfg(test)]
mod tests;

use belay_decide::view::{Gate, Starting, Startup};
use jiff::Timestamp;

use crate::watch::subset::{Condition, ContainerStatus, PodSubset};

/// Container state reasons of a pod that starts normally (`pkg/kubelet/kubelet_pods.go`).
pub(super) const NORMAL_REASONS: [&str; 3] = ["ContainerCreating", "PodInitializing", "Completed"];

/// A container can crash once, for example because a sidecar was not ready, and still start normally.
const TOLERATED_RESTARTS: i32 = 1;

/// Projects a pod's start.
pub(super) fn view(pod: &PodSubset) -> Startup {
    let true_since = |type_: &str| {
        let is_true =
            |condition: &&Condition| condition.type_ == type_ && condition.status == "True";
        pod.status
            .conditions
            .iter()
            .find(is_true)
            .map(|it| it.last_transition_time.as_ref().map(|time| time.0))
    };
    let scheduled_at = true_since("PodScheduled").flatten();
    let Some(began_at) =
        scheduled_at.or(pod.metadata.creation_timestamp.as_ref().map(|time| time.0))
    else {
        return Startup::Unknown;
    };
    match true_since("Ready") {
        Some(ready_at) => ready_at
            .and_then(|at| duration(pod, began_at, at))
            .map_or(Startup::Unknown, Startup::Took),
        // Finished pods are numerous, and replace nothing.
        None if matches!(pod.status.phase.as_deref(), Some("Succeeded" | "Failed")) => {
            Startup::Unknown
        }
        None => Startup::Underway(Box::new(starting(pod, began_at))),
    }
}

fn containers(pod: &PodSubset) -> impl Iterator<Item = &ContainerStatus> + Clone {
    pod.status
        .init_container_statuses
        .iter()
        .chain(&pod.status.container_statuses)
}

fn running_since(container: &ContainerStatus) -> Option<Timestamp> {
    Some(container.state.running.as_ref()?.started_at.as_ref()?.0)
}

/// Returns when a container last started, even if it has exited since.
fn last_start(container: &ContainerStatus) -> Option<Timestamp> {
    running_since(container)
        .or_else(|| Some(container.state.terminated.as_ref()?.started_at.as_ref()?.0))
}

/// Returns the seconds that a ready pod needed. After a restart, only the start of the restarted container is known.
fn duration(pod: &PodSubset, scheduled_at: Timestamp, ready_at: Timestamp) -> Option<u32> {
    let restarts = containers(pod)
        .filter(|container| container.restart_count > 0)
        .filter_map(running_since);
    let began_at = restarts
        .filter(|at| *at <= ready_at)
        .fold(scheduled_at, Timestamp::max);
    ready_at.duration_since(began_at).as_secs().try_into().ok()
}

fn starting(pod: &PodSubset, began_at: Timestamp) -> Starting {
    let first_starts = containers(pod)
        .filter(|it| it.restart_count <= TOLERATED_RESTARTS)
        .filter_map(last_start);
    let completions = pod
        .status
        .init_container_statuses
        .iter()
        .filter_map(|container| {
            let state = container
                .state
                .terminated
                .as_ref()
                .filter(|it| it.reason.as_deref() == Some("Completed"))?;
            Some(state.finished_at.as_ref()?.0)
        });
    let is_sidecar = |name: &str| {
        pod.spec
            .init_containers
            .iter()
            .any(|it| it.name == name && it.restart_policy.as_deref() == Some("Always"))
    };
    let mut init_containers = pod.status.init_container_statuses.iter();
    Starting {
        since: first_starts
            .chain(completions)
            .fold(began_at, Timestamp::max),
        is_nominated: pod
            .status
            .nominated_node_name
            .as_ref()
            .is_some_and(|name| !name.is_empty()),
        is_failing: containers(pod).any(is_failing),
        init_container: init_containers
            .find(|container| container.state.running.is_some() && !is_sidecar(&container.name))
            .map(|container| container.name.as_str().into()),
        gate: closed_gate(pod),
    }
}

fn closed_gate(pod: &PodSubset) -> Option<Gate> {
    let condition = |type_: &str| super::condition(&pod.status.conditions, type_);
    let is_true =
        |type_: &str| condition(type_).is_some_and(|condition| condition.status == "True");
    if condition("PodScheduled")
        .is_some_and(|scheduled| scheduled.reason.as_deref() == Some("SchedulingGated"))
    {
        return Some(Gate::Scheduling);
    }
    let is_closed = pod
        .spec
        .readiness_gates
        .iter()
        .any(|gate| !is_true(&gate.condition_type));
    (is_closed && is_true("ContainersReady")).then_some(Gate::Readiness)
}

fn is_failing(container: &ContainerStatus) -> bool {
    let state = &container.state;
    let is_completed = state
        .terminated
        .as_ref()
        .is_some_and(|it| it.reason.as_deref() == Some("Completed"));
    let waiting_reason = state
        .waiting
        .as_ref()
        .and_then(|waiting| waiting.reason.as_deref());
    waiting_reason.is_some_and(|reason| !NORMAL_REASONS.contains(&reason))
        || container.restart_count > TOLERATED_RESTARTS && !is_completed
}
