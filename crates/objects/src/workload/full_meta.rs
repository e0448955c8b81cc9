//! Reads the metadata of a workload or an autoscaler, and derives which settings came from a manifest.

use std::collections::BTreeMap;

use belay_core::annotations::{
    ACCEPT_FINDINGS, DEPLOYMENT_REVISION, HANDOVER, KEDA_PAUSED, KEDA_PAUSED_REPLICAS, ROLLOUT_REVISION,
};
use belay_core::managers::{ARGO_CD_TRACKING_ID, CONFIG_SYNC, HELM_RELEASE_NAME};
use jiff::Timestamp;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};

use crate::meta::{Annotations, Meta, Owner, RetainedKeys};
use crate::or_default;

/// The annotations with which a user changes the forecast of a workload.
pub const SETTINGS: [&str; 2] = [HANDOVER, ACCEPT_FINDINGS];

/// The manifest that `kubectl apply` last applied. It is not retained, because it can contain secrets.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

const READ_KEYS: [&str; 10] = [
    HANDOVER,
    ACCEPT_FINDINGS,
    ARGO_CD_TRACKING_ID,
    CONFIG_SYNC,
    HELM_RELEASE_NAME,
    DEPLOYMENT_REVISION,
    ROLLOUT_REVISION,
    KEDA_PAUSED,
    KEDA_PAUSED_REPLICAS,
    LAST_APPLIED,
];

/// The field managers that apply manifests without server-side apply.
const APPLIERS: [&str; 4] = ["argocd-controller", "helm", "helm-controller", "kubectl-client-side-apply"];

/// `metadata` as it appears in the API or in a snapshot.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct FullMeta {
    name: Option<String>,
    namespace: Option<String>,
    uid: Option<String>,
    resource_version: Option<String>,
    creation_timestamp: Option<Timestamp>,
    pub(super) generation: Option<i64>,
    #[serde(deserialize_with = "or_default")]
    labels: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_default")]
    annotations: ReadAnnotations,
    #[serde(deserialize_with = "or_default")]
    owner_references: Vec<Owner>,
    #[serde(deserialize_with = "or_default")]
    managed_fields: Vec<ManagedFields>,
    #[serde(deserialize_with = "or_default")]
    applied_annotations: Vec<String>,
}

#[derive(Default)]
struct ReadAnnotations(BTreeMap<String, String>);

impl<'de> Deserialize<'de> for ReadAnnotations {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(RetainedKeys(&READ_KEYS)).map(Self)
    }
}

#[derive(Deserialize)]
struct ManagedFields {
    manager: Option<String>,
    operation: Option<String>,
    #[serde(rename = "fieldsV1")]
    fields: Option<OwnedFields>,
}

#[derive(Deserialize)]
struct OwnedFields {
    #[serde(rename = "f:metadata")]
    metadata: Option<OwnedMeta>,
}

#[derive(Deserialize)]
struct OwnedMeta {
    #[serde(default, rename = "f:annotations", deserialize_with = "or_default")]
    annotations: BTreeMap<String, Option<IgnoredAny>>,
}

impl ManagedFields {
    fn has_applied(&self, annotation: &str) -> bool {
        let applies = self.operation.as_deref() == Some("Apply")
            || self.manager.as_deref().is_some_and(|manager| APPLIERS.contains(&manager));
        let owned = self.fields.as_ref().and_then(|fields| fields.metadata.as_ref());
        applies && owned.is_some_and(|owned| owned.annotations.contains_key(&format!("f:{annotation}")))
    }
}

impl FullMeta {
    /// Returns the value of [`Workload::applied_annotations`](super::Workload::applied_annotations).
    pub(super) fn applied_settings(&self) -> Vec<String> {
        let annotations = &self.annotations.0;
        let is_applied = |key: &str| {
            self.applied_annotations.iter().any(|stored| stored == key)
                || annotations.get(LAST_APPLIED).is_some_and(|manifest| manifest.contains(&format!("\"{key}\":")))
                || self.managed_fields.iter().any(|fields| fields.has_applied(key))
        };
        SETTINGS
            .into_iter()
            .filter(|key| annotations.contains_key(*key) && is_applied(key))
            .map(str::to_owned)
            .collect()
    }

    pub(crate) fn into_meta(mut self) -> Meta {
        self.annotations.0.remove(LAST_APPLIED);
        Meta {
            name: self.name.unwrap_or_default(),
            namespace: self.namespace.unwrap_or_default(),
            uid: self.uid.unwrap_or_default(),
            resource_version: self.resource_version.unwrap_or_default(),
            creation_timestamp: self.creation_timestamp,
            labels: self.labels,
            annotations: Annotations(self.annotations.0),
            owner_references: self.owner_references,
            ..Meta::default()
        }
    }
}
