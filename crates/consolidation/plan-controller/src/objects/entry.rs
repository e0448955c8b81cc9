//! One object of the planner's cache.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::mem::take;
use std::sync::Arc;

use belay_objects::{Annotations, Kind, Object, Pod};
use jiff::Timestamp;
use serde::de::Error as _;

/// The separator between namespace and name. Neither can contain it.
const SEPARATOR: char = '/';

/// The fields that differ between the pods of a workload: UID, node, creation time, start time and annotations.
type PerPodFields = (
    String,
    String,
    Option<Timestamp>,
    Option<Timestamp>,
    Annotations,
);

/// A cached object. Entries are equal if they have the same namespace and name. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Entry(Arc<EntryData>);

#[derive(Debug)]
struct EntryData {
    kind: Kind,
    key: Box<str>,
    version: Box<str>,
    /// The object as JSON, or only the [`PerPodFields`] of a pod. The error explains why the object cannot be read.
    own_json: Result<Box<str>, Box<str>>,
    /// The remaining fields of a pod, shared with other pods.
    shared_json: Option<Arc<str>>,
}

pub(super) fn key(namespace: &str, name: &str) -> Box<str> {
    format!("{namespace}{SEPARATOR}{name}").as_str().into()
}

impl Entry {
    pub(super) fn new(mut object: Object, share: impl FnOnce(&str) -> Arc<str>) -> Self {
        let kind = object.kind();
        let meta = object.metadata_mut();
        let key = key(&meta.namespace, &meta.name);
        let version = meta.resource_version.as_str().into();

        let (own_json, shared_json) = match &mut object {
            Object::Pod(pod) => {
                strip_unused_fields(pod);
                let per_pod = serde_json::to_string(&take_per_pod_fields(pod));
                match object.to_json() {
                    Ok(remaining) => (per_pod, Some(share(&remaining))),
                    Err(error) => (Err(error), None),
                }
            }
            other => (other.to_json(), None),
        };

        // Copy the string, because shrinking it in place may not free the excess capacity.
        let own_json = own_json
            .map(|json| json.as_str().into())
            .map_err(|error| error.to_string().into());

        Self(Arc::new(EntryData {
            kind,
            key,
            version,
            own_json,
            shared_json,
        }))
    }

    /// Creates an entry for an object that cannot be parsed. If the object were skipped instead, the planner would compute
    /// a plan from an incomplete cluster without noticing.
    pub fn unreadable(kind: Kind, namespace: &str, name: &str, reason: &str) -> Self {
        Self(Arc::new(EntryData {
            kind,
            key: key(namespace, name),
            version: Box::default(),
            own_json: Err(reason.into()),
            shared_json: None,
        }))
    }

    pub fn kind(&self) -> Kind {
        self.0.kind
    }

    /// Returns `NAMESPACE/NAME`, or only the name of a cluster-scoped object.
    pub fn name(&self) -> &str {
        self.0.key.trim_start_matches(SEPARATOR)
    }

    /// Deserializes the object, including its `resourceVersion`.
    pub fn object(&self) -> serde_json::Result<Object> {
        let EntryData {
            kind,
            key,
            version,
            own_json,
            shared_json,
        } = &*self.0;
        let own_json = own_json.as_ref().map_err(serde_json::Error::custom)?;

        let json = shared_json.as_deref().unwrap_or(own_json);
        let mut object = kind.read_json(json)?;
        if let Object::Pod(pod) = &mut object {
            restore_per_pod_fields(pod, serde_json::from_str(own_json)?);
            let (_, name) = key.split_once(SEPARATOR).unwrap_or_default();
            name.clone_into(&mut pod.metadata.name);
        }

        object.metadata_mut().resource_version = version.to_string();
        Ok(object)
    }

    /// Returns whether the entries are equal in every field that the planner reads.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
            || (self == other
                && self.0.own_json == other.0.own_json
                && self.0.shared_json == other.0.shared_json)
    }
}

/// Removes the fields that differ between the pods of a workload. The name is dropped, because the key contains it.
fn take_per_pod_fields(pod: &mut Pod) -> PerPodFields {
    pod.metadata.name.clear();
    (
        take(&mut pod.metadata.uid),
        take(&mut pod.spec.node_name),
        pod.metadata.creation_timestamp.take(),
        pod.status.start_time.take(),
        take(&mut pod.metadata.annotations),
    )
}

fn restore_per_pod_fields(pod: &mut Pod, fields: PerPodFields) {
    let (uid, node, created_at, started_at, annotations) = fields;
    pod.metadata.uid = uid;
    pod.spec.node_name = node;
    pod.metadata.creation_timestamp = created_at;
    pod.status.start_time = started_at;
    pod.metadata.annotations = annotations;
}

/// Removes fields that vary between pods or over time and do not affect a plan.
fn strip_unused_fields(pod: &mut Pod) {
    // The ServiceAccount token volume has a different name in each pod.
    pod.spec.volumes.retain(|volume| {
        volume.persistent_volume_claim.is_some()
            || volume.ephemeral.is_some()
            || volume.is_on_local_disk()
    });

    pod.status
        .conditions
        .retain(|condition| belay_objects::POD_CONDITIONS.contains(&&*condition.type_));
    for condition in &mut pod.status.conditions {
        condition.last_transition_time = None;
        condition.message.clear();
    }

    // Forecasts and drains read the fields below, but the planner does not.
    pod.metadata.finalizers = Vec::new();
    let statuses = pod
        .status
        .container_statuses
        .iter_mut()
        .chain(&mut pod.status.init_container_statuses);
    for status in statuses {
        status.restart_count = 0;
        status.state = belay_objects::ContainerState::default();
    }
}

impl Borrow<str> for Entry {
    fn borrow(&self) -> &str {
        &self.0.key
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.0.key == other.0.key
    }
}

impl Eq for Entry {}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Entry {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.key.cmp(&other.0.key)
    }
}
