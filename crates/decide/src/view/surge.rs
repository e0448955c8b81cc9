//! The durable record of a surge: replicas that a workload has for a while beyond those that it should have.
//!
//! It stands on the object whose number was raised (the Deployment, its HorizontalPodAutoscaler or its ScaledObject)
//! and comes and goes in the same writes as the raised number, with the object's `resourceVersion` as precondition. So
//! where the record is, the number is raised, and where it is not, it was put back: exactly once, whoever leads.
//!
//! The workload carries a copy of the numbers in a label. `kubectl rollout undo` replaces a Deployment's annotations by
//! those of an old ReplicaSet and leaves its labels alone (`kubectl/pkg/polymorphichelpers/rollback.go`), and a deleted
//! autoscaler takes its record with it and leaves the replicas as they are.

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

/// Annotation that carries the record, a JSON object.
pub const SURGE_ANNOTATION: &str = "belay.dev/surge";

/// Label of the workload that carries the copy: `OF.BASE.FLOOR.SURGE.SINCE`.
pub const SURGE_LABEL: &str = "belay.dev/surge";

/// Twice the longest deadline. An older copy without its record was left by a rollback of Belay, or comes from a manifest
/// that was saved in mid-surge.
const COPY_COUNTS_FOR: SignedDuration = SignedDuration::from_hours(48);

/// Whose number a copy speaks of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaisedField {
    /// The workload's own. Number, record and copy are one write.
    Replicas,
    /// Its autoscaler's.
    Minimum,
}

impl RaisedField {
    fn word(self) -> &'static str {
        match self {
            Self::Replicas => "replicas",
            Self::Minimum => "minimum",
        }
    }

    /// The label's value.
    pub fn label(self, record: &SurgeRecord) -> String {
        format!("{}.{}.{}.{}.{}", self.word(), record.base, record.floor, record.surge, record.since.as_second())
    }

    /// Reads the label of the workload of this UID and revision, as a surge of its own replicas whose victims are yet to be named.
    pub fn read(self, label: Option<&str>, workload: &str, revision: Option<u64>) -> Option<SurgeRecord> {
        let parts: Vec<&str> = label?.split('.').collect();
        let [of, base, floor, surge, since] = parts.as_slice() else { return None };
        let base = base.parse().ok().filter(|_| *of == self.word())?;
        let record = SurgeRecord {
            workload: workload.to_owned(),
            original: Some(base),
            base,
            floor: floor.parse().ok()?,
            surge: surge.parse().ok()?,
            awaited: Vec::new(),
            released: Vec::new(),
            since: Timestamp::from_second(since.parse().ok()?).ok()?,
            revision,
            renewed: false,
        };
        is_ours(&record).then_some(record)
    }
}

/// The surge of a workload's own replicas, by its record and its copy, at this revision.
pub fn of_workload(
    record: Option<SurgeRecord>,
    copy: Option<SurgeRecord>,
    revision: Option<u64>,
    now: Timestamp,
) -> Option<SurgeRecord> {
    let label = |record| RaisedField::Replicas.label(record);
    match (&record, &copy) {
        (Some(one), Some(other)) => {
            // A release that keeps no copy has written since.
            let is_newer = one.revision.is_none() && one.since >= other.since;
            if is_newer || label(one) == label(other) { record } else { copy }
        }
        // An undo has brought it back: it is to be taken away, and has raised nothing.
        (Some(old), None) if old.revision.is_some() && old.revision != revision => Some(old.void()),
        _ => record.or(copy.map(|copy| from_copy_only(copy, now))),
    }
}

/// What a copy says without its record: one that is too old is to be taken away, and has raised nothing.
pub fn from_copy_only(copy: SurgeRecord, now: Timestamp) -> SurgeRecord {
    if now.duration_since(copy.since) > COPY_COUNTS_FOR { copy.void() } else { copy }
}

