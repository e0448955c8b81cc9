//! What makes pods, as a manifest has it: of each kind how many, and from which template.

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
    /// A pod, or what makes some number of them.
    Workload(Box<Workload>),
    /// Another one that the planner reads.
    Object(Object),
}

/// A kind of objects that are pods, or make some number of them.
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
    /// The kind of this name in this API group.
    pub(super) fn of(group: &str, kind: &str) -> Option<Self> {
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

/// A pod, or what makes some.
#[derive(Clone, Debug)]
pub(super) struct Workload {
    pub(super) kind: WorkloadKind,
    /// Empty where the manifest names none.
    pub(super) namespace: String,
    /// Its `name`, else its `generateName` without the hyphen at its end.
    pub(super) name: String,
    /// It has only a `generateName`: each time it is there, it is another one.
    pub(super) is_generated: bool,
    /// How many pods run at once.
    pub(super) replicas: u64,
    /// Absent where the manifest has none.
    pub(super) template: Option<Template>,
    /// The Deployment from which a Rollout has its template (`workloadRef`).
    pub(super) referred: Option<String>,
    /// A StatefulSet's `volumeClaimTemplates`, by their names.
    pub(super) volume_claim_templates: Vec<PersistentVolumeClaim>,
    /// The ordinal of a StatefulSet's first pod.
    pub(super) first_ordinal: u64,
    /// The pods of a Job have an index each.
    pub(super) is_indexed: bool,
}

/// What pods are made from.
#[derive(Clone, Debug)]
pub(super) struct Template {
    pub(super) labels: BTreeMap<String, String>,
    pub(super) annotations: Annotations,
    pub(super) spec: PodSpec,
    /// The claims of its `ephemeral` volumes, by the volumes' names.
    pub(super) ephemeral: Vec<PersistentVolumeClaim>,
}

/// An object or a template with a `spec` of this type. Charts leave much of it `null`.
#[derive(Deserialize)]
struct Written<S> {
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

/// The `spec` of all kinds but Pod, whose pods' `spec` is read as `P`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec<P> {
    replicas: Option<u32>,
    parallelism: Option<u32>,
    completions: Option<u32>,
    completion_mode: Option<String>,
    template: Option<Written<P>>,
    job_template: Option<Box<Written<Self>>>,
    volume_claim_templates: Option<Vec<Written<PersistentVolumeClaimSpec>>>,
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

/// What the planner does not read of a pod's volumes, as the claims of a cluster's pods are there already.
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
    volume_claim_template: Option<Written<PersistentVolumeClaimSpec>>,
}

/// The `spec` that says how many pods there are, if the kind has one, and the pods' template.
type Parts<P> = (Option<Spec<P>>, Option<Written<P>>);

fn parts<P: DeserializeOwned>(kind: WorkloadKind, text: &str, syntax: Syntax) -> Result<Parts<P>, Malformed> {
    if kind == WorkloadKind::Pod {
        return Ok((None, Some(read(text, syntax, PhantomData)?)));
    }
    let mut spec = read(text, syntax, PhantomData::<Written<Spec<P>>>)?.spec;
    if kind == WorkloadKind::CronJob {
        spec = spec.and_then(|spec| spec.job_template?.spec);
    }
    let template = spec.as_mut().and_then(|spec| spec.template.take());
    Ok((spec, template))
}

impl Workload {
    /// Reads an object of this kind.
    pub(super) fn read(kind: WorkloadKind, text: &str, syntax: Syntax) -> Result<Self, Malformed> {
        let meta = read(text, syntax, PhantomData::<Written<serde::de::IgnoredAny>>)?.metadata.unwrap_or_default();
        let name = meta.name.filter(|name| !name.is_empty());
        let is_generated = name.is_none();
        let name = name.or_else(|| Some(meta.generate_name?.trim_end_matches('-').to_owned()));
        let Some(name) = name.filter(|name| !name.is_empty()) else {
            return Err(Malformed { line: 1, message: format!("this {kind:?} has neither name nor generateName") });
        };
        let (spec, template) = parts::<PodSpec>(kind, text, syntax)?;
        let volumes = parts::<Volumes>(kind, text, syntax)?.1.and_then(|template| template.spec?.volumes);
        let mut workload = Self {
            kind,
            namespace: meta.namespace.unwrap_or_default(),
            name,
            is_generated,
            replicas: 1,
            template: template.and_then(|template| Template::of(template, volumes.unwrap_or_default())),
            referred: None,
            volume_claim_templates: Vec::new(),
            first_ordinal: 0,
            is_indexed: false,
        };
        if let Some(spec) = spec {
            workload.count_by(spec);
        }
        Ok(workload)
    }

    fn count_by(&mut self, spec: Spec<PodSpec>) {
        self.replicas = match self.kind {
            WorkloadKind::Job | WorkloadKind::CronJob => {
                spec.parallelism.unwrap_or(1).min(spec.completions.unwrap_or(u32::MAX))
            }
            _ => spec.replicas.unwrap_or(1),
        }
        .into();
        self.is_indexed = spec.completion_mode.as_deref() == Some("Indexed");
        self.first_ordinal = spec.ordinals.and_then(|ordinals| ordinals.start).unwrap_or_default().into();
        self.referred = spec.workload_ref.and_then(|of| of.name);
        let claims = spec.volume_claim_templates.into_iter().flatten();
        self.volume_claim_templates = claims.filter_map(|one| Some(claim(one.metadata?.name?, one.spec))).collect();
    }
}

impl Template {
    fn of(written: Written<PodSpec>, volumes: Vec<Volume>) -> Option<Self> {
        let meta = written.metadata.unwrap_or_default();
        let ephemeral = |volume: Volume| Some(claim(volume.name, volume.ephemeral?.volume_claim_template?.spec));
        Some(Self {
            labels: meta.labels.unwrap_or_default(),
            annotations: meta.annotations.unwrap_or_default(),
            spec: written.spec.filter(|spec| !spec.containers.is_empty())?,
            ephemeral: volumes.into_iter().filter_map(ephemeral).collect(),
        })
    }
}

fn claim(name: String, spec: Option<PersistentVolumeClaimSpec>) -> PersistentVolumeClaim {
    let mut claim = PersistentVolumeClaim { spec: spec.unwrap_or_default(), ..PersistentVolumeClaim::default() };
    claim.metadata.name = name;
    claim
}
