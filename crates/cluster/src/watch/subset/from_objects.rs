//! Converts the objects of a snapshot, so that a forecast projects them as the webhook does.

pub(super) mod removal;

use belay_objects::{
    Expression, HandoverPolicy, HandoverSpec, IntOrText, LabelSelector, Meta, Owner,
    PersistentVolumeClaim, Pod, PodCondition, Scaler, TemplateBody, Workload, WorkloadCondition,
    WorkloadTemplate,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{
    self as api, ObjectMeta, OwnerReference, Time,
};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::core::error_boundary::InvalidObject;
use kube::core::{DeserializeGuard, Selector};

use super::{
    AccessModes, AutoscalerSubset, ClaimSubset, Condition, ConditionWithMessage, DeploymentSpec,
    DeploymentStatus, DeploymentSubset, PodSpec, PodStatus, PodSubset, ReplicaSetSpec,
    ReplicaSetStatus, ReplicaSetSubset, ReplicationControllerSubset, RollingUpdate,
    StatefulSetSubset, Strategy, Template, TemplateMeta,
};

impl From<&Pod> for PodSubset {
    fn from(pod: &Pod) -> Self {
        let spec = PodSpec {
            node_name: non_empty(&pod.spec.node_name),
            priority: Some(pod.spec.priority),
            termination_grace_period_seconds: pod.spec.termination_grace_period_seconds,
            readiness_gates: pod.spec.readiness_gates.clone(),
            ..PodSpec::default()
        };
        let status = PodStatus {
            phase: non_empty(&pod.status.phase),
            start_time: pod.status.start_time.map(Time),
            conditions: pod.status.conditions.iter().map(condition).collect(),
            ..PodStatus::default()
        };

        Self {
            metadata: object_meta(&pod.metadata),
            spec,
            status,
        }
    }
}

impl From<&PersistentVolumeClaim> for ClaimSubset {
    fn from(claim: &PersistentVolumeClaim) -> Self {
        let spec = AccessModes {
            access_modes: claim.spec.access_modes.clone(),
        };
        Self {
            metadata: object_meta(&claim.metadata),
            spec,
            status: AccessModes::default(),
        }
    }
}

impl From<&Workload> for DeploymentSubset {
    fn from(workload: &Workload) -> Self {
        Self {
            metadata: ObjectMeta {
                generation: workload.generation,
                ..object_meta(&workload.metadata)
            },
            spec: deployment_spec(workload),
            status: deployment_status(workload),
        }
    }
}

fn deployment_spec(workload: &Workload) -> DeploymentSpec {
    let spec = &workload.spec;
    let rolling_update = spec.strategy.rolling_update.as_ref();

    DeploymentSpec {
        replicas: spec.replicas.map(saturating),
        paused: spec.paused.unwrap_or_default(),
        min_ready_seconds: spec.min_ready_seconds.map_or(0, saturating),
        progress_deadline_seconds: spec.progress_deadline_seconds,
        selector: label_selector(&spec.selector),
        strategy: Strategy {
            type_: non_empty(&spec.strategy.type_),
            rolling_update: rolling_update.map(RollingUpdate::from),
        },
        template: Template::from(&spec.template),
    }
}

fn deployment_status(workload: &Workload) -> DeploymentStatus {
    let status = &workload.status;
    let observed_generation = match &status.observed_generation {
        Some(IntOrText::Int(number)) => Some(i64::from(*number)),
        Some(IntOrText::Text(text)) => text.parse().ok(),
        None => None,
    };

    DeploymentStatus {
        observed_generation,
        replicas: status.replicas,
        updated_replicas: status.updated_replicas,
        available_replicas: status.available_replicas,
        conditions: status
            .conditions
            .iter()
            .map(ConditionWithMessage::from)
            .collect(),
    }
}

impl From<&Workload> for ReplicaSetSubset {
    fn from(set: &Workload) -> Self {
        let ReplicationControllerSubset { metadata, spec } = set.into();
        let conditions = set
            .status
            .conditions
            .iter()
            .map(ConditionWithMessage::from)
            .collect();
        Self {
            metadata,
            spec,
            status: ReplicaSetStatus { conditions },
        }
    }
}

impl From<&Workload> for ReplicationControllerSubset {
    fn from(Workload { metadata, spec, .. }: &Workload) -> Self {
        let spec = ReplicaSetSpec {
            replicas: spec.replicas.map(saturating),
            template: Template::from(&spec.template),
        };
        Self {
            metadata: object_meta(metadata),
            spec,
        }
    }
}

impl From<&Workload> for StatefulSetSubset {
    fn from(set: &Workload) -> Self {
        Self {
            metadata: object_meta(&set.metadata),
        }
    }
}

impl From<&Scaler> for AutoscalerSubset {
    fn from(scaler: &Scaler) -> Self {
        Self {
            metadata: object_meta(&scaler.metadata),
            spec: scaler.spec.clone(),
        }
    }
}

/// The input retains too little of a template for a fingerprint, so all templates have the same one.
impl From<&WorkloadTemplate> for Template {
    fn from(WorkloadTemplate { metadata, spec, .. }: &WorkloadTemplate) -> Self {
        let spec = match spec {
            TemplateBody::Handover(spec) => HandoverSpec::clone(spec),
            _ => HandoverSpec::default(),
        };
        let metadata = TemplateMeta {
            annotations: metadata.annotations.clone(),
            labels: metadata.labels.clone(),
        };

        Self {
            metadata,
            spec,
            release: 0,
        }
    }
}

impl From<&belay_objects::RollingUpdate> for RollingUpdate {
    fn from(update: &belay_objects::RollingUpdate) -> Self {
        Self {
            max_surge: update.max_surge.as_ref().map(int_or_string),
            max_unavailable: update.max_unavailable.as_ref().map(int_or_string),
        }
    }
}

fn int_or_string(value: &IntOrText) -> IntOrString {
    match value {
        IntOrText::Int(count) => IntOrString::Int(*count),
        IntOrText::Text(text) => IntOrString::String(text.clone()),
    }
}

impl From<&WorkloadCondition> for ConditionWithMessage {
    fn from(condition: &WorkloadCondition) -> Self {
        Self {
            type_: condition.type_.clone(),
            status: condition.status.clone(),
            reason: non_empty(&condition.reason),
            message: None,
        }
    }
}

/// Returns a policy as a watch would receive it, so that the API's type validates its values and adds its defaults.
pub fn handover_policy(policy: &HandoverPolicy) -> DeserializeGuard<belay_api::HandoverPolicy> {
    let converted = serde_json::to_value(policy).and_then(serde_json::from_value);
    let invalid = |error: serde_json::Error| InvalidObject {
        error: error.to_string(),
        metadata: object_meta(&policy.metadata),
    };
    DeserializeGuard(converted.map_err(invalid))
}

/// Returns `None` for an invalid selector.
pub fn selector(selector: &LabelSelector) -> Option<Selector> {
    Selector::try_from(label_selector(selector)).ok()
}

fn label_selector(selector: &LabelSelector) -> api::LabelSelector {
    let requirement = |expression: &Expression| api::LabelSelectorRequirement {
        key: expression.key.clone(),
        operator: expression.operator.clone(),
        values: (!expression.values.is_empty()).then(|| expression.values.clone()),
    };
    api::LabelSelector {
        match_labels: Some(selector.match_labels.clone()),
        match_expressions: Some(selector.match_expressions.iter().map(requirement).collect()),
    }
}

fn saturating(count: u32) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}

