//! Stores the fields that consecutive pods have in common once. The replicas of a workload are adjacent in a list from
//! the API server, so most pods' specs are neither serialized nor parsed a second time.

use std::hash::{Hash, Hasher};
use std::mem::take;
use std::sync::Arc;

use crate::object::to_json;
use crate::{Kind, Meta, Object, Pod, PodStatus, Volume};

/// The metadata without labels and owners, the node, the volumes and the status. The volumes differ between replicas,
/// because that of the ServiceAccount token has a random name.
type OwnFields = (Meta, String, Vec<Volume>, PodStatus);

/// Serializes pods in two parts.
#[derive(Debug, Default)]
pub struct ReplicaEncoder {
    /// The common fields of the most recent pod.
    latest: Option<(Fingerprint, Arc<str>)>,
}

impl ReplicaEncoder {
    /// Returns a pod's own fields and its common fields as JSON. Afterwards, only the pod's own metadata is valid.
    #[inline(never)]
    pub fn encode(&mut self, pod: &mut Pod) -> serde_json::Result<(String, Arc<str>)> {
        let mut meta = take(&mut pod.metadata);
        (pod.metadata.labels, pod.metadata.owner_references) =
            (take(&mut meta.labels), take(&mut meta.owner_references));
        let own: OwnFields = (
            meta,
            take(&mut pod.spec.node_name),
            take(&mut pod.spec.volumes),
            take(&mut pod.status),
        );
        let Pod {
            metadata,
            spec,
            status: _,
        } = &*pod;
        let fingerprint = Fingerprint::of(&(&metadata.labels, &metadata.owner_references, spec));
        let (_, common) = match &mut self.latest {
            Some(latest) if latest.0 == fingerprint => latest,
            latest => latest.insert((fingerprint, to_json(pod)?.into())),
        };
        let json = to_json(&own)?;
        pod.metadata = own.0;
        Ok((json, Arc::clone(common)))
    }
}

/// Reverses a [`ReplicaEncoder`].
#[derive(Debug, Default)]
pub struct ReplicaDecoder {
    /// The most recent pod, with the JSON of its common fields.
    latest: Option<(Arc<str>, Object)>,
}

impl ReplicaDecoder {
    /// Returns the pod with these fields.
    #[inline(never)]
    pub fn decode(&mut self, own: &str, common: &Arc<str>) -> serde_json::Result<&Object> {
        if self.latest.as_ref().is_some_and(|(json, _)| json != common) {
            self.latest = None;
        }
        let (_, object) = match &mut self.latest {
            Some(latest) => latest,
            none => none.insert((Arc::clone(common), Kind::Pod.read_json(common)?)),
        };
        if let Object::Pod(pod) = object {
            let mut meta;
            (meta, pod.spec.node_name, pod.spec.volumes, pod.status) =
                serde_json::from_str::<OwnFields>(own)?;
            (meta.labels, meta.owner_references) = (
                take(&mut pod.metadata.labels),
                take(&mut pod.metadata.owner_references),
            );
            pod.metadata = meta;
        }
        Ok(object)
    }
}

/// All bytes that a value passes to a hasher. With a derived [`Hash`], they are equal only for equal values.
///
/// Pod specs are compared several times faster this way. `==` calls `memcmp` for each of their empty strings, and
/// glibc's AVX-512 version is slow for the dangling pointer of an empty string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fingerprint(Vec<u8>);

impl Fingerprint {
    pub fn of(value: &impl Hash) -> Self {
        let mut bytes = Self(Vec::with_capacity(1024));
        value.hash(&mut bytes);
        bytes
    }
}

impl Hasher for Fingerprint {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    /// Returns only the length. Compare fingerprints with `==`.
    fn finish(&self) -> u64 {
        self.0.len() as u64
    }
}
