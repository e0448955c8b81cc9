//! The settings of one run.

use std::time::Duration;

use belay_forecast::{Baseline, Severity};
use belay_inspect::drain_plan::DrainQuery;
use kube::Client;

/// The settings of one run. The flags of `belay drain` describe the fields.
pub struct Options {
    pub client: Client,
    /// Describes the cluster to the user.
    pub cluster_name: String,
    /// How long the client waits for data. Zero means no limit.
    pub request_timeout: Duration,
    pub belay_namespace: String,
    pub query: DrainQuery,
    pub fail_on: Severity,
    pub baseline: Option<Baseline>,
    pub exec: Option<String>,
    pub until: Option<String>,
}
