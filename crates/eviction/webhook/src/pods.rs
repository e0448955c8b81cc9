//! `POST /mutate/pods`: during a handover, keeps a replacement pod off the held pod's node, and makes its topology spread
//! ignore the held pod. The pods of a workload that has opted in also get a `preStop` sleep. The default policy
//! adds only a sleep that the user has configured.
//!
//! Most pods belong to a workload that has no hold and no policy, and are allowed unchanged. A patch that fails to apply
//! would block the pod's creation. Patches therefore contain only operations that cannot fail, and a malformed request is
//! allowed unchanged.

use std::borrow::Cow;

use belay_holds::new_pod::NewPod;
use belay_holds::{node_affinity, pre_stop, topology_spread};
use json_patch::PatchOperation;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use super::Handlers;
use super::review::{AdmissionResponse, Request};
use belay_cache::index::derive_workload_name;
use belay_cache::populate::REPLICA_SETS_WATCH;
use belay_cache::project::busy::MIRROR_ANNOTATION;
use belay_cache::settings::Settings;

/// Handles the review of a pod creation.
pub fn answer(handlers: &Handlers, request: &Request<'_, NewPod>) -> AdmissionResponse {
    let settings = handlers.settings.load();
    if !settings.hold_enabled || !handlers.is_synced() {
        return AdmissionResponse::default();
    }

    let patch = request.object.as_ref().and_then(|pod| {
        let workload = workload(pod)?;
        let creation = Creation {
            handlers,
            settings: &settings,
            namespace: request.namespace.as_deref()?,
            workload: &workload,
            pod,
        };
        creation.patch()
    });
    AdmissionResponse::allow_with_patch(patch.unwrap_or_default())
}

fn is_mirror(pod: &NewPod) -> bool {
    let annotations = pod.metadata.annotations.as_ref();
    annotations.is_some_and(|annotations| annotations.contains_key(MIRROR_ANNOTATION))
}

/// Returns the qualified name of the pod's workload.
fn workload(pod: &NewPod) -> Option<Cow<'_, str>> {
    let label = |key: &str| pod.metadata.labels.get(key).map(String::as_str);
    derive_workload_name(pod.replica_set()?, label)
}

/// The creation of a pod of a Deployment or a Rollout.
struct Creation<'a> {
    handlers: &'a Handlers,
    settings: &'a Settings,
    namespace: &'a str,
    /// The qualified name of the workload.
    workload: &'a str,
    pod: &'a NewPod,
}

impl Creation<'_> {
    /// Returns the JSON Patch, or `None` if Belay must not change the pod.
    fn patch(&self) -> Option<Vec<PatchOperation>> {
        let Self {
            handlers,
            settings,
            namespace,
            workload,
            pod,
        } = *self;
        let index = &handlers.index;

        let consent = if settings.rules.excludes(namespace) {
            None
        } else {
            index.consent(namespace, workload, &settings.default_policy)
        };
        // A pod with a node name bypasses the scheduler.
        let is_replacement =
            pod.spec.node_name.is_none() && index.is_in_handover(namespace, workload, consent);
        if !(consent.is_some() || is_replacement) || is_mirror(pod) || self.may_be_rejected() {
            return None;
        }

        let mut operations = Vec::new();
        if is_replacement {
            let own_affinity = match &pod.spec.affinity {
                Some(raw) => serde_json::from_str(raw.get()).ok()?,
                None => Value::Null,
            };
            let nodes = index.nodes_to_avoid(namespace, workload, pod);
            operations = node_affinity::patch(&nodes, &own_affinity);
            if !operations.is_empty() {
                handlers.metrics.affinity_added();
            }
            operations.extend(self.spread_without_held_pods().unwrap_or_default());
        }

        if consent.is_some() {
            operations.extend(self.sleep());
        }
        Some(operations)
    }

    /// Returns whether a change could prevent the pod's creation. Without a working watch, Belay would not notice that.
    fn may_be_rejected(&self) -> bool {
        let handlers = self.handlers;
        let is_watch_failing = handlers
            .health
            .iter()
            .any(|health| &*health.what == REPLICA_SETS_WATCH && health.stale_error().is_some());
        let now = handlers.clock.now().wall;
        is_watch_failing
            || handlers
                .index
                .has_rejected_pods(self.namespace, self.workload, now)
    }

    /// Returns the operations that exclude held pods from the pod's topology spread, or `None` if Belay cannot label
    /// held pods, or the constraints are unset or cannot be parsed.
    fn spread_without_held_pods(&self) -> Option<Vec<PatchOperation>> {
        if !self.settings.default_policy.settings.can_mark_pods() {
            return None;
        }
        let raw = self.pod.spec.topology_spread_constraints.as_ref()?;
        let constraints: Vec<Value> = serde_json::from_str(raw.get()).ok()?;
        Some(topology_spread::ignore_held_pods(&constraints))
    }

    /// Returns the operations that add the `preStop` sleep, or remove that of an earlier invocation.
    fn sleep(&self) -> Vec<PatchOperation> {
        let index = &self.handlers.index;
        let default = &self.settings.default_policy;
        let now = self.handlers.clock.now().wall;
        match index.pre_stop_sleep(self.namespace, self.workload, default, now) {
            Some(sleep) if index.has_service(self.namespace, &self.pod.metadata.labels) => {
                pre_stop::patch(self.pod, sleep)
            }
            _ => Vec::new(),
        }
    }
}

/// Returns whether Belay can add its annotations without exceeding the API server's size limit.
pub fn has_annotation_capacity(meta: &ObjectMeta) -> bool {
    belay_kube_rules::annotations::has_capacity(meta.annotations.as_ref())
}

#[cfg(test)]
mod tests;
