//! The durable record of a surge: the replicas that a Scale handover temporarily adds to a workload.
//!
//! The record is stored on the object whose replica count or minimum was raised: the Deployment, its
//! HorizontalPodAutoscaler or its ScaledObject. The record and the count change in the same write, with the object's
//! `resourceVersion` as a precondition. The count is therefore raised and restored exactly once, even across leaders.
//!
//! The workload also has a copy of the numbers in a label, for two reasons. `kubectl rollout undo` replaces a
//! Deployment's annotations with those of an old ReplicaSet, but keeps its labels
//! (`kubectl/pkg/polymorphichelpers/rollback.go`). Deleting an autoscaler removes its record, but keeps the replicas.

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

/// Annotation that contains the record as a JSON object.
pub const SURGE_ANNOTATION: &str = "belay.dev/surge";

/// Workload label that contains the copy: `FIELD.BASE.FLOOR.SURGE.SINCE`.
pub const SURGE_LABEL: &str = "belay.dev/surge";

/// Twice the longest deadline. An older copy without a record was left by a downgrade of Belay, or comes from a manifest
/// that was saved during a surge.
const MAX_COPY_AGE: SignedDuration = SignedDuration::from_hours(48);

/// The field that a surge raised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaisedField {
    /// The workload's `spec.replicas`. The count, record and copy are updated in one write.
    Replicas,
    /// The minimum of the workload's autoscaler.
    Minimum,
}

impl RaisedField {
    fn as_str(self) -> &'static str {
        match self {
            Self::Replicas => "replicas",
            Self::Minimum => "minimum",
        }
    }

    /// Formats the value of [`SURGE_LABEL`].
    pub fn label(self, record: &SurgeRecord) -> String {
        format!(
            "{}.{}.{}.{}.{}",
            self.as_str(),
            record.base,
            record.floor,
            record.surge,
            record.since.as_second()
        )
    }

    /// Parses the label of the workload with this UID and revision. The result has `base` as its original value, and
    /// lists no pods. Returns `None` if the label is missing, invalid or for the other field.
    pub fn parse_label(
        self,
        label: Option<&str>,
        workload: &str,
        revision: Option<u64>,
    ) -> Option<SurgeRecord> {
        let parts: Vec<&str> = label?.split('.').collect();
        let [field, base, floor, surge, since] = parts.as_slice() else {
            return None;
        };
        if *field != self.as_str() {
            return None;
        }

        let base = base.parse().ok()?;
        let since_second = since.parse().ok()?;
        let record = SurgeRecord {
            workload: workload.to_owned(),
            original: Some(base),
            base,
            floor: floor.parse().ok()?,
            surge: surge.parse().ok()?,
            awaited: Vec::new(),
            released: Vec::new(),
            since: Timestamp::from_second(since_second).ok()?,
            revision,
            renewed: false,
        };
        is_valid(&record).then_some(record)
    }
}

/// Determines the surge of a workload's `spec.replicas` from its record and its copy, at the given revision.
pub fn resolve(
    record: Option<SurgeRecord>,
    copy: Option<SurgeRecord>,
    revision: Option<u64>,
    now: Timestamp,
) -> Option<SurgeRecord> {
    let label = |record: &SurgeRecord| RaisedField::Replicas.label(record);
    match (record, copy) {
        (Some(record), Some(copy)) => {
            // The record can only be newer if a Belay version that does not maintain the copy wrote it. Otherwise the
            // copy wins if they differ, because `rollout undo` can restore an old record but keeps the label.
            let is_record_newer = record.revision.is_none() && record.since >= copy.since;
            if is_record_newer || label(&record) == label(&copy) {
                Some(record)
            } else {
                Some(copy)
            }
        }
        // `rollout undo` restored this record. It has raised nothing and must be removed.
        (Some(old), None) if old.revision.is_some() && old.revision != revision => {
            Some(old.cleared())
        }
        (Some(record), None) => Some(record),
        (None, Some(copy)) => Some(from_copy_only(copy, now)),
        (None, None) => None,
    }
}

