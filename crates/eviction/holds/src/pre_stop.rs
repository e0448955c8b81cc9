//! Adds a `preStop` sleep to the new pods of a protected workload.
//!
//! Proxies send requests to a deleted pod until they have observed its deletion. Hooks are immutable, so only a new pod
//! can get one.
//!
//! The sleep must not change the order in which containers stop, so either all regular containers get it, or none. The
//! API server reinvokes the webhook if a later webhook has changed the pod. Belay then extends the sleep to the new
//! containers, or removes it.

#[cfg(test)]
mod tests;

use belay_kube_rules::annotations::{self, PRE_STOP_SECONDS};
use belay_kube_rules::duration::grace_period;
use jiff::Timestamp;
use json_patch::PatchOperation;
use serde_json::json;

use crate::handover::{Workload, startup};
use crate::new_pod::{Container, Hook, NewPod};
use crate::operation::{add, remove};
use crate::policy::{self, Consent, Settings};
use crate::view::Strategy;

/// A shorter grace period shows that the pod must stop promptly.
const MIN_GRACE_SECONDS: i64 = 10;

/// The image of a container that only customizes Istio's proxy. Istio's webhook can make it a native sidecar, and merge
/// its own hook into ours (istio/istio, `pkg/kube/inject/webhook.go`, `reapplyOverwrittenContainers`).
const PLACEHOLDER_IMAGE: &str = "auto";

const GRACE_PERIOD_PATH: [&str; 2] = ["spec", "terminationGracePeriodSeconds"];
const ANNOTATION_PATH: [&str; 3] = ["metadata", "annotations", PRE_STOP_SECONDS];

/// The sleep for the new pods of a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sleep {
    pub seconds: u32,
    /// The grace period of the workload's pod template.
    template_grace_seconds: i64,
}

/// Returns the sleep for the workload's new pods, or `None` if it is disabled, or a slower exit could do harm.
pub fn sleep(workload: &Workload<'_>, settings: &Settings, now: Timestamp) -> Option<Sleep> {
    let deployment = workload.deployment;
    let template = deployment.template;
    let seconds = settings.sleep_seconds();
    if seconds == 0 || template.has_pre_stop_hook || workload.budget.check(settings).is_err() {
        return None;
    }

    // The successor of such a pod can serve only once the pod has exited.
    let blocks_successor = deployment.strategy == Strategy::Recreate
        || template.is_pinned_to_node
        || workload.exclusive_claim.is_some()
        || startup::has_standby(workload, now)
        || startup::has_awaited_predecessor(workload);
    // After an eviction, the old pod runs alongside its successor for as long as it sleeps.
    let must_not_overlap = policy::check_second_copy(deployment).is_err()
        || (settings.consent != Consent::Owner && policy::check_extra_pod(deployment).is_err());
    if blocks_successor || must_not_overlap {
        return None;
    }

    Some(Sleep {
        seconds,
        template_grace_seconds: grace_period(template.grace_period_seconds).as_secs(),
    })
}

/// Returns the operations after which all regular containers have the sleep, or none has.
pub fn patch(pod: &NewPod, sleep: Sleep) -> Vec<PatchOperation> {
    let added = added_seconds(pod);
    match (added, can_sleep(pod, added)) {
        (None, true) => add_sleep(pod, sleep.seconds),
        (None, false) => Vec::new(),
        (Some(added), true) => add_hooks(pod, added),
        (Some(added), false) => remove_sleep(pod, added, sleep.template_grace_seconds),
    }
}

/// Returns the sleep of an earlier invocation. The annotation is not enough, because a template can have a copy of it.
fn added_seconds(pod: &NewPod) -> Option<u32> {
    let annotation = pod.metadata.annotations.as_ref()?.get(PRE_STOP_SECONDS)?;
    let mut containers = pod.spec.containers.iter();
    if !containers.any(|container| hook(container).is_some()) {
        return None;
    }
    annotation.parse().ok()
}

fn hook(container: &Container) -> Option<&Hook> {
    container.lifecycle.as_ref()?.pre_stop.as_ref()
}

fn grace_seconds(pod: &NewPod) -> i64 {
    grace_period(pod.spec.termination_grace_period_seconds).as_secs()
}

