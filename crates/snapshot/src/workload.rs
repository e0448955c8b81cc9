//! Parses the replica count and pod template from workload manifests.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use belay_simulate::objects::{Annotations, Object, PersistentVolumeClaim, PersistentVolumeClaimSpec, PodSpec};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::error::Malformed;
use crate::syntax::{Syntax, read};

/// An object of a manifest.
#[derive(Debug)]
pub(super) enum Manifest {
    /// A pod or a workload that creates pods.
    Workload(Box<Workload>),
    /// Any other object that the planner reads.
    Object(Object),
}

/// A kind that is a pod or creates pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum WorkloadKind {
    Pod,
    Deployment,
    ReplicaSet,
    ReplicationController,
    StatefulSet,
    Job,
    CronJob,
    Rollout,
}

impl WorkloadKind {
    /// Returns the workload kind for an API group and kind name.
    pub(super) fn from_group_kind(group: &str, kind: &str) -> Option<Self> {
        Some(match (group, kind) {
            ("", "Pod") => Self::Pod,
            ("", "ReplicationController") => Self::ReplicationController,
            ("apps", "Deployment") => Self::Deployment,
            ("apps", "ReplicaSet") => Self::ReplicaSet,
            ("apps", "StatefulSet") => Self::StatefulSet,
            ("batch", "Job") => Self::Job,
            ("batch", "CronJob") => Self::CronJob,
            ("argoproj.io", "Rollout") => Self::Rollout,
            _ => return None,
        })
    }
}

/// A pod or a workload that creates pods.
#[derive(Clone, Debug)]
pub(super) struct Workload {
    pub(super) kind: WorkloadKind,
    /// Empty if the manifest specifies none.
    pub(super) namespace: String,
    /// The `name`, or otherwise the `generateName` without its trailing hyphen.
    pub(super) name: String,
    /// Whether it has only a `generateName`, which makes each occurrence a separate object.
    pub(super) is_generated: bool,
    /// The number of pods that run concurrently.
    pub(super) replicas: u64,
    /// `None` if the manifest has no template with containers.
    pub(super) template: Option<Template>,
    /// The Deployment that provides a Rollout's template (`workloadRef`).
    pub(super) template_source: Option<String>,
    /// A StatefulSet's `volumeClaimTemplates`, each with the template's name.
    pub(super) volume_claim_templates: Vec<PersistentVolumeClaim>,
    /// The ordinal of a StatefulSet's first pod.
    pub(super) first_ordinal: u64,
    /// Whether it is a Job with `completionMode: Indexed`.
    pub(super) is_indexed: bool,
}

/// A pod template.
#[derive(Clone, Debug)]
pub(super) struct Template {
    pub(super) labels: BTreeMap<String, String>,
    pub(super) annotations: Annotations,
    pub(super) spec: PodSpec,
    /// The PersistentVolumeClaims of its `ephemeral` volumes, each with the volume's name.
    pub(super) ephemeral: Vec<PersistentVolumeClaim>,
}

/// An object or template with a `spec` of type `S`. Fields are optional because Helm charts often render `null`.
#[derive(Deserialize)]
struct RawObject<S> {
    metadata: Option<Meta>,
    spec: Option<S>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Meta {
    name: Option<String>,
    generate_name: Option<String>,
    namespace: Option<String>,
    labels: Option<BTreeMap<String, String>>,
    annotations: Option<Annotations>,
}

/// The `spec` of every kind except Pod. `P` is the type of the pod template's `spec`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec<P> {
    replicas: Option<u32>,
    parallelism: Option<u32>,
    completions: Option<u32>,
    completion_mode: Option<String>,
    template: Option<RawObject<P>>,
    job_template: Option<Box<RawObject<Self>>>,
    volume_claim_templates: Option<Vec<RawObject<PersistentVolumeClaimSpec>>>,
    ordinals: Option<Ordinals>,
    workload_ref: Option<WorkloadRef>,
}

#[derive(Deserialize)]
struct Ordinals {
    start: Option<u32>,
}

#[derive(Deserialize)]
struct WorkloadRef {
    name: Option<String>,
}

/// Volume fields that the planner omits, because the claims of a cluster's pods already exist.
#[derive(Deserialize)]
struct Volumes {
    volumes: Option<Vec<Volume>>,
}

