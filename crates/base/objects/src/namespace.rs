//! Namespaces.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::meta::Meta;
use crate::workload::FullMeta;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", from = "FullNamespace")]
pub struct Namespace {
    pub metadata: Meta,
    /// The keys of the labels that came from a manifest.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub applied_labels: BTreeSet<String>,
}

/// A Namespace as it appears in the API or in a snapshot.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FullNamespace {
    metadata: FullMeta,
    #[serde(default)]
    applied_labels: BTreeSet<String>,
}

impl From<FullNamespace> for Namespace {
    fn from(mut full: FullNamespace) -> Self {
        let mut applied_labels = full.applied_labels;
        applied_labels.extend(full.metadata.take_applied().labels);

        Self {
            metadata: Meta {
                deletion_timestamp: full.metadata.deletion_timestamp,
                ..full.metadata.into_meta()
            },
            applied_labels,
        }
    }
}
