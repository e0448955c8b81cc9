//! Computes a pod's status as a pure function of its containers' states.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use serde_json::{Value, json};

/// How a container terminated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Termination {
    /// The exit code, or 128 + n for signal n, as container runtimes report it.
    pub(super) exit_code: i32,
    /// `Completed`, `Error` or another single word.
    pub(super) reason: &'static str,
    /// A human-readable message, which may be empty.
    pub(super) message: String,
}

impl Termination {
    pub(super) fn with_code(exit_code: i32) -> Self {
        Self {
            exit_code,
            reason: if exit_code == 0 { "Completed" } else { "Error" },
            message: String::new(),
        }
    }

    pub(super) fn failed(message: String) -> Self {
        Self {
            message,
            ..Self::with_code(1)
        }
    }
}

/// One finished run of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) started: Time,
    pub(super) finished: Time,
    pub(super) ended: Termination,
}

/// A container's current phase.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Phase {
    /// Not started, or waiting for a restart.
    Waiting {
        reason: &'static str,
        message: String,
    },
    Running {
        started: Time,
    },
    /// Terminated, and not restarted.
    Terminated(Run),
}

/// The state of one container in a pod's status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ContainerState {
    pub(super) phase: Phase,
    pub(super) ready: bool,
    pub(super) restarts: u32,
    pub(super) last: Option<Run>,
}

impl Default for ContainerState {
    fn default() -> Self {
        Self {
            phase: Phase::Waiting {
                reason: "ContainerCreating",
                message: String::new(),
            },
            ready: false,
            restarts: 0,
            last: None,
        }
    }
}

/// The value and last transition time of each condition of one pod.
#[derive(Debug, Default)]
pub(super) struct Transitions(BTreeMap<&'static str, (bool, Time)>);

impl Transitions {
    fn since(&mut self, condition: &'static str, is_true: bool, now: &Time) -> Time {
        let entry = self
            .0
            .entry(condition)
            .or_insert_with(|| (is_true, now.clone()));
        if entry.0 != is_true {
            *entry = (is_true, now.clone());
        }
        entry.1.clone()
    }
}

/// The IP addresses of a pod and its node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Addresses {
    pub(super) pod: Ipv4Addr,
    pub(super) node: Ipv4Addr,
}

/// Returns the pod's phase. `containers_done` is true if no container will be restarted.
pub(super) fn phase(states: &[ContainerState], containers_done: bool) -> &'static str {
    let finished_runs: Option<Vec<&Run>> = states
        .iter()
        .map(|state| match &state.phase {
            Phase::Terminated(run) => Some(run),
            _ => None,
        })
        .collect();
    match finished_runs {
        Some(runs) if containers_done && runs.iter().all(|run| run.ended.exit_code == 0) => {
            "Succeeded"
        }
        Some(_) if containers_done => "Failed",
        _ if states.iter().all(never_ran) => "Pending",
        _ => "Running",
    }
}

fn are_ready(states: &[ContainerState]) -> bool {
    !states.is_empty() && states.iter().all(|state| state.ready)
}

/// Returns whether the pod's stored Ready condition disagrees with its containers.
pub(super) fn has_stale_readiness(pod: &Pod, states: &[ContainerState]) -> bool {
    let conditions = pod
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten());
    let mut stored_readiness = conditions
        .filter(|condition| condition.type_ == "Ready")
        .map(|condition| condition.status == "True");
    stored_readiness.any(|ready| ready != are_ready(states))
}

fn never_ran(state: &ContainerState) -> bool {
    matches!(state.phase, Phase::Waiting { .. }) && state.last.is_none()
}

/// Builds the strategic merge patch for the kubelet's part of a pod's status. Conditions merge by type, so those set by
/// others, such as `PodScheduled` and `DisruptionTarget`, are kept.
pub(super) fn patch(
    pod: &Pod,
    addresses: Addresses,
    states: &[ContainerState],
    containers_done: bool,
    started: &Time,
    transitions: &mut Transitions,
    now: &Time,
) -> Value {
    let phase = phase(states, containers_done);
    let ready = are_ready(states);
    let reason = match phase {
        "Succeeded" => Some("PodCompleted"),
        "Failed" => Some("PodFailed"),
        _ if !ready => Some("ContainersNotReady"),
        _ => None,
    };
    let mut condition = |kind: &'static str, is_true: bool, reason: Option<&str>| {
        json!({
            "type": kind,
            "status": if is_true { "True" } else { "False" },
            "reason": reason,
            "lastTransitionTime": transitions.since(kind, is_true, now),
            "observedGeneration": pod.metadata.generation,
        })
    };
    let containers = pod
        .spec
        .as_ref()
        .map(|spec| spec.containers.as_slice())
        .unwrap_or_default();
    let container_statuses: Vec<Value> = containers
        .iter()
        .zip(states)
        .map(|(container, state)| {
            let image = container.image.clone().unwrap_or_default();
            container_status(
                &pod.uid().unwrap_or_default(),
                &container.name,
                &image,
                state,
            )
        })
        .collect();
    json!({
        "metadata": { "uid": pod.metadata.uid },
        "status": {
            "observedGeneration": pod.metadata.generation,
            "phase": phase,
            "startTime": started,
            "hostIP": addresses.node.to_string(),
            "hostIPs": [{ "ip": addresses.node.to_string() }],
            "podIP": addresses.pod.to_string(),
            "podIPs": [{ "ip": addresses.pod.to_string() }],
            "conditions": [
                condition("PodReadyToStartContainers", true, None),
                condition("Initialized", true, None),
                condition("ContainersReady", ready, reason),
                condition("Ready", ready, reason),
            ],
            "containerStatuses": container_statuses,
        },
    })
}

pub(super) fn container_status(
    uid: &str,
    name: &str,
    image: &str,
    state: &ContainerState,
) -> Value {
    let id = format!("belay://{uid}/{name}/{}", state.restarts);
    let running = matches!(state.phase, Phase::Running { .. });
    let current = match &state.phase {
        Phase::Waiting { reason, message } => {
            json!({ "waiting": { "reason": reason, "message": message } })
        }
        Phase::Running { started } => json!({ "running": { "startedAt": started } }),
        Phase::Terminated(run) => json!({ "terminated": terminated(run, &id) }),
    };
    let last = match &state.last {
        Some(run) => json!({ "terminated": terminated(run, &id) }),
        None => json!({}),
    };
    json!({
        "name": name,
        "image": image,
        "imageID": format!("belay://{image}"),
        "containerID": id,
        "ready": state.ready,
        "started": running,
        "restartCount": state.restarts,
        "state": current,
        "lastState": last,
    })
}

fn terminated(run: &Run, id: &str) -> Value {
    json!({
        "exitCode": run.ended.exit_code,
        "reason": run.ended.reason,
        "message": run.ended.message,
        "startedAt": run.started,
        "finishedAt": run.finished,
        "containerID": id,
    })
}

#[cfg(test)]
mod tests;
