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
    fn from(
        FullNamespace {
            mut metadata,
            mut applied_labels,
        }: FullNamespace,
    ) -> Self {
        applied_labels.extend(metadata.take_applied().labels);
        let deletion_timestamp = metadata.deletion_timestamp;
        Self {
            metadata: Meta {
                deletion_timestamp,
                ..metadata.into_meta()
            },
            applied_labels,
        }
    }
}