#[derive(Deserialize)]
struct Volume {
    name: String,
    ephemeral: Option<Ephemeral>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Ephemeral {
    volume_claim_template: Option<RawObject<PersistentVolumeClaimSpec>>,
}

/// The workload's `spec`, if the kind has one, and the pod template.
type Parts<P> = (Option<Spec<P>>, Option<RawObject<P>>);

fn parts<P: DeserializeOwned>(kind: WorkloadKind, text: &str, syntax: Syntax) -> Result<Parts<P>, Malformed> {
    if kind == WorkloadKind::Pod {
        return Ok((None, Some(read(text, syntax, PhantomData)?)));
    }
    let mut spec = read(text, syntax, PhantomData::<RawObject<Spec<P>>>)?.spec;
    if kind == WorkloadKind::CronJob {
        spec = spec.and_then(|spec| spec.job_template?.spec);
    }
    let template = spec.as_mut().and_then(|spec| spec.template.take());
    Ok((spec, template))
}

impl Workload {
    /// Reads an object of this kind.
    pub(super) fn read(kind: WorkloadKind, text: &str, syntax: Syntax) -> Result<Self, Malformed> {
        let meta = read(text, syntax, PhantomData::<RawObject<serde::de::IgnoredAny>>)?.metadata.unwrap_or_default();
        let name = meta.name.filter(|name| !name.is_empty());
        let is_generated = name.is_none();
        let name = name.or_else(|| Some(meta.generate_name?.trim_end_matches('-').to_owned()));
        let Some(name) = name.filter(|name| !name.is_empty()) else {
            return Err(Malformed {
                line: 1,
                message: format!("{kind:?} has no metadata.name or metadata.generateName"),
            });
        };
        let (spec, template) = parts::<PodSpec>(kind, text, syntax)?;
        let volumes = parts::<Volumes>(kind, text, syntax)?.1.and_then(|template| template.spec?.volumes);
        let mut workload = Self {
            kind,
            namespace: meta.namespace.unwrap_or_default(),
            name,
            is_generated,
            replicas: 1,
            template: template.and_then(|template| Template::from_raw(template, volumes.unwrap_or_default())),
            template_source: None,
            volume_claim_templates: Vec::new(),
            first_ordinal: 0,
            is_indexed: false,
        };
        if let Some(spec) = spec {
            workload.apply_spec(spec);
        }
        Ok(workload)
    }

    fn apply_spec(&mut self, spec: Spec<PodSpec>) {
        self.replicas = match self.kind {
            WorkloadKind::Job | WorkloadKind::CronJob => {
                spec.parallelism.unwrap_or(1).min(spec.completions.unwrap_or(u32::MAX))
            }
            _ => spec.replicas.unwrap_or(1),
        }
        .into();
        self.is_indexed = spec.completion_mode.as_deref() == Some("Indexed");
        self.first_ordinal = spec.ordinals.and_then(|ordinals| ordinals.start).unwrap_or_default().into();
        self.template_source = spec.workload_ref.and_then(|reference| reference.name);
        let claims = spec.volume_claim_templates.into_iter().flatten();
        self.volume_claim_templates =
            claims.filter_map(|template| Some(claim(template.metadata?.name?, template.spec))).collect();
    }
}

impl Template {
    fn from_raw(raw: RawObject<PodSpec>, volumes: Vec<Volume>) -> Option<Self> {
        let meta = raw.metadata.unwrap_or_default();
        let ephemeral = |volume: Volume| Some(claim(volume.name, volume.ephemeral?.volume_claim_template?.spec));
        Some(Self {
            labels: meta.labels.unwrap_or_default(),
            annotations: meta.annotations.unwrap_or_default(),
            spec: raw.spec.filter(|spec| !spec.containers.is_empty())?,
            ephemeral: volumes.into_iter().filter_map(ephemeral).collect(),
        })
    }
}

fn claim(name: String, spec: Option<PersistentVolumeClaimSpec>) -> PersistentVolumeClaim {
    let mut claim = PersistentVolumeClaim { spec: spec.unwrap_or_default(), ..PersistentVolumeClaim::default() };
    claim.metadata.name = name;
    claim
}