/// Returns whether the pod can have the sleep. `added` is the sleep of an earlier invocation.
fn can_sleep(pod: &NewPod, added: Option<u32>) -> bool {
    let mut containers = pod.spec.containers.iter();
    !containers.any(|container| has_own_timing(container, added))
        && grace_seconds(pod) >= MIN_GRACE_SECONDS
        && !uses_exclusive_resource(pod)
        && annotations::has_capacity(pod.metadata.annotations.as_ref())
}

/// Returns whether the container's shutdown depends on when SIGTERM arrives.
fn has_own_timing(container: &Container, added: Option<u32>) -> bool {
    // A hook can be timed against the SIGTERM of another container, as those of Vault's agent and of Knative are.
    let is_added =
        |hook: &Hook| added.is_some_and(|added| hook.sleeps_for(added)) && !hook.has_other_action();
    let has_own_hook = hook(container).is_some_and(|hook| !is_added(hook));

    // A probe's grace period replaces the pod's, and the hook counts against it (`pkg/kubelet/kuberuntime`,
    // `killContainer`).
    let mut probes = container
        .liveness_probe
        .iter()
        .chain(&container.startup_probe);
    has_own_hook || probes.any(|probe| probe.termination_grace_period_seconds.is_some())
}

/// Returns whether the pod has a host port or a device, which its successor may be waiting for.
fn uses_exclusive_resource(pod: &NewPod) -> bool {
    let spec = &pod.spec;
    let is_exclusive = |container: &Container| {
        // Only an extended resource has a domain, and it always has a limit.
        let has_device = container
            .resources
            .limits
            .keys()
            .any(|name| name.contains('/'));
        has_device || container.ports.iter().any(|port| port.host_port != 0)
    };

    let mut containers = spec.containers.iter().chain(&spec.init_containers);
    spec.host_network || !spec.resource_claims.is_empty() || containers.any(is_exclusive)
}

fn add_sleep(pod: &NewPod, seconds: u32) -> Vec<PatchOperation> {
    let mut operations = add_hooks(pod, seconds);
    if operations.is_empty() {
        return operations;
    }

    // The sleep counts against the grace period, and the API server rejects a sleep that exceeds it.
    let raised = grace_seconds(pod).saturating_add(seconds.into());
    operations.push(add(&GRACE_PERIOD_PATH, json!(raised)));

    let value = seconds.to_string();
    operations.push(match pod.metadata.annotations {
        Some(_) => add(&ANNOTATION_PATH, json!(value)),
        None => add(
            &["metadata", "annotations"],
            json!({ PRE_STOP_SECONDS: value }),
        ),
    });
    operations
}

fn add_hooks(pod: &NewPod, seconds: u32) -> Vec<PatchOperation> {
    let sleep = json!({ "sleep": { "seconds": seconds } });

    let mut operations = Vec::new();
    for (index, container) in pod.spec.containers.iter().enumerate() {
        if container.image == PLACEHOLDER_IMAGE || hook(container).is_some() {
            continue;
        }

        let index = index.to_string();
        operations.push(if container.lifecycle.is_some() {
            add(
                &["spec", "containers", &index, "lifecycle", "preStop"],
                sleep.clone(),
            )
        } else {
            add(
                &["spec", "containers", &index, "lifecycle"],
                json!({ "preStop": sleep }),
            )
        });
    }
    operations
}

/// Reverts an earlier invocation. An emptied `lifecycle` remains, because it can have fields that Belay does not know.
fn remove_sleep(pod: &NewPod, added: u32, template_grace_seconds: i64) -> Vec<PatchOperation> {
    let mut operations = vec![remove(&ANNOTATION_PATH)];

    // Any other value is the choice of another webhook.
    if grace_seconds(pod) == template_grace_seconds.saturating_add(added.into()) {
        operations.push(add(&GRACE_PERIOD_PATH, json!(template_grace_seconds)));
    }

    for (index, container) in pod.spec.containers.iter().enumerate() {
        let Some(hook) = hook(container).filter(|hook| hook.sleeps_for(added)) else {
            continue;
        };

        let index = index.to_string();
        let mut path = vec!["spec", "containers", &index, "lifecycle", "preStop"];
        if hook.has_other_action() {
            path.push("sleep");
        }
        operations.push(remove(&path));
    }
    operations
}
