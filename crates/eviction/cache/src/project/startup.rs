//! Projects how long a pod took to start, or how far its start has advanced.

#[cfg(test)]
mod tests;

use belay_holds::view::{Starting, Startup};
use belay_objects::PodCondition;
use jiff::Timestamp;

use crate::subset::{ContainerStatus, PodSubset};

/// Container state reasons of a pod that starts normally (`pkg/kubelet/kubelet_pods.go`).
pub(super) const NORMAL_REASONS: [&str; 3] = ["ContainerCreating", "PodInitializing", "Completed"];

/// A container can crash once, for example because a sidecar was not ready, and still start normally.
const TOLERATED_RESTARTS: i32 = 1;

/// Projects a pod's start.
pub(super) fn view(pod: &PodSubset) -> Startup {
    let scheduled_at = true_condition(pod, "PodScheduled").and_then(transition_time);
    let created_at = pod.metadata.creation_timestamp.as_ref().map(|time| time.0);
    let Some(began_at) = scheduled_at.or(created_at) else {
        return Startup::Unknown;
    };

    if let Some(ready) = super::readiness(pod).filter(|ready| ready.status == "True") {
        return transition_time(ready)
            .and_then(|ready_at| duration(pod, began_at, ready_at))
            .map_or(Startup::Unknown, Startup::Took);
    }

    // Finished pods are numerous, and replace nothing.
    if matches!(pod.status.phase.as_deref(), Some("Succeeded" | "Failed")) {
        return Startup::Unknown;
    }
    Startup::Underway(Box::new(starting(pod, began_at)))
}

fn true_condition<'a>(pod: &'a PodSubset, type_: &str) -> Option<&'a PodCondition> {
    let mut conditions = pod.status.conditions.iter();
    conditions.find(|condition| condition.type_ == type_ && condition.status == "True")
}

fn transition_time(condition: &PodCondition) -> Option<Timestamp> {
    condition.last_transition_time
}

fn containers(pod: &PodSubset) -> impl Iterator<Item = &ContainerStatus> + Clone {
    pod.status
        .init_container_statuses
        .iter()
        .chain(&pod.status.container_statuses)
}

fn running_since(container: &ContainerStatus) -> Option<Timestamp> {
    let running = container.state.running.as_ref()?;
    running.started_at.as_ref().map(|time| time.0)
}

/// Returns when a container last started, even if it has exited since.
fn last_start(container: &ContainerStatus) -> Option<Timestamp> {
    running_since(container).or_else(|| {
        let terminated = container.state.terminated.as_ref()?;
        terminated.started_at.as_ref().map(|time| time.0)
    })
}

fn is_completed(container: &ContainerStatus) -> bool {
    let terminated = container.state.terminated.as_ref();
    terminated.is_some_and(|state| state.reason.as_deref() == Some("Completed"))
}

pub(super) fn finished_at(container: &ContainerStatus) -> Option<Timestamp> {
    let terminated = container.state.terminated.as_ref()?;
    terminated.finished_at.as_ref().map(|time| time.0)
}

/// Returns the seconds that a ready pod needed. After a restart, only the start of the restarted container is known.
fn duration(pod: &PodSubset, scheduled_at: Timestamp, ready_at: Timestamp) -> Option<u32> {
    let began_at = containers(pod)
        .filter(|container| container.restart_count > 0)
        .filter_map(running_since)
        .filter(|at| *at <= ready_at)
        .fold(scheduled_at, Timestamp::max);
    ready_at.duration_since(began_at).as_secs().try_into().ok()
}

/// Describes the progress of a pod that is not ready.
fn starting(pod: &PodSubset, began_at: Timestamp) -> Starting {
    let init_containers = &pod.status.init_container_statuses;

    let first_starts = containers(pod)
        .filter(|container| container.restart_count <= TOLERATED_RESTARTS)
        .filter_map(last_start);
    let completions = init_containers
        .iter()
        .filter(|container| is_completed(container))
        .filter_map(finished_at);
    let last_progress = first_starts
        .chain(completions)
        .fold(began_at, Timestamp::max);

    let running_init_container = init_containers
        .iter()
        .find(|container| container.state.running.is_some() && !is_sidecar(pod, &container.name));
    let nominated_node = pod.status.nominated_node_name.as_ref();

    Starting {
        since: last_progress,
        is_nominated: nominated_node.is_some_and(|name| !name.is_empty()),
        is_failing: containers(pod).any(is_failing),
        is_backing_off: containers(pod).any(is_backing_off),
        init_container: running_init_container.map(|container| container.name.as_str().into()),
        is_gated: is_gated(pod),
    }
}

/// Returns whether the init container with this name is a sidecar.
fn is_sidecar(pod: &PodSubset, name: &str) -> bool {
    pod.spec.init_containers.iter().any(|container| {
        container.name == name && container.restart_policy.as_deref() == Some("Always")
    })
}

fn is_gated(pod: &PodSubset) -> bool {
    let scheduled = super::condition(&pod.status.conditions, "PodScheduled");
    scheduled.is_some_and(|scheduled| scheduled.reason == "SchedulingGated")
}

/// The kubelet reports `CrashLoopBackOff` only at its next sync after the container has exited.
fn is_backing_off(container: &ContainerStatus) -> bool {
    let state = &container.state;
    match &state.waiting {
        Some(waiting) => waiting.reason.as_deref() == Some("CrashLoopBackOff"),
        None => state.terminated.is_some() && is_failing(container),
    }
}

fn is_failing(container: &ContainerStatus) -> bool {
    let waiting = container.state.waiting.as_ref();
    let has_error = waiting
        .and_then(|waiting| waiting.reason.as_deref())
        .is_some_and(|reason| !NORMAL_REASONS.contains(&reason));
    let keeps_restarting = container.restart_count > TOLERATED_RESTARTS && !is_completed(container);

    has_error || keeps_restarting
}