/// One surge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SurgeRecord {
    /// UID of the Deployment.
    pub workload: String,
    /// The number before; absent where the object left it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub original: Option<i32>,
    /// How many replicas the Deployment had, and has without the surge.
    pub base: i32,
    /// How many of them have to be available for a victim to go: what was available when the surge began, at most
    /// `base`, at least one.
    pub floor: i32,
    /// How many are added; the number written is `base + surge`. Where it has come down to nothing the number is the
    /// original one again, and the record stays until the victims that were let go are gone.
    pub surge: i32,
    /// UIDs of the victims that it was raised for and that were not let go yet. Who sees no hold of one of them sees old
    /// holds, and does not take the surge for over.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaited: Vec<String>,
    /// UIDs of the victims that were let go, as far as they still stand. Since it is written with the object's version as
    /// precondition, no two controllers can let two victims go for the same stand-in.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub released: Vec<String>,
    /// When it began.
    pub since: Timestamp,
    /// The workload's revision then; absent in records of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// Somebody changed the number in the meantime, and it was raised once more. Not again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub renewed: bool,
}

/// How far a surge is. It begins as [`Stage::RaisedField`], and is over when its record is taken away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The number is raised. [`SurgeRecord::grown`] and [`SurgeRecord::lowered`] change by how much.
    RaisedField,
    /// Somebody set the number, and it is [raised once more](SurgeRecord::renewed) from there. It is not a third time.
    Renewed,
    /// The number is the original one again, by the last [`SurgeRecord::lowered`] or by [`SurgeRecord::void`]; the record stays
    /// until the victims that were let go are gone.
    PutBack,
}

impl SurgeRecord {
    /// How far it is.
    pub fn stage(&self) -> Stage {
        match (self.surge > 0, self.renewed) {
            (true, false) => Stage::RaisedField,
            (true, true) => Stage::Renewed,
            (false, _) => Stage::PutBack,
        }
    }

    /// It adds replicas.
    pub fn is_raised(&self) -> bool {
        self.stage() != Stage::PutBack
    }

    /// With so many replicas added, for these victims.
    #[must_use]
    pub fn grown(&self, surge: i32, awaited: Vec<String>) -> Self {
        Self { surge, awaited, ..self.clone() }
    }

    /// With so many replicas less, and these victims let go.
    #[must_use]
    pub fn lowered(&self, less: i32, awaited: Vec<String>, released: Vec<String>) -> Self {
        Self { surge: self.surge.saturating_sub(less), awaited, released, ..self.clone() }
    }

    /// Counted from the number that somebody else has set.
    #[must_use]
    pub fn renewed(&self, original: Option<i32>, base: i32, floor: i32) -> Self {
        Self { original, base, floor, renewed: true, ..self.clone() }
    }

    /// As one that has raised nothing, and is to be taken away.
    #[must_use]
    pub fn void(&self) -> Self {
        Self { surge: 0, awaited: Vec::new(), released: Vec::new(), ..self.clone() }
    }

    /// How many replicas the Deployment has with the surge.
    pub fn raised(&self) -> i32 {
        self.base.saturating_add(self.surge)
    }

    /// The number that was written.
    pub fn number(&self) -> Option<i32> {
        if self.is_raised() { Some(self.raised()) } else { self.original }
    }
}

/// Reads the annotation. One that somebody damaged reads as none: the number then stays as it is, and is the user's.
///
/// So does one with numbers that Belay never writes: obeyed, they would be refused by the API server for ever, or put
/// "back" what never was.
pub fn parse(annotation: Option<&str>) -> Option<SurgeRecord> {
    serde_json::from_str(annotation?).ok().filter(is_ours)
}

fn is_ours(record: &SurgeRecord) -> bool {
    record.base >= 1
        && (1..=record.base).contains(&record.floor)
        && record.surge >= 0
        && record.original.is_none_or(|original| (0..=record.base).contains(&original))
}

/// Writes the annotation.
pub fn render(record: &SurgeRecord) -> String {
    // Serialising strings, numbers, a timestamp and a boolean cannot fail.
    serde_json::to_string(record).unwrap_or_default()
}

#[cfg(test)]
mod tests;
