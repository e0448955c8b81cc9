//! The snapshot header, which is the first object in a snapshot.

use std::collections::{BTreeMap, BTreeSet};

use belay_objects::{KarpenterMetrics, Kind, ServiceRef};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::limits::FORMAT;
use super::warnings::InputWarning;

/// Metadata about a snapshot or a live read of a cluster.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Header {
    /// See [`FORMAT`].
    pub format: u32,
    /// When the cluster state was captured. Unset if the snapshot was built from files that do not record it.
    pub taken_at: Option<Timestamp>,
    /// The API server's version, such as `v1.36.1`, if known.
    pub server_version: Option<String>,
    /// The kinds that were read, including those with no objects.
    #[serde(default)]
    pub read: Vec<String>,
    /// The kinds that were not read, with the reasons.
    #[serde(default)]
    pub unread: Vec<UnreadKind>,
    /// Karpenter's metrics, if they were read.
    pub karpenter_metrics: Option<KarpenterMetrics>,
    /// Whether names were replaced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub anonymised: bool,
    /// The warnings about the snapshot's input. Reading moves them to [`InputInfo`](crate::InputInfo).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<InputWarning>,
    /// What was read for `belay forecast`. Reading moves it to [`Related`](crate::Related).
    pub forecast: Option<Box<ForecastHeader>>,
}

/// What was read for `belay forecast`. It is separate from [`Header::read`], because an older version of Belay that
/// rewrites a snapshot drops the related objects, and must also drop the claim that they were read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ForecastHeader {
    /// The version of Belay that reduced the objects to the fields that it reads. Versions up to 0.6.0 omit it. An
    /// older version that rewrites a snapshot drops this field together with the other fields that it does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub written_by: Option<String>,
    /// The related kinds that were read, including those with no objects.
    #[serde(default)]
    pub read: BTreeSet<String>,
    /// The related kinds and the inputs of busy rules that were not read, with the reasons.
    #[serde(default)]
    pub unread: Vec<UnreadKind>,
    /// The pods whose eviction a busy rule holds. `None` if no busy rules were evaluated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub busy_pods: Option<Vec<BusyVerdict>>,
    /// Whether the snapshot's pods have their security contexts. Version 0.2.0 omits them.
    #[serde(default)]
    pub has_security_contexts: bool,
    /// The Services that pods refer to, by the pods' namespace and controller.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub used_services: BTreeMap<String, BTreeMap<String, BTreeSet<ServiceRef>>>,
    /// Whether the input had ConfigMaps that pods use, and `used_services` includes the addresses of all of them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_config_maps: bool,
}

impl ForecastHeader {
    /// Creates an empty header for objects that this version has read from their source.
    pub fn current() -> Self {
        Self {
            written_by: Some(env!("CARGO_PKG_VERSION").to_owned()),
            has_security_contexts: true,
            ..Self::default()
        }
    }
}

/// A pod whose eviction a busy rule holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BusyVerdict {
    pub namespace: String,
    pub name: String,
    /// The name of the busy rule.
    pub rule: String,
    /// The time from the first eviction request to the hold's deadline.
    pub limit_seconds: u32,
    /// The rule does not own the pod's `do-not-disrupt` annotation. Snapshots up to version 0.5 omit this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_foreign_do_not_disrupt: bool,
    /// The same for `safe-to-evict`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_foreign_safe_to_evict: bool,
}

/// A kind that was not read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreadKind {
    /// The kind's name, such as `PodDisruptionBudget`.
    pub kind: String,
    /// Why the kind was not read, or what cannot be determined without it.
    pub message: String,
}

impl Header {
    /// Creates an empty header for a cluster that was captured at `taken_at`.
    pub fn new(taken_at: Option<Timestamp>) -> Self {
        Self {
            format: FORMAT,
            taken_at,
            server_version: None,
            read: Vec::new(),
            unread: Vec::new(),
            karpenter_metrics: None,
            anonymised: false,
            warnings: Vec::new(),
            forecast: None,
        }
    }

    pub(super) fn has_read(&self, kind: Kind) -> bool {
        self.read.iter().any(|read| read == kind.name())
    }
}
