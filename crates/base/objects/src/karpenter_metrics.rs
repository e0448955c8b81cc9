//! Data from Karpenter's metrics, in the form that snapshots store.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The Karpenter metrics that a plan uses.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct KarpenterMetrics {
    /// Counts of failed consolidation attempts.
    pub failures: KarpenterFailures,
    /// Instance types by name. Only the AWS provider reports them.
    pub instance_types: BTreeMap<String, ReportedType>,
}

/// Consolidation failures since Karpenter started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct KarpenterFailures {
    /// Searches that timed out.
    pub timeouts: u64,
    /// Nodes in commands that failed validation.
    pub failed_validations: u64,
    /// Replacement nodes that failed to start.
    pub failed_launches: u64,
}

/// An instance type as reported by the metrics.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ReportedType {
    /// 0 if not reported.
    pub cpu_cores: u32,
    /// The advertised memory, which exceeds a node's capacity. 0 if not reported.
    pub memory_bytes: u64,
    /// By zone, then by capacity type.
    pub offerings: BTreeMap<String, BTreeMap<String, ReportedOffering>>,
}

/// An instance type's offering for one zone and capacity type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReportedOffering {
    /// The hourly price, if known.
    pub price: Option<f64>,
    /// The offering can currently be launched.
    pub available: bool,
}
