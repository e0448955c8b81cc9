//! Reports init containers. The first one runs until the pod is initialized, and the others take no time.

use k8s_openapi::api::core::v1::{Container, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::status::{ContainerState, Phase, Run, Termination, container_status};

pub(super) fn containers(pod: &Pod) -> &[Container] {
    pod.spec
        .as_ref()
        .and_then(|spec| spec.init_containers.as_deref())
        .unwrap_or_default()
}

/// Adds the pod's init containers to a status patch. `finished` is the time at which the pod was initialized.
pub(super) fn add_status(patch: &mut Value, pod: &Pod, started: &Time, finished: Option<&Time>) {
    if containers(pod).is_empty() {
        return;
    }
    let statuses = containers(pod)
        .iter()
        .enumerate()
        .map(|(index, container)| {
            let is_sidecar = container.restart_policy.as_deref() == Some("Always");
            let started = finished.filter(|_| index > 0).unwrap_or(started).clone();
            let phase = match finished {
                None if index > 0 => Phase::Waiting {
                    reason: "PodInitializing",
                    message: String::new(),
                },
                Some(finished) if !is_sidecar => Phase::Terminated(Run {
                    started,
                    finished: finished.clone(),
                    ended: Termination::with_code(0),
                }),
                _ => Phase::Running { started },
            };
            let state = ContainerState {
                phase,
                ready: finished.is_some(),
                ..ContainerState::default()
            };
            let image = container.image.as_deref().unwrap_or_default();
            container_status(
                &pod.uid().unwrap_or_default(),
                &container.name,
                image,
                &state,
            )
        });
    let status = &mut patch["status"];
    status["initContainerStatuses"] = statuses.collect();
    let mut conditions = status["conditions"].as_array_mut().into_iter().flatten();
    if let Some(condition) = conditions.find(|condition| condition["type"] == "Initialized") {
        condition["lastTransitionTime"] = json!(finished.unwrap_or(started));
        if finished.is_none() {
            condition["status"] = json!("False");
            condition["reason"] = json!("ContainersNotInitialized");
        }
    }
    if finished.is_none() {
        for container in status["containerStatuses"]
            .as_array_mut()
            .into_iter()
            .flatten()
        {
            container["state"] = json!({"waiting": {"reason": "PodInitializing"}});
        }
    }
}

#[cfg(test)]
mod tests;
