//! Reads the metadata of a workload, an autoscaler or a Namespace, and derives which fields came from a manifest.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use belay_kube_rules::annotations::{
    ACCEPT_FINDINGS, DEPLOYMENT_REVISION, HANDOVER, KEDA_PAUSED, KEDA_PAUSED_REPLICAS,
    ROLLOUT_REVISION,
};
use belay_kube_rules::managers::{ARGO_CD_TRACKING_ID, CONFIG_SYNC, HELM_RELEASE_NAME};
use jiff::Timestamp;
use serde::{Deserialize, Deserializer};

use crate::applied_fields::{AppliedFields, SpecField};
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
const APPLIERS: [&str; 4] = [
    "argocd-controller",
    "helm",
    "helm-controller",
    "kubectl-client-side-apply",
];

/// `metadata` as it appears in the API or in a snapshot.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct FullMeta {
    name: Option<String>,
    namespace: Option<String>,
    uid: Option<String>,
    resource_version: Option<String>,
    creation_timestamp: Option<Timestamp>,
    pub(crate) deletion_timestamp: Option<Timestamp>,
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
    applied_annotations: BTreeSet<String>,
    applied_labels: BTreeSet<String>,
    applied_fields: BTreeSet<SpecField>,
    applied_server_side: bool,
}

#[derive(Default)]
struct ReadAnnotations(BTreeMap<String, String>);

impl<'de> Deserialize<'de> for ReadAnnotations {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer
            .deserialize_map(RetainedKeys(&READ_KEYS))
            .map(Self)
    }
}

#[derive(Deserialize)]
struct ManagedFields {
    manager: Option<String>,
    operation: Option<String>,
    #[serde(default, rename = "fieldsV1")]
    fields: AppliedFields,
}

impl ManagedFields {
    fn is_server_side(&self) -> bool {
        self.operation.as_deref() == Some("Apply")
    }

    fn is_from_manifest(&self) -> bool {
        self.is_server_side()
            || self
                .manager
                .as_deref()
                .is_some_and(|name| APPLIERS.contains(&name))
    }

    fn has_template(&self) -> bool {
        self.fields.spec.contains(&SpecField::Template)
    }
}

impl FullMeta {
    /// Returns the fields that came from a manifest. Of the annotations, it has only the [`SETTINGS`].
    pub(crate) fn take_applied(&mut self) -> AppliedFields {
        let mut applied = AppliedFields {
            is_server_side: self.is_only_applied_server_side() || self.applied_server_side,
            annotations: take(&mut self.applied_annotations),
            labels: take(&mut self.applied_labels),
            spec: take(&mut self.applied_fields),
        };

        self.move_managed_fields_to(&mut applied);
        if let Some(json) = self.annotations.0.get(LAST_APPLIED)
            && let Ok(last_applied) = serde_json::from_str(json)
        {
            applied.union_with(last_applied);
        }

        applied
            .annotations
            .retain(|key| SETTINGS.contains(&key.as_str()) && self.annotations.0.contains_key(key));
        applied.labels.retain(|key| self.labels.contains_key(key));
        applied
    }

    /// Returns whether a manifest has the pod template, and all manifests were applied with server-side apply.
    fn is_only_applied_server_side(&self) -> bool {
        let mut appliers = self
            .managed_fields
            .iter()
            .filter(|entry| entry.is_from_manifest());
        appliers.clone().any(ManagedFields::has_template)
            && appliers.all(ManagedFields::is_server_side)
    }

    /// Adds the entries of `managedFields` that came from the object's own manifest.
    fn move_managed_fields_to(&mut self, applied: &mut AppliedFields) {
        let (with_template, without_template): (Vec<_>, Vec<_>) = self
            .managed_fields
            .drain(..)
            .filter(ManagedFields::is_from_manifest)
            .partition(ManagedFields::has_template);

        // A manager without the pod template applies another manifest, so its fields remain.
        let (own, foreign) = if with_template.is_empty() {
            (without_template, Vec::new())
        } else {
            (with_template, without_template)
        };

        for entry in own {
            applied.union_with(entry.fields);
        }
        for entry in foreign {
            applied
                .spec
                .retain(|field| !entry.fields.spec.contains(field));
        }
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
