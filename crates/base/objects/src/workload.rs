//! Deployments, Rollouts, ReplicaSets, StatefulSets and ReplicationControllers.

mod full_meta;
mod read;
mod template;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize, Serializer};

pub(crate) use self::full_meta::FullMeta;
pub use self::full_meta::SETTINGS;
pub use self::template::{
    HandoverSpec, Named, Probe, TemplateBody, TemplateContainer, WorkloadTemplate,
    WorkloadTemplateMeta,
};
use crate::applied_fields::AppliedFields;
use crate::meta::Meta;
use crate::pod::PodSpec;
use crate::pod_affinity::LabelSelector;
use crate::policy::IntOrText;
use crate::{is_default, or_default};

/// A controller with a replica count and a pod template. The fields that its kind lacks have their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Workload {
    pub metadata: Meta,
    /// `metadata.generation`.
    pub generation: Option<i64>,
    pub applied: AppliedFields,
    pub spec: WorkloadSpec,
    pub status: WorkloadStatus,
}

/// A StatefulSet's latest template, from which not all pods were created yet.
#[derive(Clone, Copy, Debug)]
pub struct PendingUpdate<'a> {
    /// The value of the label `controller-revision-hash` on the pods from this template.
    pub revision: &'a str,
    /// A pod with a lower ordinal keeps its revision (`newVersionedStatefulSetPod` in `pkg/controller/statefulset`).
    pub partition: u64,
    pub spec: &'a PodSpec,
}

impl Workload {
    /// Returns the desired number of pods.
    pub fn replicas(&self) -> u32 {
        self.spec.replicas.unwrap_or(1)
    }

    /// Returns the unfinished update of a StatefulSet, or `None` if there is none or its template is unknown.
    pub fn pending_update(&self) -> Option<PendingUpdate<'_>> {
        if self.status.update_revision.is_empty() {
            return None;
        }
        let spec = self.spec.template.pod_spec()?;

        let rolling_update = self.spec.update_strategy.rolling_update.as_ref();
        let partition = rolling_update.and_then(|update| update.partition);
        Some(PendingUpdate {
            revision: &self.status.update_revision,
            partition: partition.unwrap_or(0),
            spec,
        })
    }
}

impl Serialize for Workload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        #[serde(rename_all = "camelCase")]
        struct StoredMeta<'a> {
            #[serde(flatten)]
            metadata: &'a Meta,
            #[serde(skip_serializing_if = "is_default")]
            generation: Option<i64>,
            #[serde(flatten)]
            applied: &'a AppliedFields,
        }

        #[derive(Serialize)]
        struct Stored<'a> {
            metadata: StoredMeta<'a>,
            spec: &'a WorkloadSpec,
            status: &'a WorkloadStatus,
        }

        let stored = Stored {
            metadata: StoredMeta {
                metadata: &self.metadata,
                generation: self.generation,
                applied: &self.applied,
            },
            spec: &self.spec,
            status: &self.status,
        };
        stored.serialize(serializer)
    }
}

/// `spec` of a workload. The parameter is the form of the pod template, which differs while it is being read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[serde(bound(
    serialize = "T: Serialize + Default + PartialEq",
    deserialize = "T: Deserialize<'de> + Default"
))]
pub struct WorkloadSpec<T = WorkloadTemplate> {
    #[serde(default, skip_serializing_if = "is_default")]
    pub replicas: Option<u32>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub min_ready_seconds: Option<u32>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub paused: Option<bool>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub progress_deadline_seconds: Option<i32>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub selector: LabelSelector,
    /// The strategy of a Deployment or a Rollout.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub strategy: Strategy,
    /// The strategy of a StatefulSet.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub update_strategy: Strategy,
    /// Empty means `OrderedReady`.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "String::is_empty"
    )]
    pub pod_management_policy: String,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub ordinals: Ordinals,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub template: T,
}

/// The numbering of a StatefulSet's pods.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ordinals {
    #[serde(default, deserialize_with = "or_default")]
    pub start: u32,
}

impl<T> WorkloadSpec<T> {
    /// Converts the pod template to another form.
    pub fn map_template<U>(self, convert: impl FnOnce(T) -> U) -> WorkloadSpec<U> {
        WorkloadSpec {
            replicas: self.replicas,
            min_ready_seconds: self.min_ready_seconds,
            paused: self.paused,
            progress_deadline_seconds: self.progress_deadline_seconds,
            selector: self.selector,
            strategy: self.strategy,
            update_strategy: self.update_strategy,
            pod_management_policy: self.pod_management_policy,
            ordinals: self.ordinals,
            template: convert(self.template),
        }
    }
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Strategy {
    /// Empty means `RollingUpdate`.
    #[serde(rename = "type", skip_serializing_if = "String::is_empty")]
    pub type_: String,
    #[serde(skip_serializing_if = "is_default")]
    pub rolling_update: Option<RollingUpdate>,
    /// Set only for a canary Rollout.
    #[serde(skip_serializing_if = "is_default")]
    pub canary: Option<RollingUpdate>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RollingUpdate {
    #[serde(default, skip_serializing_if = "is_default")]
    pub max_surge: Option<IntOrText>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub max_unavailable: Option<IntOrText>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub partition: Option<u64>,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WorkloadStatus {
    /// A string in a Rollout.
    #[serde(skip_serializing_if = "is_default")]
    pub observed_generation: Option<IntOrText>,
    #[serde(skip_serializing_if = "is_default")]
    pub replicas: i32,
    #[serde(skip_serializing_if = "is_default")]
    pub updated_replicas: i32,
    #[serde(skip_serializing_if = "is_default")]
    pub available_replicas: i32,
    #[serde(skip_serializing_if = "is_default")]
    pub conditions: Vec<WorkloadCondition>,
    /// The template hash of a Rollout's last completed revision.
    #[serde(rename = "stableRS", skip_serializing_if = "String::is_empty")]
    pub stable_hash: String,
    /// The hash of a Rollout's current template.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub current_pod_hash: String,
    /// Empty unless a StatefulSet has an unfinished update.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub update_revision: String,
    /// Only shows whether there is an update, so it is not stored.
    #[serde(skip_serializing)]
    pub current_revision: String,
}

impl WorkloadStatus {
    pub fn observed_generation(&self) -> Option<i64> {
        match self.observed_generation.as_ref()? {
            IntOrText::Int(number) => Some(i64::from(*number)),
            IntOrText::Text(text) => text.parse().ok(),
        }
    }
}

/// One of a workload's `status.conditions`.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WorkloadCondition {
    #[serde(rename = "type")]
    pub type_: String,
    pub status: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// Not stored, because it can have any text.
    #[serde(skip_serializing)]
    pub message: String,
}
