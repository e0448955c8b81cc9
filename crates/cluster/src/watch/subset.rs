//! The parts of API objects that are read off the wire.
//!
//! A whole Pod decodes to tens of kilobytes of which decisions read a handful of fields; these types make the
//! decoder skip the rest. They inherit the real types' group, version and paths.

use belay_decide::steer::TEMPLATE_HASH_LABEL;
use belay_decide::view::handover::SLOT_ANNOTATION;
use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use k8s_openapi::api::core::v1::{Node, PersistentVolumeClaim, Pod, ReplicationController, TopologySpreadConstraint};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta, Time};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::Resource;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// A Pod.
#[derive(Resource, Deserialize, Clone, Debug)]
#[resource(inherit = Pod)]
pub struct PodSubset {
    /// `metadata`.
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub(in crate::cluster) spec: PodSpec,
    #[serde(default)]
    pub(in crate::cluster) status: PodStatus,
}

#[derive(Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub(in crate::cluster) struct PodSpec {
    pub(in crate::cluster) node_name: Option<String>,
    pub(in crate::cluster) priority: Option<i32>,
    pub(in crate::cluster) termination_grace_period_seconds: Option<i64>,
    #[serde(default)]
    pub(in crate::cluster) init_containers: Vec<InitContainer>,
}

#[derive(Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub(in crate::cluster) struct InitContainer {
    pub(in crate::cluster) name: String,
    pub(in crate::cluster) restart_policy: Option<String>,
}

#[derive(Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub(in crate::cluster) struct PodStatus {
    pub(in crate::cluster) phase: Option<String>,
    pub(in crate::cluster) start_time: Option<Time>,
    #[serde(default)]
    pub(in crate::cluster) conditions: Vec<Condition>,
    #[serde(default)]
    pub(in crate::cluster) container_statuses: Vec<ContainerStatus>,
    #[serde(default)]
    pub(in crate::cluster) init_container_statuses: Vec<ContainerStatus>,
}

#[derive(Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub(in crate::cluster) struct ContainerStatus {
    pub(in crate::cluster) name: String,
    #[serde(default)]
    pub(in crate::cluster) restart_count: i32,
}

#[derive(Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub(in crate::cluster) struct Condition {
    #[serde(rename = "type")]
    pub(in crate::cluster) type_: String,
    pub(in crate::cluster) status: String,
    pub(in crate::cluster) reason: Option<String>,
    pub(in crate::cluster) last_transition_time: Option<Time>,
}

/// A Node.
#[derive(Resource, Deserialize, Clone, Debug)]
#[resource(inherit = Node)]
pub struct NodeSubset {
    /// `metadata`.
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub(in crate::cluster) spec: NodeSpec,
    #[serde(default)]
    pub(in crate::cluster) status: NodeStatus,
}

#[derive(Deserialize, Clone, Debug, Default)]
pub(in crate::cluster) struct NodeStatus {
    #[serde(default)]
    pub(in crate::cluster) conditions: Vec<WordedCondition>,
}

/// A condition whose message is read.
#[derive(Deserialize, Clone, Debug)]
pub(in crate::cluster) struct WordedCondition {
    #[serde(rename = "type")]
    pub(in crate::cluster) type_: String,
    pub(in crate::cluster) status: String,
    pub(in crate::cluster) reason: Option<String>,
    pub(in crate::cluster) message: Option<String>,
}

#[derive(Deserialize, Clone, Debug, Default)]
pub(in crate::cluster) struct NodeSpec {
    #[serde(default)]
    pub(in crate::cluster) unschedulable: bool,
    #[serde(default)]
    pub(in crate::cluster) taints: Vec<Taint>,
}

#[derive(Deserialize, Clone, Debug, Default)]
pub(in crate::cluster) struct Taint {
    pub(in crate::cluster) key: String,
}

/// A ReplicationController.
#[derive(Resource, Deserialize, Clone, Debug)]
#[resource(inherit = ReplicationController)]
pub struct ReplicationControllerSubset {
    /// `metadata`.
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub(in crate::cluster) spec: ReplicaSetSpec,
}

/// A ReplicaSet.
#[derive(Resource, Deserialize, Clone, Debug)]
#[resource(inherit = ReplicaSet)]
pub struct ReplicaSetSubset {
    /// `metadata`.
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub(in crate::cluster) spec: ReplicaSetSpec,
    #[serde(default)]
    pub(in crate::cluster) status: ReplicaSetStatus,
}

#[derive(Deserialize, Clone, Debug, Default)]
pub(in crate::cluster) struct ReplicaSetStatus {
    #[serde(default)]
    pub(in crate::cluster) conditions: Vec<WordedCondition>,
}

#[derive(Deserialize, Clone, Debug, Default)]
pub(in crate::cluster) struct ReplicaSetSpec {
    pub(in crate::cluster) replicas: Option<i32>,
    #[serde(default)]
    pub(in crate::cluster) template: Template,
}

#[derive(Deserialize, Clone, Debug, Default)]
#[serde(try_from = "Value")]
pub(in crate::cluster) struct Template {
    pub(in crate::cluster) metadata: TemplateMeta,
    pub(in crate::cluster) spec: TemplateSpec,
    /// See [`belay_decide::view::ReplicaSetView::release`]. Compared within one process only.
    pub(in crate::cluster) release: u64,
}

