//! Extracts the scheduler's or the kubelet's reason why a pod is not ready.

#[cfg(test)]
mod tests;

use super::startup::NORMAL_REASONS;
use super::{condition, truncate_message};
use crate::subset::{ContainerStatus, PodStatus};

/// Returns the scheduler's message for an unscheduled pod, or the state of the first failing container.
pub(super) fn describe(status: &PodStatus) -> Option<String> {
    if let Some(scheduled) = condition(&status.conditions, "PodScheduled")
        && scheduled.status == "False"
    {
        return (!scheduled.message.is_empty())
            .then(|| shorten_scheduler_message(&scheduled.message));
    }

    status
        .init_container_statuses
        .iter()
        .chain(&status.container_statuses)
        .find_map(describe_container)
}

fn shorten_scheduler_message(message: &str) -> String {
    // The rest explains why preemption does not help, which repeats the first part for most pods.
    let message = message.split(" preemption:").next().unwrap_or(message);
    // The DynamicResources plugin's remark describes an attempt at preemption, not why the pod does not fit.
    let message = message
        .trim_end_matches([',', ' '])
        .trim_end_matches("no new claims to deallocate");
    truncate_message(message.trim_end_matches(['.', ' ']))
}

fn describe_container(container: &ContainerStatus) -> Option<String> {
    let ContainerStatus {
        name,
        state,
        restart_count,
        ..
    } = container;
    let stopped = state.waiting.as_ref().or(state.terminated.as_ref());

    match stopped.and_then(|state| state.reason.as_deref()) {
        Some(reason) if NORMAL_REASONS.contains(&reason) => None,
        Some(reason) => Some(format!("container {name}: {reason}")),
        // A container in a crash loop has no reason while it runs.
        None if *restart_count > 0 => {
            Some(format!("container {name}: restart count {restart_count}"))
        }
        None => None,
    }
}
