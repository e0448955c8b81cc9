//! Extracts the scheduler's or the kubelet's reason why a pod is not ready.

#[cfg(test)]
mod tests;

use super::startup::NORMAL_REASONS;
use super::{condition, truncate_message};
use crate::watch::subset::{ContainerStatus, PodStatus};

/// Returns the scheduler's message for an unscheduled pod, or the state of the first failing container.
pub(super) fn describe(status: &PodStatus) -> Option<String> {
    if let Some(unscheduled) =
        condition(&status.conditions, "PodScheduled").filter(|it| it.status == "False")
    {
        // The rest explains why preemption does not help, which repeats the first part for most pods.
        let message = unscheduled
            .message
            .as_deref()?
            .split(" preemption:")
            .next()?;
        // The device plugin's remark describes an attempt of preemption, not why the pod does not fit.
        let message = message
            .trim_end_matches([',', ' '])
            .trim_end_matches("no new claims to deallocate");
        return Some(truncate_message(message.trim_end_matches(['.', ' '])));
    }
    status
        .init_container_statuses
        .iter()
        .chain(&status.container_statuses)
        .find_map(describe_container)
}

fn describe_container(container: &ContainerStatus) -> Option<String> {
    let state = container
        .state
        .waiting
        .as_ref()
        .or(container.state.terminated.as_ref());
    match state.and_then(|state| state.reason.as_deref()) {
        Some(reason) if NORMAL_REASONS.contains(&reason) => None,
        Some(reason) => Some(format!("container {}: {reason}", container.name)),
        // A container in a crash loop has no reason while it runs.
        None => (container.restart_count > 0).then(|| {
            format!(
                "container {}: restart count {}",
                container.name, container.restart_count
            )
        }),
    }
}
