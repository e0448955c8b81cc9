//! Stores objects as compact JSON while input is read. As structs, 150,000 pods would use several times more memory.

mod compressed;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use belay_objects::{Kind, Object, RelatedKind, ReplicaDecoder, ReplicaEncoder};

use self::compressed::Compressed;
use super::error::Cause;
use super::limits;

/// The kinds that one store contains.
pub(super) trait StoredKind: Copy + Ord {
    /// Returns the value of an object's `kind` field.
    fn as_str(self) -> &'static str;
}

impl StoredKind for Kind {
    fn as_str(self) -> &'static str {
        self.name()
    }
}

/// The objects that were read. They are unsorted and can have duplicates until [`Store::sort_and_dedup`] is called.
#[derive(Clone, Debug)]
pub(super) struct Store<K = Kind> {
    entries: Vec<Entry<K>>,
    bytes: usize,
    devices: usize,
}

impl<K> Default for Store<K> {
    fn default() -> Self {
        Self {
            entries: Vec::new(),
            bytes: 0,
            devices: 0,
        }
    }
}

/// Separator between namespace and name. It sorts before any valid character, so keys sort by namespace, then name.
const SEPARATOR: &str = "\0";

/// A stored object.
#[derive(Clone, Debug)]
pub(super) struct Entry<K = Kind> {
    kind: K,
    /// `creationTimestamp` in Unix seconds.
    created: Option<i64>,
    /// `resourceVersion`, which is comparable between versions of the same object.
    version: Option<u64>,
    /// The namespace and the name.
    key: Box<str>,
    /// The object as JSON, without the fields in `common`. Empty if it is compressed.
    text: Box<str>,
    /// The fields that a pod shares with its replicas. See [`ReplicaEncoder`].
    common: Option<Arc<str>>,
    /// The JSON of a large ResourceSlice.
    compressed: Option<Compressed>,
    /// The number of devices in a ResourceSlice.
    devices: usize,
}

impl Entry {
    pub(super) fn from_object(
        mut object: Object,
        replicas: &mut ReplicaEncoder,
    ) -> Result<Self, Cause> {
        let (json, common) = match &mut object {
            Object::Pod(pod) => {
                let (own, common) = replicas.encode(pod).map_err(malformed)?;
                (own, Some(common))
            }
            other => (other.to_json().map_err(malformed)?, None),
        };

        let metadata = object.metadata();
        if metadata.name.is_empty() {
            return Err(Cause::Malformed(format!(
                "{} has no metadata.name, which is required in a cluster dump",
                object.kind().name()
            )));
        }

        let entry = Self::new(object.kind(), &json, &metadata.namespace, &metadata.name);
        let devices = match &object {
            Object::ResourceSlice(slice) => slice.spec.devices.len(),
            _ => 0,
        };
        Ok(Self {
            common,
            devices,
            ..entry.with_recency(metadata.creation_timestamp, &metadata.resource_version)
        })
    }

    /// Creates an entry from an object's JSON.
    pub(super) fn new(kind: Kind, text: &str, namespace: &str, name: &str) -> Self {
        let compressed = if kind == Kind::ResourceSlice {
            Compressed::new(text)
        } else {
            None
        };
        let text = if compressed.is_some() { "" } else { text };

        Self {
            compressed,
            ..Self::uncompressed(kind, text, namespace, name)
        }
    }

    fn object<'a>(&self, replicas: &'a mut ReplicaDecoder) -> Result<Cow<'a, Object>, Cause> {
        let object = match &self.common {
            Some(common) => replicas.decode(&self.text, common).map(Cow::Borrowed),
            None => self.kind.read_json(&self.json()).map(Cow::Owned),
        };
        object.map_err(malformed)
    }

    /// Returns the JSON of the complete object.
    fn line(&self, replicas: &mut ReplicaDecoder) -> Result<(Kind, String), Cause> {
        let json = match self.common {
            Some(_) => self.object(replicas)?.to_json().map_err(malformed)?,
            None => self.json().into_owned(),
        };
        Ok((self.kind, json))
    }
}

