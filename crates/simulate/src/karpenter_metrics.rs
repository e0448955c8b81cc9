//! What Karpenter's own metrics tell. A snapshot keeps it in this form.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// What a plan reads of Karpenter's metrics.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct KarpenterMetrics {
    /// Where its consolidation came to nothing.
    pub failures: KarpenterFailures,
    /// By name. Only its provider for AWS tells of them.
    pub instance_types: BTreeMap<String, ReportedType>,
}

/// Counts since Karpenter started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct KarpenterFailures {
    /// Searches for which time was up.
    pub timeouts: u64,
    /// Nodes of commands that were no longer valid when it looked again.
    pub failed_validations: u64,
    /// Replacements that did not start.
    pub failed_launches: u64,
}

/// An instance type.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ReportedType {
    /// 0 where it is not told.
    pub cpu_cores: u32,
    /// As the provider advertises it, which is more than a node shows; 0 where it is not told.
    pub memory_bytes: u64,
    /// By zone, then by capacity type.
    pub offerings: BTreeMap<String, BTreeMap<String, ReportedOffering>>,
}

/// An instance type in one zone, of one capacity type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReportedOffering {
    /// For an hour; absent where it is not known.
    pub price: Option<f64>,
    /// It can be had now.
    pub available: bool,
}
