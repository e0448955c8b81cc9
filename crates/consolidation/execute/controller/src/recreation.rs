//! Live reads that show whether the pods of a consolidation command return. The planner's cache lacks these kinds.

use std::collections::BTreeSet;

use belay_kube_rules::api_versions::{APPS_V1, ARGO_V1ALPHA1};
use belay_objects::{Condition, ResourceQuota, Workload};
use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1 as core;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::core::GroupVersionKind;
use kube::{Api, Client};
use serde::Deserialize;

use crate::live::live_pods;
use belay_client::call::{ApplyError, get_as, read, with_timeout};

/// The objects that decide the admission and the template of the replacements for some pods.
#[derive(Default)]
pub struct ReplacementInputs {
    pub quotas: Vec<ResourceQuota>,
    pub stateful_sets: Vec<Workload>,
}

fn api(client: &Client, namespace: &str, resource: &ApiResource) -> Api<DynamicObject> {
    Api::namespaced_with(client.clone(), namespace, resource)
}

/// Reads the ResourceQuotas and StatefulSets of the pods that [`live_pods`] lists for these nodes.
pub async fn replacement_inputs(
    client: &Client,
    nodes: &[String],
) -> Result<ReplacementInputs, ApplyError> {
    let mut namespaces = BTreeSet::new();
    let mut sets = BTreeSet::new();
    for node in nodes {
        for pod in live_pods(client, node).await? {
            let namespace = pod.namespace.unwrap_or_default();
            for owner in pod.owner_references.into_iter().flatten() {
                if owner.kind == "StatefulSet" && owner.api_version == APPS_V1 {
                    sets.insert((namespace.clone(), owner.name));
                }
            }
            namespaces.insert(namespace);
        }
    }

    let mut inputs = ReplacementInputs::default();
    for namespace in &namespaces {
        inputs.quotas.extend(list_quotas(client, namespace).await?);
    }
    for (namespace, name) in &sets {
        let api = api(client, namespace, &ApiResource::erase::<StatefulSet>(&()));
        if let Some(set) = get_as(&api, name, format!("StatefulSet {namespace}/{name}")).await? {
            inputs.stateful_sets.push(set);
        }
    }
    Ok(inputs)
}

async fn list_quotas(client: &Client, namespace: &str) -> Result<Vec<ResourceQuota>, ApplyError> {
    let resource = ApiResource::erase::<core::ResourceQuota>(&());
    let api = api(client, namespace, &resource);
    let list = async {
        let quotas = api.list(&ListParams::default()).await?;
        quotas.iter().map(read).collect()
    };
    with_timeout(format!("the ResourceQuotas in namespace {namespace}"), list).await
}

/// The fields of a controller that show how many pods it wants.
#[derive(Deserialize)]
struct Scaled {
    #[serde(default)]
    spec: ScaledSpec,
    #[serde(default)]
    status: ScaledStatus,
}

#[derive(Default, Deserialize)]
struct ScaledSpec {
    replicas: Option<usize>,
    parallelism: Option<usize>,
    completions: Option<usize>,
}

#[derive(Default, Deserialize)]
struct ScaledStatus {
    #[serde(default)]
    conditions: Vec<Condition>,
    #[serde(default)]
    succeeded: usize,
}

impl Scaled {
    /// Returns how many pods should run now. For a Job, this follows `manageJob` in
    /// `pkg/controller/job/job_controller.go`.
    fn desired_pods(&self) -> usize {
        let Self { spec, status } = self;
        let Some(parallelism) = spec.parallelism else {
            return spec.replicas.unwrap_or(1);
        };

        let is_true = |type_| Condition::find_true(&status.conditions, type_).is_some();
        if ["Complete", "Failed", "Suspended"].into_iter().any(is_true) {
            return 0;
        }

        match spec.completions {
            Some(completions) => parallelism.min(completions.saturating_sub(status.succeeded)),
            None if status.succeeded > 0 => 0,
            None => parallelism,
        }
    }
}

/// Returns how many running pods a workload (`KIND/NAME`) wants, or `None` if that is unknown.
pub async fn desired_pods(
    client: &Client,
    namespace: &str,
    workload: &str,
) -> Result<Option<usize>, ApplyError> {
    let (kind, name) = workload.split_once('/').unwrap_or_default();
    // Other API groups also have kinds named StatefulSet and Job, so a missing one need not have been deleted.
    let (resource, if_missing) = match kind {
        "Deployment" => (ApiResource::erase::<Deployment>(&()), Some(0)),
        "ReplicaSet" => (ApiResource::erase::<ReplicaSet>(&()), Some(0)),
        "Rollout" => {
            let (group, version) = ARGO_V1ALPHA1.split_once('/').unwrap_or_default();
            let gvk = GroupVersionKind::gvk(group, version, kind);
            (ApiResource::from_gvk(&gvk), Some(0))
        }
        "StatefulSet" => (ApiResource::erase::<StatefulSet>(&()), None),
        "Job" => (ApiResource::erase::<Job>(&()), None),
        _ => return Ok(None),
    };

    let api = api(client, namespace, &resource);
    let scaled = get_as(&api, name, format!("{kind} {namespace}/{name}")).await?;
    Ok(scaled.as_ref().map(Scaled::desired_pods).or(if_missing))
}

#[cfg(test)]
mod tests;