impl<K: StoredKind> Entry<K> {
    /// Creates an entry from an object's JSON, regardless of its size.
    pub(super) fn uncompressed(kind: K, text: &str, namespace: &str, name: &str) -> Self {
        Self {
            kind,
            created: None,
            version: None,
            key: [namespace, name].join(SEPARATOR).into(),
            text: text.into(),
            common: None,
            compressed: None,
            devices: 0,
        }
    }

    /// Sets the metadata that shows which of two copies of the object is newer.
    pub(super) fn with_recency(
        self,
        created: Option<jiff::Timestamp>,
        resource_version: &str,
    ) -> Self {
        Self {
            created: created.map(jiff::Timestamp::as_second),
            version: resource_version.parse().ok(),
            ..self
        }
    }

    pub(super) fn kind(&self) -> K {
        self.kind
    }

    fn json(&self) -> Cow<'_, str> {
        match &self.compressed {
            Some(compressed) => Cow::Owned(compressed.decompress()),
            None => Cow::Borrowed(&self.text),
        }
    }

    /// Returns the size in bytes. Common fields count for each pod, so that the pods' order does not matter.
    fn size(&self) -> usize {
        self.key.len()
            + self.text.len()
            + self.common.as_deref().map_or(0, str::len)
            + self.compressed.as_ref().map_or(0, Compressed::size)
    }

    /// Returns the key that sorts by kind, namespace and name.
    fn sort_key(&self) -> (K, &str) {
        (self.kind, &self.key)
    }

    /// Compares two versions of an object. The newer one is greater. They are equal if the metadata cannot decide.
    fn cmp_recency(&self, other: &Self) -> Ordering {
        cmp_if_known(self.created, other.created)
            .then_with(|| cmp_if_known(self.version, other.version))
    }

    fn has_same_content(&self, other: &Self) -> bool {
        self.json() == other.json() && self.common == other.common
    }

    /// Returns the kind and the name, such as `Pod shop/web-1`.
    fn description(&self) -> String {
        let name = self
            .key
            .trim_start_matches(SEPARATOR)
            .replace(SEPARATOR, "/");
        format!("{} {name}", self.kind.as_str())
    }
}

/// Compares two values, and treats them as equal if either is unknown.
fn cmp_if_known<T: Ord>(left: Option<T>, right: Option<T>) -> Ordering {
    match (left, right) {
        (Some(left), Some(right)) => left.cmp(&right),
        _ => Ordering::Equal,
    }
}

/// Objects that appeared in different versions without metadata that shows which is newer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionConflict {
    /// The number of conflicts.
    pub objects: usize,
    /// The first conflicting object, such as `Pod shop/web-1`.
    pub first: String,
}

impl fmt::Display for VersionConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { objects, first } = self;
        match objects {
            1 => write!(
                f,
                "{first} appears more than once with different content; using the last occurrence"
            ),
            _ => write!(
                f,
                "{objects} objects, including {first}, appear more than once with different content; using the last \
                 occurrence of each"
            ),
        }
    }
}

impl<K: StoredKind> Store<K> {
    /// Returns the number of entries, for [`Store::truncate`].
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the namespace and name of each object of a kind.
    pub(super) fn names(&self, kind: K) -> impl Iterator<Item = (&str, &str)> {
        self.entries
            .iter()
            .filter(move |entry| entry.kind == kind)
            .filter_map(|entry| entry.key.split_once(SEPARATOR))
    }

    /// Removes all entries after the first `length`.
    pub(super) fn truncate(&mut self, length: usize) {
        for entry in self.entries.drain(length.min(self.entries.len())..) {
            self.bytes -= entry.size();
            self.devices -= entry.devices;
        }
    }

    pub(super) fn add(&mut self, entry: Entry<K>) -> Result<(), Cause> {
        self.bytes += entry.size();
        self.devices += entry.devices;
        self.entries.push(entry);

        if self.devices > limits::MAX_DEVICES {
            return Err(Cause::TooManyDevices);
        }
        if self.bytes > limits::MAX_STORE_BYTES {
            return Err(Cause::StoreFull);
        }
        Ok(())
    }

