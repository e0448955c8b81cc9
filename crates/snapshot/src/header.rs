//! What a snapshot says of itself: the first of its objects.

use belay_simulate::KarpenterMetrics;
use belay_simulate::objects::Kind;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// Its API group.
pub(super) const GROUP: &str = "belay.dev";

/// Its `apiVersion`.
pub(super) const API_VERSION: &str = "belay.dev/v1alpha1";

/// Its `kind`.
pub(super) const KIND: &str = "ClusterSnapshot";

/// The format of what is written, and the newest that is read. It is raised where an older belay would take a snapshot for
/// something that it is not; a field more does not do that.
pub const FORMAT: u32 = 1;

/// What a snapshot says of itself, or what is known of a cluster that was just read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Header {
    /// See [`FORMAT`].
    pub format: u32,
    /// When the cluster was as it is shown; absent where it was made from files that do not tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub taken_at: Option<Timestamp>,
    /// The API server's version, like `v1.36.1`; absent where it is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_version: Option<String>,
    /// The kinds that were read, also those of which there was no object.
    #[serde(default)]
    pub read: Vec<String>,
    /// Those that were not, and why.
    #[serde(default)]
    pub unread: Vec<Unread>,
    /// What Karpenter's metrics told, where they were read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub karpenter_metrics: Option<KarpenterMetrics>,
    /// Names were replaced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub anonymised: bool,
}

/// A kind that was not read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unread {
    /// Its name, like `PodDisruptionBudget`.
    pub kind: String,
    /// Why, or what cannot be told without it.
    pub message: String,
}

impl Header {
    /// Of a cluster that was seen then.
    pub fn new(taken_at: Option<Timestamp>) -> Self {
        Self {
            format: FORMAT,
            taken_at,
            server_version: None,
            read: Vec::new(),
            unread: Vec::new(),
            karpenter_metrics: None,
            anonymised: false,
        }
    }

    /// The kind was read.
    pub(super) fn has_read(&self, kind: Kind) -> bool {
        self.read.iter().any(|read| read == kind.name())
    }
}
