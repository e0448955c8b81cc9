//! The durable record of restarts, kept on the Deployment itself.
//!
//! The record of a victim and the template change that restarts its workload are one write with the
//! Deployment's `resourceVersion` as precondition. So no crash, no second leader and no lost answer can separate
//! them: where the record is, the restart was made, and where it is not, it was not. That is what makes "one
//! restart per victim and drain" hold.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// Annotation on the Deployment that carries the records, a JSON list.
pub const RECORDS_ANNOTATION: &str = "belay.dev/handovers";

/// Annotation on the pod template that a restart alternates.
pub const SLOT_ANNOTATION: &str = "belay.dev/restart";

/// How many records are kept. Each is about 200 bytes and an annotation map may hold 256 KiB in all; a victim
/// older than the last ten restarts of a single-replica workload has long been gone.
pub const MAX_RECORDS: usize = 10;

/// One restart, made for one victim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HandoverRecord {
    /// UID of the victim.
    pub victim: String,
    /// When its eviction was first asked for.
    pub requested_at: Timestamp,
    /// When it is released at the latest.
    pub deadline: Timestamp,
    /// When the restart was written.
    pub restarted_at: Timestamp,
    /// The slot before, absent where the template had none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The slot after.
    pub to: String,
    /// The Deployment's revision before; absent in records of earlier releases, whose holds tell it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// Somebody took the first restart of this drain back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub second_try: bool,
    /// The template was put back after the handover failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rolled_back: bool,
}

/// Reads the annotation. One that somebody damaged reads as empty: the EvictionHold's status guards the
/// restart as well, and the next write mends it.
pub fn parse(annotation: Option<&str>) -> Vec<HandoverRecord> {
    annotation.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

/// Writes the annotation.
pub fn render(records: &[HandoverRecord]) -> String {
    // Serialising strings, timestamps and booleans cannot fail; an empty list would only lose the guard.
    serde_json::to_string(records).unwrap_or_else(|_| "[]".to_owned())
}

/// The records with one more, the oldest dropped beyond [`MAX_RECORDS`].
pub fn with(records: &[HandoverRecord], new: HandoverRecord) -> Vec<HandoverRecord> {
    let mut all: Vec<_> = records.iter().filter(|record| record.victim != new.victim).cloned().collect();
    all.push(new);
    let surplus = all.len().saturating_sub(MAX_RECORDS);
    all.split_off(surplus)
}

/// The slot to write next. With two values a release has three templates at most, however often it is handed over: its
/// restarts cannot flush the revision history even where the ReplicaSets that they leave may not be deleted.
pub fn next_slot(current: Option<&str>) -> &'static str {
    match current {
        Some("a") => "b",
        _ => "a",
    }
}

#[cfg(test)]
mod tests;