impl ReplicaSetSubset {
    /// Returns a ReplicaSet of which only the identity is known.
    pub fn placeholder(namespace: &str, name: &str, uid: &str) -> Self {
        let metadata = ObjectMeta {
            namespace: non_empty(namespace),
            name: non_empty(name),
            uid: non_empty(uid),
            ..ObjectMeta::default()
        };
        Self {
            metadata,
            spec: ReplicaSetSpec::default(),
            status: ReplicaSetStatus::default(),
        }
    }
}

fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

/// Returns the metadata in the type of the API.
pub fn object_meta(meta: &Meta) -> ObjectMeta {
    ObjectMeta {
        namespace: non_empty(&meta.namespace),
        name: non_empty(&meta.name),
        uid: non_empty(&meta.uid),
        labels: Some(meta.labels.clone()),
        annotations: Some(meta.annotations.0.clone()),
        creation_timestamp: meta.creation_timestamp.map(Time),
        deletion_timestamp: meta.deletion_timestamp.map(Time),
        owner_references: Some(meta.owner_references.iter().map(owner_reference).collect()),
        ..ObjectMeta::default()
    }
}

fn owner_reference(owner: &Owner) -> OwnerReference {
    OwnerReference {
        api_version: owner.api_version.clone(),
        kind: owner.kind.clone(),
        name: owner.name.clone(),
        uid: owner.uid.clone(),
        controller: Some(owner.controller),
        block_owner_deletion: None,
    }
}

fn condition(condition: &PodCondition) -> Condition {
    Condition {
        type_: condition.type_.clone(),
        status: condition.status.clone(),
        reason: non_empty(&condition.reason),
        message: non_empty(&condition.message),
        last_transition_time: condition.last_transition_time.map(Time),
    }
}
