//! Stores the objects that only a forecast reads. They are separate from the planner's objects, so they cannot change a
//! plan.

use serde_json::Value;

use super::error::Cause;
use super::header::ForecastHeader;
use super::related_kind::RelatedKind;
use super::store::{Entry, Store, StoredKind};

impl StoredKind for RelatedKind {
    fn as_str(self) -> &'static str {
        self.name()
    }
}

/// The objects of each [`RelatedKind`], reduced to the fields that a forecast reads.
#[derive(Clone, Debug, Default)]
pub struct Related {
    /// What was read, and the verdicts of busy rules.
    pub header: ForecastHeader,
    /// Whether the input includes a snapshot that was written without related objects and `preStop` hooks.
    pub has_old_snapshot: bool,
    /// Whether the input includes a snapshot that was written without security contexts.
    pub lacks_security_contexts: bool,
    /// Whether the related objects were requested. Otherwise they are ignored like any unknown kind.
    pub(crate) is_enabled: bool,
    pub(crate) store: Store<RelatedKind>,
}

impl Related {
    /// Returns the objects of a kind in the form of the API, sorted by namespace and name.
    pub fn objects(&self, kind: RelatedKind) -> impl Iterator<Item = Value> {
        self.store.lines().filter(move |(stored, _)| *stored == kind).filter_map(move |(_, json)| {
            let mut object: serde_json::Map<String, Value> = serde_json::from_str(&json).ok()?;
            object.insert("apiVersion".to_owned(), kind.api_version().into());
            object.insert("kind".to_owned(), kind.name().into());
            Some(Value::Object(object))
        })
    }

    /// Returns whether the kind was read. For a kind with no objects, this needs a header or an empty typed list.
    pub fn has_read(&self, kind: RelatedKind) -> bool {
        self.header.read.contains(kind.name())
    }

    pub(crate) fn mark_read(&mut self, kind: RelatedKind) {
        if !self.has_read(kind) {
            self.header.read.insert(kind.name().to_owned());
        }
        self.header.unread.retain(|unread| unread.kind != kind.name());
    }

    /// Merges the `forecast` field of a snapshot's header.
    pub(crate) fn add_snapshot(&mut self, header: Option<ForecastHeader>) {
        self.has_old_snapshot |= header.is_none();
        if !self.is_enabled {
            return;
        }
        let ForecastHeader { read, unread, busy_pods, has_security_contexts } = header.unwrap_or_default();
        self.lacks_security_contexts |= !has_security_contexts;
        let merged = &mut self.header;
        merged.read.extend(read);
        // The last snapshot wins, so that repeating a header cannot grow the lists.
        merged.unread = unread.into_iter().filter(|unread| !merged.read.contains(&unread.kind)).collect();
        merged.busy_pods = busy_pods;
    }

    /// Returns the `forecast` field for a new snapshot, or `None` if that snapshot will lack what a forecast needs.
    pub(crate) fn snapshot_header(&self) -> Option<ForecastHeader> {
        (self.is_enabled && !self.has_old_snapshot)
            .then(|| ForecastHeader { has_security_contexts: !self.lacks_security_contexts, ..self.header.clone() })
    }
}

/// Converts an object to its stored form. Returns `None` for a ReplicaSet that is scaled to zero, and for a
/// completed EvictionHold.
pub(super) fn to_entry(kind: RelatedKind, mut object: Value) -> Result<Option<Entry<RelatedKind>>, Cause> {
    let text = |key: &str| object["metadata"][key].as_str().unwrap_or_default().to_owned();
    let [namespace, name, created, version] = ["namespace", "name", "creationTimestamp", "resourceVersion"].map(text);
    if name.is_empty() {
        let message = format!("{} has no metadata.name, which is required in a cluster dump", kind.name());
        return Err(Cause::Malformed(message));
    }
    let is_history = match kind {
        RelatedKind::ReplicaSet => object["spec"]["replicas"].as_i64() == Some(0),
        RelatedKind::EvictionHold => object["status"]["phase"].as_str() == Some("Completed"),
        _ => false,
    };
    if is_history {
        return Ok(None);
    }
    crate::related_fields::reduce(kind, &mut object);
    let entry = Entry::uncompressed(kind, object.to_string(), &namespace, &name);
    Ok(Some(entry.with_recency(created.parse().ok(), &version)))
}
