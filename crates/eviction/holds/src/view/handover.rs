//! The durable record of restarts, stored on the Deployment.
//!
//! The record and the pod template change that restarts the workload are a single write, with the Deployment's
//! `resourceVersion` as a precondition. A crash, a second leader or a lost response cannot separate them, and therefore
//! causes no additional restart.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// Deployment annotation that contains the records as a JSON array.
pub const RECORDS_ANNOTATION: &str = "belay.dev/handovers";

/// Pod template annotation whose value, the *slot*, alternates with each restart.
pub const SLOT_ANNOTATION: &str = belay_kube_rules::annotations::RESTART;

/// Maximum number of records. Each is about 200 bytes, and an object's annotations are limited to 256 KiB. After ten
/// more restarts of a single-replica workload, the held pod no longer exists.
pub const MAX_RECORDS: usize = 10;

/// The record of a restart for one held pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HandoverRecord {
    /// UID of the held pod.
    pub victim: String,
    /// When the eviction was first requested.
    pub requested_at: Timestamp,
    /// The latest time at which the pod is released.
    pub deadline: Timestamp,
    /// When the restart was written.
    pub restarted_at: Timestamp,
    /// The slot before the restart, if the pod template had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The slot after the restart.
    pub to: String,
    /// The Deployment's revision before the restart. If it is missing, the hold's `fromRevision` is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// Another client reverted the first restart of this drain.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub second_try: bool,
    /// Belay restored the pod template after the handover failed (`onFailure: RollBack`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rolled_back: bool,
}

/// Parses the annotation. An invalid value is treated as empty: the EvictionHold's status also prevents a second
/// restart, and the next write repairs the annotation.
pub fn parse(annotation: Option<&str>) -> Vec<HandoverRecord> {
    annotation
        .and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default()
}

/// Serializes the annotation's value.
pub fn render(records: &[HandoverRecord]) -> String {
    // Serializing strings, timestamps and booleans cannot fail. An empty list would only lose the restart guard.
    serde_json::to_string(records).unwrap_or_else(|_| "[]".to_owned())
}

/// Appends a record, replacing any record for the same pod. Keeps the newest [`MAX_RECORDS`].
pub fn with_record(records: &[HandoverRecord], new: HandoverRecord) -> Vec<HandoverRecord> {
    let mut all: Vec<_> = records
        .iter()
        .filter(|record| record.victim != new.victim)
        .cloned()
        .collect();
    all.push(new);
    let surplus = all.len().saturating_sub(MAX_RECORDS);
    all.split_off(surplus)
}

/// Returns the slot to write next. With two values, an application version has at most three pod templates. Restarts
/// therefore cannot flush the revision history, even if Belay cannot delete the ReplicaSets that they leave.
pub fn next_slot(current: Option<&str>) -> &'static str {
    match current {
        Some("a") => "b",
        _ => "a",
    }
}

#[cfg(test)]
mod tests;
