//! `POST /mutate/pods`: keeps a replacement off its victim's node while a handover runs, and names Belay as a responder
//! of pods that are protected, where the API server serves that.
//!
//! Nearly every pod takes the short way: it does not belong to a workload with a hold, nor to a protected one, and is
//! let through untouched. A patch is made only of operations that cannot be refused; a request that is odd in any way is
//! let through as it is, since a refused patch would block the pod's creation.

use std::borrow::Cow;

use belay_decide::{lifecycle, steer};
use json_patch::jsonptr::PointerBuf;
use json_patch::{AddOperation, PatchOperation};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::Handlers;
use super::review::{Answer, Request, to_json};
use crate::cluster::cache::index::workload_named_in;
use crate::settings::Settings;

/// What is read of a pod that is to be created.
#[derive(Debug, Deserialize)]
pub struct Pod<'a> {
    #[serde(borrow, default)]
    metadata: Meta<'a>,
    #[serde(borrow, default)]
    spec: Spec<'a>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Meta<'a> {
    #[serde(borrow, default)]
    labels: Option<Labels<'a>>,
    #[serde(default)]
    annotations: Option<Annotations>,
    #[serde(borrow, default)]
    owner_references: Option<Vec<Owner<'a>>>,
}

#[derive(Debug, Deserialize)]
struct Labels<'a> {
    #[serde(borrow, default, rename = "pod-template-hash")]
    template_hash: Option<Cow<'a, str>>,
    #[serde(borrow, default, rename = "rollouts-pod-template-hash")]
    rollout_hash: Option<Cow<'a, str>>,
}

impl Labels<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        match key {
            steer::TEMPLATE_HASH_LABEL => self.template_hash.as_deref(),
            steer::ROLLOUT_HASH_LABEL => self.rollout_hash.as_deref(),
            _ => None,
        }
    }
}

#[derive(Debug, Deserialize)]
struct Annotations {
    #[serde(default, rename = "kubernetes.io/config.mirror")]
    mirror: Option<IgnoredAny>,
}

#[derive(Debug, Deserialize)]
struct Owner<'a> {
    #[serde(borrow)]
    kind: Cow<'a, str>,
    #[serde(borrow)]
    name: Cow<'a, str>,
    #[serde(default)]
    controller: Option<bool>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec<'a> {
    #[serde(borrow, default)]
    affinity: Option<&'a RawValue>,
    #[serde(borrow, default)]
    node_name: Option<Cow<'a, str>>,
    #[serde(borrow, default)]
    eviction_responders: Option<&'a RawValue>,
    #[serde(borrow, default)]
    scheduling_group: Option<&'a RawValue>,
}

/// Answers one pod creation.
pub fn answer(handlers: &Handlers, request: &Request<'_, Pod<'_>>) -> Answer {
    let settings = handlers.settings.load();
    if !settings.hold_enabled || !handlers.is_synced() {
        return Answer::default();
    }
    let Some(pod) = &request.object else { return Answer::default() };
    let responder = responder(handlers, &settings, request, pod).map(PatchOperation::Add);
    if responder.is_some() && request.dry_run != Some(true) {
        handlers.metrics.given_responder();
    }
    let nodes = nodes_to_avoid(handlers, request, pod).unwrap_or_default();
    let affinity = affinity_against(&nodes, pod);
    if !affinity.is_empty() {
        handlers.metrics.steered();
    }
    let operations = affinity.into_iter().map(Operation::Affinity).chain(responder.map(Operation::Other));
    let operations = Some(operations.collect::<Vec<_>>()).filter(|operations| !operations.is_empty());
    Answer { patch: operations.as_ref().and_then(to_json), ..Answer::default() }
}

/// An operation of the patch.
#[derive(Serialize)]
#[serde(untagged)]
enum Operation<'a> {
    Affinity(steer::Add<'a>),
    Other(PatchOperation),
}

impl Pod<'_> {
    fn is_mirror(&self) -> bool {
        self.metadata.annotations.as_ref().is_some_and(|all| all.mirror.is_some())
    }

    /// The qualified name of its workload.
    fn workload(&self) -> Option<Cow<'_, str>> {
        let owners = self.metadata.owner_references.as_ref()?;
        let owner = owners.iter().find(|owner| owner.controller == Some(true) && owner.kind == "ReplicaSet")?;
        workload_named_in(&owner.name, |key| self.metadata.labels.as_ref()?.get(key))
    }
}

/// The node of the pod's victim, and others that go; absent where no handover runs.
fn nodes_to_avoid(handlers: &Handlers, request: &Request<'_, Pod<'_>>, pod: &Pod<'_>) -> Option<Vec<String>> {
    if pod.is_mirror() || pod.spec.node_name.is_some() {
        return None;
    }
    handlers.index.new_pod(request.namespace.as_deref()?, &pod.workload()?, steer::avoid)
}

/// What keeps the pod off these nodes; nothing where its affinity is no JSON.
fn affinity_against<'a>(nodes: &'a [String], pod: &Pod<'_>) -> Vec<steer::Add<'a>> {
    let affinity = pod.spec.affinity.filter(|_| !nodes.is_empty()).map(|raw| serde_json::from_str(raw.get()));
    affinity.transpose().map_or_else(|_| Vec::new(), |affinity| steer::patch(nodes, affinity.as_ref()))
}

/// The entry by which a protected pod names Belay as a responder.
fn responder(
    handlers: &Handlers,
    settings: &Settings,
    request: &Request<'_, Pod<'_>>,
    pod: &Pod<'_>,
) -> Option<AddOperation> {
    if !handlers.is_responding() || pod.is_mirror() {
        return None;
    }
    let namespace = request.namespace.as_deref().filter(|namespace| !settings.rules.excludes(namespace))?;
    if !handlers.index.protects_new_pod(namespace, &pod.workload()?, &settings.default_policy) {
        return None;
    }
    let read = |raw: Option<&RawValue>| raw.map(|raw| serde_json::from_str::<Value>(raw.get())).transpose().ok();
    let (responders, group) = (read(pod.spec.eviction_responders)?, read(pod.spec.scheduling_group)?);
    lifecycle::entry(responders.as_ref(), group.as_ref())
}

/// The JSON Patch.
pub(super) fn encode(adds: Vec<AddOperation>) -> Option<Vec<u8>> {
    let operations: Vec<_> = adds.into_iter().map(PatchOperation::Add).collect();
    to_json(&operations)
}

/// Adds a value below `metadata`, by these keys.
pub(super) fn add_to_metadata(keys: &[&str], value: Value) -> AddOperation {
    AddOperation { path: PointerBuf::from_tokens(["metadata"].iter().chain(keys).copied()), value }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::project::busy::MIRROR_ANNOTATION;

    #[test]
    fn labels_and_annotations_are_read_by_the_keys_that_all_others_use() {
        let labels = json!({steer::TEMPLATE_HASH_LABEL: "a", steer::ROLLOUT_HASH_LABEL: "b", "other": "c"});
        let text = json!({"metadata": {"labels": labels, "annotations": {MIRROR_ANNOTATION: ""}}}).to_string();
        let pod: Pod<'_> = serde_json::from_str(&text).unwrap();
        let labels = pod.metadata.labels.as_ref().unwrap();
        assert_eq!(
            [steer::TEMPLATE_HASH_LABEL, steer::ROLLOUT_HASH_LABEL].map(|key| labels.get(key)),
            [Some("a"), Some("b")]
        );
        assert!(pod.is_mirror());
    }
}
