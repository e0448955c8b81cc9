//! The trial and the write with which a detached pod [leaves its Services](belay_holds::handover::endpoint_removal).

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use belay_client::call::belay_patch_params;
use belay_holds::handover::endpoint_removal::UNREADY_REASON;
use belay_holds::handover::plan::{TrialQuery, TrialResult};
use belay_holds::view::ObjectRef;
use belay_objects::ServiceSpec;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Container, Pod, Service};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::{ListParams, Patch};
use kube::core::Request;
use kube::{Api, Client, Resource as _, ResourceExt as _};
use serde::Deserialize;
use serde_json::{Value, json};

use super::pods::try_eviction;

/// A list of Services without their metadata, because a namespace can have thousands.
#[derive(Deserialize)]
struct ServiceList {
    items: Vec<ListedService>,
}

#[derive(Deserialize)]
struct ListedService {
    spec: ServiceSpec,
}

fn selects(service: &ServiceSpec, labels: &BTreeMap<String, String>) -> bool {
    let has_label = |(key, value)| labels.get(key) == Some(value);
    !service.selector.is_empty() && service.selector.iter().all(has_label)
}

/// Checks whether the pod gains from being made unready, and dry runs allow that write and the pod's eviction.
pub async fn try_unready(
    client: &Client,
    query: &TrialQuery,
    now: Timestamp,
) -> kube::Result<TrialResult> {
    let pod = &query.pod;
    let api: Api<Pod> = Api::namespaced(client.clone(), &pod.namespace);
    let live = read_running(&api, pod).await?;
    let Some(live) = live.filter(|live| !controls_own_removal(live)) else {
        return Ok(TrialResult::Skipped);
    };
    let services = list_services(client, &pod.namespace).await?;
    if !can_leave_services(live.labels(), &query.template_labels, &services) {
        return Ok(TrialResult::Skipped);
    }

    if let Some(patch) = ready_patch(&live, false, now) {
        let params = belay_patch_params().dry_run();
        api.patch_status(&pod.name, &params, &Patch::Strategic(patch))
            .await?;
    }
    if try_eviction(client, pod).await? {
        Ok(TrialResult::Passed)
    } else {
        Ok(TrialResult::Denied)
    }
}

/// Sets the pod's `Ready` condition to False, or reverts that. Does nothing if the pod is terminating or gone.
pub async fn set_pod_ready(
    client: &Client,
    pod: &ObjectRef,
    is_ready: bool,
    now: Timestamp,
) -> kube::Result<()> {
    let api: Api<Pod> = Api::namespaced(client.clone(), &pod.namespace);
    let live = read_running(&api, pod).await?;
    let Some(mut patch) = live
        .as_ref()
        .and_then(|live| ready_patch(live, is_ready, now))
    else {
        return Ok(());
    };

    // The write must not hide a failure that the kubelet has reported since the read.
    patch["metadata"] =
        json!({ "resourceVersion": live.and_then(|live| live.metadata.resource_version) });
    api.patch_status(&pod.name, &belay_patch_params(), &Patch::Strategic(patch))
        .await?;
    Ok(())
}

/// Reads a pod. Returns `None` if it is terminating, gone, or replaced by one with the same name.
async fn read_running(api: &Api<Pod>, pod: &ObjectRef) -> kube::Result<Option<Pod>> {
    let live = api.get_opt(&pod.name).await?;
    Ok(live.filter(|live| {
        live.metadata.uid.as_ref() == Some(&pod.uid) && live.metadata.deletion_timestamp.is_none()
    }))
}

async fn list_services(client: &Client, namespace: &str) -> kube::Result<Vec<ServiceSpec>> {
    let request = Request::new(Service::url_path(&(), Some(namespace)))
        .list(&ListParams::default().match_any())
        .map_err(kube::Error::BuildRequest)?;
    let list: ServiceList = client.request(request).await?;
    Ok(list.items.into_iter().map(|service| service.spec).collect())
}

/// Returns whether the pod has a `preStop` hook or a readiness gate. Its owner, a mesh or a load balancer then decides how
/// it stops receiving requests.
fn controls_own_removal(pod: &Pod) -> bool {
    let Some(spec) = &pod.spec else {
        return false;
    };
    let has_hook = |container: &Container| {
        let lifecycle = container.lifecycle.as_ref();
        lifecycle.is_some_and(|lifecycle| lifecycle.pre_stop.is_some())
    };

    let mut containers = spec
        .containers
        .iter()
        .chain(spec.init_containers.iter().flatten());
    containers.any(has_hook) || spec.readiness_gates.iter().flatten().next().is_some()
}

/// Returns whether a Service selects the pod, and each such Service sends its traffic to the replacement instead. One that
/// selects a label that is set at run time, such as a leader's, does not. A local traffic policy drops a node's traffic
/// while its pod is unready.
fn can_leave_services(
    labels: &BTreeMap<String, String>,
    template_labels: &BTreeMap<String, String>,
    services: &[ServiceSpec],
) -> bool {
    let mut selecting = services
        .iter()
        .filter(|service| selects(service, labels))
        .peekable();
    selecting.peek().is_some()
        && selecting
            .all(|service| !service.has_local_traffic_policy() && selects(service, template_labels))
}

/// Returns the patch of the `Ready` condition, or `None` if it needs no change. Only Belay's own False is reverted.
fn ready_patch(pod: &Pod, is_ready: bool, now: Timestamp) -> Option<Value> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    let find = |type_: &str| conditions.iter().find(|condition| condition.type_ == type_);
    let ready = find("Ready")?;
    let containers = find("ContainersReady").filter(|containers| containers.status == "True")?;

    let is_own = ready.status == "False" && ready.reason.as_deref() == Some(UNREADY_REASON);
    let condition = if is_ready && is_own {
        json!({
            "type": "Ready",
            "status": "True",
            "reason": null,
            "lastTransitionTime": containers.last_transition_time,
        })
    } else if !is_ready && ready.status == "True" {
        json!({
            "type": "Ready",
            "status": "False",
            "reason": UNREADY_REASON,
            "lastTransitionTime": Time(now),
        })
    } else {
        return None;
    };
    Some(json!({ "status": { "conditions": [condition] } }))
}
