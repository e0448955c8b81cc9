//! HorizontalPodAutoscalers and KEDA ScaledObjects.

use std::ops::RangeInclusive;

use serde::{Deserialize, Deserializer, Serialize};

use crate::meta::Meta;
use crate::workload::FullMeta;
use crate::{is_default, or_default};

/// KEDA's maximum if a ScaledObject omits it (`apis/keda/v1alpha1/scaledobject_types.go`, `defaultHPAMaxReplicas`). A
/// HorizontalPodAutoscaler must specify one.
const DEFAULT_MAXIMUM: u32 = 100;

/// A HorizontalPodAutoscaler or a KEDA ScaledObject.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Scaler {
    #[serde(default, deserialize_with = "without_labels")]
    pub metadata: Meta,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub spec: ScalerSpec,
}

fn without_labels<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Meta, D::Error> {
    let mut meta = FullMeta::deserialize(deserializer)?.into_meta();
    meta.labels.clear();
    Ok(meta)
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ScalerSpec {
    pub scale_target_ref: TargetRef,
    min_replicas: Option<u32>,
    max_replicas: Option<u32>,
    min_replica_count: Option<u32>,
    max_replica_count: Option<u32>,
}

impl ScalerSpec {
    /// Returns the minimum, if the object specifies one.
    pub fn minimum(&self) -> Option<u32> {
        self.min_replicas.or(self.min_replica_count)
    }

    pub fn maximum(&self) -> u32 {
        self.max_replicas
            .or(self.max_replica_count)
            .unwrap_or(DEFAULT_MAXIMUM)
    }

    /// Returns the replica counts of a workload that is not idle. One that scales to zero needs a pod to do any work.
    pub fn range(&self) -> RangeInclusive<u32> {
        let minimum = self.minimum().unwrap_or(1).max(1);
        minimum..=self.maximum().max(minimum)
    }
}

/// A reference to a workload in the same namespace.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TargetRef {
    pub api_version: String,
    kind: String,
    pub name: String,
}

impl TargetRef {
    /// Returns the kind. KEDA (`apis/keda/v1alpha1/gvkr.go`, `ParseGVKR`) and Belay default to Deployment.
    pub fn kind(&self) -> &str {
        if self.kind.is_empty() {
            "Deployment"
        } else {
            &self.kind
        }
    }
}
