//! `POST /mutate/busy`: adds the initial hints to a new pod. A hint is an annotation or label, such as `safe-to-evict`,
//! that tells other tools whether they may disrupt the pod.
//!
//! The handler only adds missing keys, and only to pods that a busy rule selects. A malformed request is allowed unchanged.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use belay_annotations::ownership::Key;
use belay_busy_rules::{StateInputs, create};
use belay_holds::operation::add;
use belay_webhook::Handler;
use belay_webhook::pods::has_annotation_capacity;
use futures::future::BoxFuture;
use json_patch::PatchOperation;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::DynamicObject;
use serde_json::json;

use belay_cache::project;
use belay_webhook::Handlers;
use belay_webhook::review::{AdmissionResponse, Request};

/// The path for creations of pods that busy rules select.
pub const BUSY_PATH: &str = "/mutate/busy";

/// The handler of [`BUSY_PATH`].
pub struct HintHandler;

impl Handler for HintHandler {
    fn path(&self) -> &'static str {
        BUSY_PATH
    }

    fn answer<'a>(
        &'a self,
        handlers: &'a Handlers,
        request: &'a Request<'_>,
    ) -> BoxFuture<'a, AdmissionResponse> {
        Box::pin(async move { answer(handlers, request) })
    }

    fn evaluates_rules(&self) -> bool {
        true
    }
}

/// Handles the review of a pod creation.
fn answer(handlers: &Handlers, request: &Request<'_>) -> AdmissionResponse {
    let Some(pod) = parse_pod(request) else {
        return AdmissionResponse::default();
    };
    let Some(rule_index) = handlers.matching_rule(&pod.metadata) else {
        return AdmissionResponse::default();
    };

    let hints = initial_hints(handlers, rule_index, &pod).unwrap_or_default();
    if hints.is_empty() || !has_annotation_capacity(&pod.metadata) {
        return AdmissionResponse::default();
    }

    if !request.is_dry_run() {
        handlers.metrics.hints_added_on_create();
    }
    AdmissionResponse::allow_with_patch(hints_patch(&pod.metadata, &hints))
}

/// Parses the pod and sets its namespace from the request. Returns `None` if it has neither `name` nor `generateName`.
fn parse_pod(request: &Request<'_>) -> Option<DynamicObject> {
    let mut pod: DynamicObject = request.parse_object()?;
    if pod.metadata.name.is_none() && pod.metadata.generate_name.is_none() {
        return None;
    }

    if let Some(namespace) = request.namespace.as_deref() {
        pod.metadata.namespace = Some(namespace.to_owned());
    }
    Some(pod)
}

/// Returns the hints that a new pod starts with under the busy rule at `rule_index`.
fn initial_hints(
    handlers: &Handlers,
    rule_index: usize,
    pod: &DynamicObject,
) -> Option<BTreeMap<Key, String>> {
    let rule = handlers.index.rules().get(rule_index)?;
    let now = handlers.clock.now().wall;
    let pod = project::busy::pod(pod, rule, now);

    // A pod whose name is not generated yet has no linked pods, and its owner's state cannot refer to it by name.
    let hints = handlers.index.owner_of_new_pod(rule, &pod, |owner| {
        create::first_hints(rule, &StateInputs::new(&pod, owner), now)
    });
    Some(hints)
}

/// Builds the patch that adds `hints`. It creates `labels` and `annotations` if they are missing or null.
fn hints_patch(meta: &ObjectMeta, hints: &BTreeMap<Key, String>) -> Vec<PatchOperation> {
    let mut operations = Vec::new();

    let has_hint_in = |field: &str| hints.keys().any(|key| metadata_field(key) == field);
    if meta.labels.is_none() && has_hint_in("labels") {
        operations.push(add(&["metadata", "labels"], json!({})));
    }
    if meta.annotations.is_none() && has_hint_in("annotations") {
        operations.push(add(&["metadata", "annotations"], json!({})));
    }

    for (key, value) in hints {
        let path = ["metadata", metadata_field(key), key.name()];
        operations.push(add(&path, json!(value)));
    }
    operations
}

fn metadata_field(key: &Key) -> &'static str {
    match key {
        Key::Label(_) => "labels",
        Key::Annotation(_) => "annotations",
    }
}
