//! Stores the fields that consecutive pods have in common once. The replicas of a workload are adjacent in a list from
//! the API server, so most pods' specs are neither serialized nor parsed a second time.

use std::hash::{Hash, Hasher};
use std::mem::{swap, take};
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
        let mut own_meta = take(&mut pod.metadata);
        swap_common_metadata(&mut own_meta, &mut pod.metadata);
        let own: OwnFields = (
            own_meta,
            take(&mut pod.spec.node_name),
            take(&mut pod.spec.volumes),
            take(&mut pod.status),
        );

        let common_json = self.common_json(pod)?;
        let own_json = to_json(&own)?;

        pod.metadata = own.0;
        Ok((own_json, common_json))
    }

    /// Serializes a pod whose own fields were removed, unless the remaining fields equal those of the previous pod.
    fn common_json(&mut self, pod: &Pod) -> serde_json::Result<Arc<str>> {
        let fingerprint = Fingerprint::of(&(
            &pod.metadata.labels,
            &pod.metadata.owner_references,
            &pod.spec,
        ));
        if let Some((latest_fingerprint, json)) = &self.latest
            && *latest_fingerprint == fingerprint
        {
            return Ok(Arc::clone(json));
        }

        let json: Arc<str> = to_json(pod)?.into();
        self.latest = Some((fingerprint, Arc::clone(&json)));
        Ok(json)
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
            empty => {
                let pod = Kind::Pod.read_json(common)?;
                empty.insert((Arc::clone(common), pod))
            }
        };

        if let Object::Pod(pod) = object {
            let (mut own_meta, node_name, volumes, status): OwnFields = serde_json::from_str(own)?;
            swap_common_metadata(&mut own_meta, &mut pod.metadata);
            pod.metadata = own_meta;
            pod.spec.node_name = node_name;
            pod.spec.volumes = volumes;
            pod.status = status;
        }
        Ok(object)
    }
}

/// Exchanges the metadata that replicas have in common.
fn swap_common_metadata(one: &mut Meta, other: &mut Meta) {
    swap(&mut one.labels, &mut other.labels);
    swap(&mut one.owner_references, &mut other.owner_references);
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
