//! The handovers in a forecast of `belay drain`.

use std::collections::BTreeMap;

use serde::Serialize;

/// The handovers of `belay drain`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Handovers {
    /// In drain order, and then by pod.
    pub planned: Vec<PlannedHandover>,
    /// For each workload with a pod that needs a handover but gets none, the first cause.
    pub obstacles: BTreeMap<String, String>,
}

/// A pod that is evicted only after its replacement is available.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PlannedHandover {
    pub node: String,
    /// `NAMESPACE/NAME`. A replacement that moves again from a later node has the name of the original pod.
    pub pod: String,
    /// In the form of [`crate::Finding::workload`].
    pub workload: String,
    /// The installed Belay hands the pod over when its eviction is requested.
    pub by_webhook: bool,
}
