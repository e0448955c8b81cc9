//! Adds a `preStop` sleep to the new pods of a protected workload.
//!
//! Proxies send requests to a deleted pod until they have observed its deletion. A handover cannot prevent that, because
//! the old pod is an endpoint until then. Hooks are immutable, so only a new pod can get one. Removing the labels that a
//! Service selects would work for running pods too, but NetworkPolicies and budgets select the same labels.

#[cfg(test)]
mod tests;

use belay_kube_rules::annotations::PRE_STOP_SECONDS;
use belay_kube_rules::duration::grace_period;
use belay_kube_rules::pre_stop;
use jiff::Timestamp;
use json_patch::AddOperation;
use json_patch::jsonptr::PointerBuf;
use serde_json::{Value, json};

use crate::handover::{Workload, startup};
use crate::new_pod::{Container, Hook, NewPod};
use crate::policy::{self, Consent, Settings};
use crate::view::Strategy;

/// A shorter grace period shows that the pod must stop promptly.
const MIN_GRACE_SECONDS: i64 = 10;

/// Returns the sleep for the workload's new pods, or `None` if it is disabled, or a slower exit could do harm.
pub fn seconds(workload: &Workload<'_>, settings: &Settings, now: Timestamp) -> Option<u32> {
    let deployment = workload.deployment;

    // The successor of such a pod can serve only once the pod has exited.
    let blocks_successor = deployment.strategy == Strategy::Recreate
        || deployment.template.is_pinned_to_node
        || workload.exclusive_claim.is_some()
        || startup::has_standby(workload, now)
        || startup::has_awaited_predecessor(workload);
    // After an eviction, the old pod runs alongside its successor for as long as it sleeps.
    let must_not_overlap = policy::check_second_copy(deployment).is_err()
        || (settings.consent != Consent::Owner && policy::check_extra_pod(deployment).is_err());

    let is_enabled = settings.pre_stop_seconds > 0 && workload.budget.check(settings).is_ok();
    (is_enabled && !blocks_successor && !must_not_overlap).then_some(settings.pre_stop_seconds)
}

/// Returns the operations that add the sleep to each regular container without a hook, or none if the pod needs no sleep.
///
/// A container without the sleep would stop first, although the others may need it. The API server reinvokes the webhook
/// if a later webhook has added a container, so that container gets the sleep too.
pub fn patch(pod: &NewPod, seconds: u32) -> Vec<AddOperation> {
    if let Some(added) = added_seconds(pod) {
        return hook_operations(pod, added);
    }

    let grace_seconds = grace_period(pod.spec.termination_grace_period_seconds).as_secs();
    if grace_seconds < MIN_GRACE_SECONDS || !lacks_hook(pod) || uses_exclusive_resource(pod) {
        return Vec::new();
    }

    // The sleep counts against the grace period, and the API server rejects a sleep that exceeds it.
    let raised = grace_seconds.saturating_add(seconds.into());
    let mut operations = hook_operations(pod, seconds);
    operations.push(add(
        &["spec", "terminationGracePeriodSeconds"],
        json!(raised),
    ));
    operations.push(annotation_operation(pod, seconds));
    operations
}

/// Returns the sleep of an earlier invocation. The annotation is not enough, because a template can have a copy of it.
fn added_seconds(pod: &NewPod) -> Option<u32> {
    let annotation = pod.metadata.annotations.as_ref()?.get(PRE_STOP_SECONDS)?;
    let seconds: u32 = annotation.parse().ok()?;

    let hooks = pod.spec.containers.iter().filter_map(hook);
    let mut sleeps = hooks.filter_map(|hook| hook.sleep.as_ref());
    sleeps
        .any(|sleep| sleep.seconds == i64::from(seconds))
        .then_some(seconds)
}

fn hook(container: &Container) -> Option<&Hook> {
    container.lifecycle.as_ref()?.pre_stop.as_ref()
}

/// Returns whether a serving container has no `preStop` hook. Any hook is treated as the owner's way to stop.
fn lacks_hook(pod: &NewPod) -> bool {
    let containers = pod
        .spec
        .containers
        .iter()
        .map(|container| pre_stop::Container {
            serves: !container.ports.is_empty() || container.readiness_probe.is_some(),
            sleeps: hook(container).is_some(),
        });
    pre_stop::lacks_delay(containers)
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

fn hook_operations(pod: &NewPod, seconds: u32) -> Vec<AddOperation> {
    let sleep = json!({ "sleep": { "seconds": seconds } });

    let mut operations = Vec::new();
    for (index, container) in pod.spec.containers.iter().enumerate() {
        let index = index.to_string();
        match &container.lifecycle {
            None => {
                let path = ["spec", "containers", &index, "lifecycle"];
                operations.push(add(&path, json!({ "preStop": sleep })));
            }
            Some(lifecycle) if lifecycle.pre_stop.is_none() => {
                let path = ["spec", "containers", &index, "lifecycle", "preStop"];
                operations.push(add(&path, sleep.clone()));
            }
            Some(_) => {}
        }
    }
    operations
}

fn annotation_operation(pod: &NewPod, seconds: u32) -> AddOperation {
    let value = seconds.to_string();
    match pod.metadata.annotations {
        Some(_) => add(&["metadata", "annotations", PRE_STOP_SECONDS], json!(value)),
        None => add(
            &["metadata", "annotations"],
            json!({ PRE_STOP_SECONDS: value }),
        ),
    }
}

fn add(path: &[&str], value: Value) -> AddOperation {
    AddOperation {
        path: PointerBuf::from_tokens(path.iter().copied()),
        value,
    }
}