    /// Sorts the entries and keeps the newest version of each object. If the metadata does not show which is newer,
    /// keeps the last one read, and returns a conflict if their content differs.
    pub(super) fn sort_and_dedup(&mut self) -> Option<VersionConflict> {
        self.entries
            .sort_by(|entry, other| entry.sort_key().cmp(&other.sort_key()));

        let mut conflict: Option<VersionConflict> = None;
        self.entries.dedup_by(|later, kept| {
            if later.sort_key() != kept.sort_key() {
                return false;
            }

            let recency = later.cmp_recency(kept);
            if recency == Ordering::Equal && !later.has_same_content(kept) {
                let conflict = conflict.get_or_insert_with(|| VersionConflict {
                    objects: 0,
                    first: kept.description(),
                });
                conflict.objects += 1;
            }

            // `dedup_by` removes its first argument.
            if recency != Ordering::Less {
                std::mem::swap(later, kept);
            }
            true
        });

        conflict
    }

    /// Removes the objects with these kinds, namespaces and names, and then adds or replaces `entries`.
    pub(super) fn update<'a>(
        &mut self,
        removed: impl Iterator<Item = (K, &'a str, &'a str)>,
        entries: Vec<Entry<K>>,
    ) -> Result<(), Cause> {
        let removed: Vec<(K, String)> = removed
            .map(|(kind, namespace, name)| (kind, format!("{namespace}{SEPARATOR}{name}")))
            .collect();
        let dropped_keys: BTreeSet<(K, &str)> = removed
            .iter()
            .map(|(kind, name)| (*kind, name.as_str()))
            .chain(entries.iter().map(Entry::sort_key))
            .collect();

        // Adding the remaining entries to an empty store computes the totals again.
        let mut kept = std::mem::take(self).entries;
        kept.retain(|entry| !dropped_keys.contains(&entry.sort_key()));
        for entry in kept.into_iter().chain(entries) {
            self.add(entry)?;
        }

        self.sort_and_dedup();
        Ok(())
    }
}

impl Store<RelatedKind> {
    /// Returns the kind and JSON of each object.
    pub(super) fn lines(&self) -> impl Iterator<Item = (RelatedKind, Cow<'_, str>)> {
        self.entries.iter().map(|entry| (entry.kind, entry.json()))
    }
}

impl Store {
    /// Returns the kind and JSON of each object.
    pub(super) fn lines(&self) -> impl Iterator<Item = Result<(Kind, String), Cause>> {
        let mut replicas = ReplicaDecoder::default();
        self.entries
            .iter()
            .map(move |entry| entry.line(&mut replicas))
    }

    /// Like `lines`, but frees each entry as it is returned.
    pub(super) fn into_lines(self) -> impl Iterator<Item = Result<(Kind, String), Cause>> {
        let mut replicas = ReplicaDecoder::default();
        self.entries
            .into_iter()
            .map(move |entry| entry.line(&mut replicas))
    }

    /// Returns the objects whose kind, namespace and name are selected.
    pub(super) fn select(
        &self,
        is_selected: impl Fn(Kind, &str, &str) -> bool,
    ) -> Result<Vec<Object>, Cause> {
        let selected = self.entries.iter().filter(|entry| {
            entry
                .key
                .split_once(SEPARATOR)
                .is_some_and(|(namespace, name)| is_selected(entry.kind, namespace, name))
        });

        let mut replicas = ReplicaDecoder::default();
        selected
            .map(|entry| entry.object(&mut replicas).map(Cow::into_owned))
            .collect()
    }

    /// Deserializes the objects one at a time, and frees each entry after its visit.
    pub(super) fn visit(self, visit: &mut dyn FnMut(Cow<'_, Object>)) -> Result<(), Cause> {
        let mut replicas = ReplicaDecoder::default();
        for entry in self.entries {
            visit(entry.object(&mut replicas)?);
        }
        Ok(())
    }
}

fn malformed(error: impl fmt::Display) -> Cause {
    Cause::Malformed(error.to_string())
}
