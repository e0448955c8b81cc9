//! `POST /mutate/pods`: keeps a replacement off its victim's node while a handover runs, and names Belay as a responder
//! of pods that are protected, where the API server serves that.
//!
//! Nearly every pod takes the short way: it does not belong to a workload with a hold, nor to a protected one, and is
//! let through untouched. A patch is made only of operations that cannot be refused; a request that is odd in any way is
//! let through as it is, since a refused patch would block the pod's creation.

use std::borrow::Cow;

use belay_decide::lifecycle;
use belay_decide::steer::{self, ROLLOUT_HASH_LABEL, TEMPLATE_HASH_LABEL};
use json_patch::jsonptr::PointerBuf;
use json_patch::{AddOperation, PatchOperation};
use serde_json::Value;
use serde_json::value::RawValue;

use super::Handlers;
use super::review::{Answer, Request, USUAL_BYTES, append};
use super::skim::{Json, Skim, skim_fields};
use belay_cluster::cache::index::workload_named_in;
use belay_cluster::project::busy::MIRROR_ANNOTATION;
use belay_cluster::settings::Settings;

/// What is read of a pod that is to be created.
#[derive(Debug, Default)]
pub struct Pod<'a> {
    metadata: Meta<'a>,
    /// Without it there is nothing to add to.
    spec: Option<Spec<'a>>,
}

#[derive(Debug, Default)]
struct Meta<'a> {
    labels: Option<Labels<'a>>,
    annotations: Option<Annotations<'a>>,
    replica_set: Option<ReplicaSet<'a>>,
}

#[derive(Debug, Default)]
struct Labels<'a> {
    template_hash: Option<Cow<'a, str>>,
    rollout_hash: Option<Cow<'a, str>>,
}

impl Labels<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        match key {
            TEMPLATE_HASH_LABEL => self.template_hash.as_deref(),
            ROLLOUT_HASH_LABEL => self.rollout_hash.as_deref(),
            _ => None,
        }
    }
}

#[derive(Debug, Default)]
struct Annotations<'a> {
    mirror: Option<&'a RawValue>,
}

/// Of all owners the name of the ReplicaSet that controls the pod.
#[derive(Debug, Default)]
struct ReplicaSet<'a>(Option<Cow<'a, str>>);

impl<'a> Skim<'a> for ReplicaSet<'a> {
    fn skim(&mut self, json: &mut Json<'a>) -> Option<()> {
        json.list(|owner: Owner<'a>| {
            if owner.controller == Some(true) && owner.kind == "ReplicaSet" {
                self.0.get_or_insert(owner.name);
            }
        })
    }
}

#[derive(Debug, Default)]
struct Owner<'a> {
    kind: Cow<'a, str>,
    name: Cow<'a, str>,
    controller: Option<bool>,
}

#[derive(Debug, Default)]
struct Spec<'a> {
    affinity: Option<&'a RawValue>,
    node_name: Option<Cow<'a, str>>,
    eviction_responders: Option<&'a RawValue>,
    scheduling_group: Option<&'a RawValue>,
}

skim_fields! {
    Pod { metadata: "metadata", spec: "spec" }
    Meta { labels: "labels", annotations: "annotations", replica_set: "ownerReferences" }
    Labels { template_hash: TEMPLATE_HASH_LABEL, rollout_hash: ROLLOUT_HASH_LABEL }
    Annotations { mirror: MIRROR_ANNOTATION }
    Owner { kind: "kind", name: "name", controller: "controller" }
    Spec {
        affinity: "affinity",
        node_name: "nodeName",
        eviction_responders: "evictionResponders",
        scheduling_group: "schedulingGroup"
    }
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
    if affinity.is_some() {
        handlers.metrics.steered();
    }
    let patch = (affinity.is_some() || responder.is_some()).then(|| {
        let mut json = Vec::with_capacity(USUAL_BYTES);
        json.push(b'[');
        if let Some(affinity) = affinity {
            affinity.write(&mut json);
        }
        if let Some(responder) = &responder {
            append(&mut json, if affinity.is_some() { "," } else { "" }, responder);
        }
        json.push(b']');
        json
    });
    Answer { patch, ..Answer::default() }
}

impl Pod<'_> {
    fn is_mirror(&self) -> bool {
        self.metadata.annotations.as_ref().is_some_and(|all| all.mirror.is_some())
    }

    /// The qualified name of its workload.
    fn workload(&self) -> Option<Cow<'_, str>> {
        workload_named_in(self.metadata.replica_set.as_ref()?.0.as_deref()?, |key| {
            self.metadata.labels.as_ref()?.get(key)
        })
    }
}

/// The node of the pod's victim, and others that go; absent where no handover runs.
fn nodes_to_avoid(handlers: &Handlers, request: &Request<'_, Pod<'_>>, pod: &Pod<'_>) -> Option<Vec<String>> {
    if pod.is_mirror() || pod.spec.as_ref()?.node_name.is_some() {
        return None;
    }
    handlers.index.new_pod(request.namespace.as_deref()?, &pod.workload()?, steer::avoid)
}

/// What keeps the pod off these nodes; nothing where its affinity is no JSON.
fn affinity_against<'a>(nodes: &'a [String], pod: &Pod<'_>) -> Option<steer::Adds<'a>> {
    let affinity = pod.spec.as_ref()?.affinity.filter(|_| !nodes.is_empty()).map(|raw| serde_json::from_str(raw.get()));
    steer::patch(nodes, affinity.transpose().ok()?.as_ref())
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
    let spec = pod.spec.as_ref()?;
    let (responders, group) = (read(spec.eviction_responders)?, read(spec.scheduling_group)?);
    lifecycle::entry(responders.as_ref(), group.as_ref())
}

/// The JSON Patch.
pub(super) fn encode(adds: Vec<AddOperation>) -> Option<Vec<u8>> {
    let operations: Vec<_> = adds.into_iter().map(PatchOperation::Add).collect();
    serde_json::to_vec(&operations).ok()
}

/// Adds a value below `metadata`, by these keys.
pub(super) fn add_to_metadata(keys: &[&str], value: Value) -> AddOperation {
    AddOperation { path: PointerBuf::from_tokens(["metadata"].iter().chain(keys).copied()), value }
}

#[cfg(test)]
mod tests;