impl TryFrom<Value> for Template {
    type Error = serde_json::Error;

    fn try_from(template: Value) -> Result<Self, Self::Error> {
        let metadata = Option::<TemplateMeta>::deserialize(&template["metadata"])?.unwrap_or_default();
        let spec = Option::<TemplateSpec>::deserialize(&template["spec"])?.unwrap_or_default();
        let labels: Vec<_> = metadata.labels.iter().filter(|(key, _)| *key != TEMPLATE_HASH_LABEL).collect();
        let annotations: Vec<_> = metadata.annotations.iter().filter(|(key, _)| *key != SLOT_ANNOTATION).collect();
        let mut hasher = DefaultHasher::new();
        (labels, annotations, &template["metadata"]["finalizers"], &template["spec"]).hash(&mut hasher);
        Ok(Self { release: hasher.finish(), metadata, spec })
    }
}

#[derive(Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub(in crate::cluster) struct TemplateSpec {
    #[serde(default)]
    pub(in crate::cluster) topology_spread_constraints: Vec<TopologySpreadConstraint>,
    #[serde(default)]
    pub(in crate::cluster) tolerations: Vec<Value>,
    #[serde(default)]
    pub(in crate::cluster) volumes: Vec<Value>,
}

#[derive(Deserialize, Clone, Debug, Default)]
pub(in crate::cluster) struct TemplateMeta {
    #[serde(default)]
    pub(in crate::cluster) annotations: BTreeMap<String, String>,
    #[serde(default)]
    pub(in crate::cluster) labels: BTreeMap<String, String>,
}

/// A Deployment.
#[derive(Resource, Deserialize, Clone, Debug)]
#[resource(inherit = Deployment)]
pub struct DeploymentSubset {
    /// `metadata`.
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub(in crate::cluster) spec: DeploymentSpec,
    #[serde(default)]
    pub(in crate::cluster) status: DeploymentStatus,
}

#[derive(Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub(in crate::cluster) struct DeploymentSpec {
    pub(in crate::cluster) replicas: Option<i32>,
    #[serde(default)]
    pub(in crate::cluster) paused: bool,
    #[serde(default)]
    pub(in crate::cluster) min_ready_seconds: i32,
    #[serde(default)]
    pub(in crate::cluster) selector: LabelSelector,
    #[serde(default)]
    pub(in crate::cluster) strategy: Strategy,
    #[serde(default)]
    pub(in crate::cluster) template: Template,
}

#[derive(Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub(in crate::cluster) struct Strategy {
    #[serde(rename = "type")]
    pub(in crate::cluster) type_: Option<String>,
    pub(in crate::cluster) rolling_update: Option<RollingUpdate>,
}

#[derive(Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub(in crate::cluster) struct RollingUpdate {
    pub(in crate::cluster) max_surge: Option<IntOrString>,
    pub(in crate::cluster) max_unavailable: Option<IntOrString>,
}

#[derive(Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub(in crate::cluster) struct DeploymentStatus {
    pub(in crate::cluster) observed_generation: Option<i64>,
    #[serde(default)]
    pub(in crate::cluster) replicas: i32,
    #[serde(default)]
    pub(in crate::cluster) updated_replicas: i32,
    #[serde(default)]
    pub(in crate::cluster) available_replicas: i32,
    #[serde(default)]
    pub(in crate::cluster) conditions: Vec<WordedCondition>,
}

/// A StatefulSet.
#[derive(Resource, Deserialize, Clone, Debug)]
#[resource(inherit = StatefulSet)]
pub struct StatefulSetSubset {
    /// `metadata`.
    pub metadata: ObjectMeta,
}

/// A PersistentVolumeClaim.
#[derive(Resource, Deserialize, Clone, Debug)]
#[resource(inherit = PersistentVolumeClaim)]
pub struct ClaimSubset {
    /// `metadata`.
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub(in crate::cluster) spec: AccessModes,
    #[serde(default)]
    pub(in crate::cluster) status: AccessModes,
}

#[derive(Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub(in crate::cluster) struct AccessModes {
    #[serde(default)]
    pub(in crate::cluster) access_modes: Vec<String>,
}

/// A HorizontalPodAutoscaler.
#[derive(Resource, Deserialize, Clone, Debug)]
#[resource(inherit = HorizontalPodAutoscaler)]
pub struct AutoscalerSubset {
    /// `metadata`.
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub(in crate::cluster) spec: AutoscalerSpec,
}

#[derive(Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub(in crate::cluster) struct AutoscalerSpec {
    #[serde(default)]
    pub(in crate::cluster) scale_target_ref: ScaleTarget,
    pub(in crate::cluster) min_replicas: Option<i32>,
    #[serde(default)]
    pub(in crate::cluster) max_replicas: i32,
}

#[derive(Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub(in crate::cluster) struct ScaleTarget {
    pub(in crate::cluster) api_version: Option<String>,
    pub(in crate::cluster) kind: Option<String>,
    #[serde(default)]
    pub(in crate::cluster) name: String,
}