/// Interprets a copy that has no record. A copy that is too old has raised nothing and must be removed.
pub fn from_copy_only(copy: SurgeRecord, now: Timestamp) -> SurgeRecord {
    if now.duration_since(copy.since) > MAX_COPY_AGE {
        copy.cleared()
    } else {
        copy
    }
}

/// The state of one surge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SurgeRecord {
    /// UID of the Deployment.
    pub workload: String,
    /// The field's value before the surge. `None` if it was unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub original: Option<i32>,
    /// The Deployment's replica count without the surge.
    pub base: i32,
    /// How many pods must be available before a held pod is released: the number available when the surge started,
    /// between 1 and `base`.
    pub floor: i32,
    /// The number of added replicas. The value written is `base + surge`. At zero the original value is restored, and
    /// the record remains until the released pods are gone.
    pub surge: i32,
    /// UIDs of the held pods that the surge is for and that are not released yet. A controller that sees no hold for one
    /// of them has a stale cache, and does not end the surge.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaited: Vec<String>,
    /// UIDs of the released pods that still exist. The write has a `resourceVersion` precondition, so two controllers
    /// cannot release two pods for the same surge pod.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub released: Vec<String>,
    /// When the surge started.
    pub since: Timestamp,
    /// The workload's revision when the surge started, if recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// Another client changed the count during the surge, and Belay raised it again. Belay does this only once.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub renewed: bool,
}

impl SurgeRecord {
    /// Returns whether the surge currently adds replicas.
    pub fn is_raised(&self) -> bool {
        self.surge > 0
    }

    /// Returns the record with `surge` added replicas for the `awaited` pods.
    #[must_use]
    pub fn grown(&self, surge: i32, awaited: Vec<String>) -> Self {
        Self {
            surge,
            awaited,
            ..self.clone()
        }
    }

    /// Returns the record with the surge reduced by `reduction` replicas, and with updated pod lists.
    #[must_use]
    pub fn lowered(&self, reduction: i32, awaited: Vec<String>, released: Vec<String>) -> Self {
        Self {
            surge: self.surge.saturating_sub(reduction),
            awaited,
            released,
            ..self.clone()
        }
    }

    /// Returns the record rebased on a count that another client set.
    #[must_use]
    pub fn renewed(&self, original: Option<i32>, base: i32, floor: i32) -> Self {
        Self {
            original,
            base,
            floor,
            renewed: true,
            ..self.clone()
        }
    }

    /// Returns a record that adds no replicas and is ready to be removed.
    #[must_use]
    pub fn cleared(&self) -> Self {
        Self {
            surge: 0,
            awaited: Vec::new(),
            released: Vec::new(),
            ..self.clone()
        }
    }

    /// Returns the Deployment's replica count including the surge.
    pub fn raised(&self) -> i32 {
        self.base.saturating_add(self.surge)
    }

    /// Returns the value written to the scaled field.
    pub fn field_value(&self) -> Option<i32> {
        if self.is_raised() {
            Some(self.raised())
        } else {
            self.original
        }
    }
}

/// Parses the annotation. Returns `None` for an invalid value, so the count is left unchanged and treated as the user's.
///
/// Numbers that Belay never writes are also invalid. Applying them would either be rejected by the API server forever,
/// or "restore" a value that was never set.
pub fn parse(annotation: Option<&str>) -> Option<SurgeRecord> {
    serde_json::from_str(annotation?).ok().filter(is_valid)
}

fn is_valid(record: &SurgeRecord) -> bool {
    record.base >= 1
        && (1..=record.base).contains(&record.floor)
        && record.surge >= 0
        && record
            .original
            .is_none_or(|original| (0..=record.base).contains(&original))
}

/// Serializes the annotation's value.
pub fn render(record: &SurgeRecord) -> String {
    // Serializing strings, numbers, a timestamp and a boolean cannot fail.
    serde_json::to_string(record).unwrap_or_default()
}

#[cfg(test)]
mod tests;
