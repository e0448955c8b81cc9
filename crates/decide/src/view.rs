//! Plain data, below all decisions: small projections of API objects with exactly what decisions read, and the records that
//! Belay keeps on them.
//!
//! Tens of thousands of pods stand in memory as [`PodView`]s, so their strings are shared ones, of which each stands
//! there once, and whole sub-objects (containers, volumes, managed fields) never get here.

pub mod cost;
pub mod handover;
pub mod hold;
mod node;
mod object;
pub mod surge;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

pub use belay_core::PodPhase;
use jiff::{SignedDuration, Timestamp};

pub use self::cost::ScaleDownMark;
use self::handover::HandoverRecord;
use self::hold::HoldView;
pub use self::node::{NodeView, Preemption};
pub use self::object::{GroupKind, ObjectRef};
use self::surge::SurgeRecord;

/// A pod, as far as decisions care.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodView {
    /// `metadata.namespace`.
    pub namespace: Arc<str>,
    /// `metadata.name`.
    pub name: Arc<str>,
    /// `metadata.uid`.
    pub uid: Arc<str>,
    /// `spec.nodeName`; absent until the pod is bound.
    pub node: Option<Arc<str>>,
    /// UID of the ReplicaSet that controls the pod; absent for every other kind of owner.
    pub replica_set: Option<Arc<str>>,
    /// Label `pod-template-hash`, which a Deployment's ReplicaSets put on their pods.
    pub template_hash: Option<Arc<str>>,
    /// `status.phase`.
    pub phase: PodPhase,
    /// When the `Ready` condition became true; absent while it is not true.
    pub ready_since: Option<Timestamp>,
    /// `metadata.deletionTimestamp` is set.
    pub terminating: bool,
    /// The scheduler said that no node fits (`PodScheduled` false, reason `Unschedulable`).
    pub unschedulable: bool,
    /// It carries hints that Belay wrote because of a busy rule.
    pub has_busy_hints: bool,
    /// Whether it is marked to go first in a scale-down.
    pub scale_down_mark: ScaleDownMark,
}

impl PodView {
    /// When the pod counts as available: ready for `min_ready_seconds` without a break.
    ///
    /// The rule is Kubernetes' own (`pkg/api/v1/pod`, `IsPodAvailable`). Absent while the pod is not ready.
    pub fn available_at(&self, min_ready_seconds: i32) -> Option<Timestamp> {
        let wait = SignedDuration::from_secs(i64::from(min_ready_seconds.max(0)));
        self.ready_since.map(|since| since.saturating_add(wait).unwrap_or(Timestamp::MAX))
    }

    /// The pod is ready and has been so for `min_ready_seconds`.
    pub fn is_available(&self, min_ready_seconds: i32, now: Timestamp) -> bool {
        self.available_at(min_ready_seconds).is_some_and(|at| at <= now)
    }

    /// The pod has ended, well or badly, and serves nobody.
    pub fn is_finished(&self) -> bool {
        self.phase.is_finished()
    }
}

/// A ReplicaSet of a Deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaSetView {
    /// `metadata.namespace`.
    pub namespace: Box<str>,
    /// `metadata.name`.
    pub name: Box<str>,
    /// `metadata.uid`.
    pub uid: Arc<str>,
    /// UID of the Deployment that controls it; absent for a ReplicaSet that stands alone.
    pub deployment: Option<Box<str>>,
    /// Annotation `deployment.kubernetes.io/revision`.
    pub revision: Option<u64>,
    /// Label `pod-template-hash`.
    pub template_hash: Option<Arc<str>>,
    /// Template annotation `belay.dev/restart`.
    pub slot: Option<Box<str>>,
    /// `metadata.resourceVersion`: the precondition of its deletion.
    pub resource_version: Box<str>,
    /// `spec.replicas`.
    pub replicas: i32,
    /// A hash of its pod template without slot and template hash: what a restart leaves as it is.
    pub release: u64,
    /// Why the API server refuses its pods (condition `ReplicaFailure`): a quota, an admission policy.
    pub failure: Option<Box<str>>,
}

/// What makes the ReplicaSets of a workload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WorkloadKind {
    /// A Deployment.
    #[default]
    Deployment,
    /// A Rollout of Argo Rollouts, which at rest is scaled as a Deployment is.
    Rollout,
}

impl WorkloadKind {
    /// Reads a `kind`; what is no Rollout is a Deployment.
    pub fn of(kind: &str) -> Self {
        if kind == Self::Rollout.as_str() { Self::Rollout } else { Self::Deployment }
    }

    /// Its `kind`.
    pub fn as_str(self) -> &'static str {
        self.scaler_kind().kind()
    }

    /// Its `apiVersion`.
    pub fn api_version(self) -> &'static str {
        self.scaler_kind().api_version()
    }

    /// Itself, as what says how many replicas it has.
    pub fn scaler_kind(self) -> ScalerKind {
        match self {
            Self::Deployment => ScalerKind::Deployment,
            Self::Rollout => ScalerKind::Rollout,
        }
    }

    /// What tells a workload from all others of its namespace. A Rollout often has the name of the Deployment that its
    /// `workloadRef` names.
    pub fn qualified(self, name: &str) -> Cow<'_, str> {
        match self {
            Self::Deployment => name.into(),
            Self::Rollout => format!("rollout/{name}").into(),
        }
    }
}

/// A Deployment, or a Rollout in a Deployment's terms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeploymentView {
    /// Which of the two.
    pub kind: WorkloadKind,
    /// `metadata.namespace`.
    pub namespace: String,
    /// `metadata.name`.
    pub name: String,
    /// `metadata.uid`.
    pub uid: String,
    /// `metadata.resourceVersion`: the precondition of every write.
    pub resource_version: String,
    /// `metadata.generation`.
    pub generation: i64,
    /// `metadata.labels`: what a HandoverPolicy's selector matches.
    pub labels: BTreeMap<String, String>,
    /// `spec.selector`, as a query for pods states it.
    pub query: String,
    /// Annotation `belay.dev/handover`, as written.
    pub handover: Option<String>,
    /// Annotation `belay.dev/handovers`: the durable record of restarts, oldest first.
    pub records: Vec<HandoverRecord>,
    /// Annotation `belay.dev/surge`: the durable record of raised `spec.replicas`.
    pub surge: Option<SurgeRecord>,
    /// The copy that it carries of its autoscaler's surge, for the case that the autoscaler is deleted.
    pub autoscaler_surge: Option<SurgeRecord>,
    /// Names of the PersistentVolumeClaims that its pods share.
    pub claims: Vec<String>,
    /// Its pods tolerate the taint by which Karpenter removes a node.
    pub tolerates_disruption: bool,
    /// `spec.replicas` (1 where absent, as the API server defaults it).
    pub replicas: i32,
    /// `spec.paused`; of a Rollout, that its newest revision is not promoted yet.
    pub paused: bool,
    /// `spec.minReadySeconds`.
    pub min_ready_seconds: i32,
    /// `spec.strategy`.
    pub strategy: Strategy,
    /// Template annotation `belay.dev/restart`: the slot that Belay alternates.
    pub slot: Option<String>,
    /// Annotation `deployment.kubernetes.io/revision`: the revision of the newest ReplicaSet, once the
    /// Deployment controller has observed `generation`.
    pub revision: Option<u64>,
    /// Why the API server refuses its newest ReplicaSet (condition `Progressing`, reason `ReplicaSetCreateError`).
    pub failure: Option<String>,
    /// `status`, as far as rollouts need it.
    pub status: DeploymentStatus,
}

/// What says how many replicas a Deployment has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScalerKind {
    /// The Deployment itself, by `spec.replicas`.
    Deployment,
    /// The Rollout itself, by `spec.replicas`.
    Rollout,
    /// A HorizontalPodAutoscaler, from `spec.minReplicas` up.
    HorizontalPodAutoscaler,
    /// A KEDA ScaledObject, from `spec.minReplicaCount` up; KEDA makes a HorizontalPodAutoscaler of it.
    ScaledObject,
}

impl ScalerKind {
    /// Its kind.
    pub fn kind(self) -> &'static str {
        match self {
            Self::Deployment => "Deployment",
            Self::HorizontalPodAutoscaler => "HorizontalPodAutoscaler",
            Self::ScaledObject => "ScaledObject",
            Self::Rollout => "Rollout",
        }
    }

    /// Its `apiVersion`.
    pub fn api_version(self) -> &'static str {
        match self {
            Self::Deployment => "apps/v1",
            Self::Rollout => "argoproj.io/v1alpha1",
            Self::HorizontalPodAutoscaler => "autoscaling/v2",
            Self::ScaledObject => "keda.sh/v1alpha1",
        }
    }

    /// The field of `spec` that says how many replicas there are to be, at least.
    pub fn field(self) -> &'static str {
        match self {
            Self::Deployment | Self::Rollout => "replicas",
            Self::HorizontalPodAutoscaler => "minReplicas",
            Self::ScaledObject => "minReplicaCount",
        }
    }

    /// It is not the workload itself.
    pub fn is_autoscaler(self) -> bool {
        matches!(self, Self::HorizontalPodAutoscaler | Self::ScaledObject)
    }
}

/// A HorizontalPodAutoscaler that nobody else owns, or a KEDA ScaledObject, whose target is a Deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AutoscalerView {
    /// Which of the two; never [`ScalerKind::Deployment`].
    pub scaler_kind: ScalerKind,
    /// The object, for a write.
    pub object: ObjectRef,
    /// [Name](WorkloadKind::qualified) of the workload that it scales; empty where it scales none any more, and a surge is left on
    /// it.
    pub target: String,
    /// `spec.minReplicas` or `spec.minReplicaCount`; absent where the object leaves it out.
    pub minimum: Option<i32>,
    /// `spec.maxReplicas` or `spec.maxReplicaCount`.
    pub maximum: i32,
    /// It does not act: KEDA's annotations `autoscaling.keda.sh/paused` and `…/paused-replicas`.
    pub paused: bool,
    /// Annotation `belay.dev/surge`: the durable record of a raised minimum.
    pub surge: Option<SurgeRecord>,
}

/// The part of a Deployment's status that `kubectl rollout status` reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeploymentStatus {
    /// `status.observedGeneration`.
    pub observed_generation: i64,
    /// `status.replicas`: pods of all revisions that are not terminating.
    pub replicas: i32,
    /// `status.updatedReplicas`: those of the newest revision.
    pub updated: i32,
    /// `status.availableReplicas`: those ready for `minReadySeconds`.
    pub available: i32,
}

/// How a Deployment replaces pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strategy {
    /// All old pods terminate before a new one starts.
    Recreate,
    /// New pods start beside old ones, within these bounds.
    RollingUpdate {
        /// How many pods may exist above `replicas`.
        max_surge: IntOrPercent,
        /// How many pods may be missing below `replicas`.
        max_unavailable: IntOrPercent,
    },
}

/// A count, or a share of `replicas`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntOrPercent {
    /// A number of pods.
    Int(i32),
    /// Percent of `replicas`, 0 to 100 and above.
    Percent(i32),
}

impl IntOrPercent {
    /// Reads the API's string form, `"25%"`. Absent for anything else.
    pub fn parse_percent(text: &str) -> Option<Self> {
        text.strip_suffix('%')?.parse().ok().filter(|percent| *percent >= 0).map(Self::Percent)
    }

    fn scaled(self, replicas: i32, round_up: bool) -> i32 {
        match self {
            Self::Int(count) => count,
            Self::Percent(percent) => {
                let product = i64::from(percent) * i64::from(replicas);
                let whole = if round_up { (product + 99) / 100 } else { product / 100 };
                i32::try_from(whole).unwrap_or(i32::MAX)
            }
        }
    }
}

impl Strategy {
    /// How many pods may be missing during a rollout of `replicas` pods; `None` for Recreate, where all are.
    ///
    /// Surge rounds up, unavailable rounds down, and where both come to nothing one pod may be missing, or no
    /// rollout could move (`pkg/controller/deployment/util`, `ResolveFenceposts`).
    pub fn max_missing(self, replicas: i32) -> Option<i32> {
        match self {
            Self::Recreate => None,
            Self::RollingUpdate { max_surge, max_unavailable } => {
                let surge = max_surge.scaled(replicas, true);
                let missing = max_unavailable.scaled(replicas, false);
                Some(if surge == 0 && missing == 0 { 1 } else { missing })
            }
        }
    }
}

impl DeploymentView {
    /// The Deployment controller has seen the newest spec, so `status` and `revision` speak of it.
    pub fn is_observed(&self) -> bool {
        self.status.observed_generation >= self.generation
    }

    /// The rollout of the newest spec is complete, as `kubectl rollout status` judges it
    /// (`kubectl/pkg/polymorphichelpers/rollout_status.go`).
    pub fn is_rolled_out(&self) -> bool {
        let status = &self.status;
        self.is_observed()
            && status.updated >= self.replicas
            && status.replicas <= status.updated
            && status.available >= status.updated
    }

    /// Kind and name, for people.
    pub fn title(&self) -> String {
        format!("{} {}", self.kind.as_str(), self.name)
    }

    /// The record of the restart made in the drain that this hold is of, if one was.
    pub fn record_for(&self, hold: &HoldView) -> Option<&HandoverRecord> {
        self.record_of(&hold.spec.victim_uid)
            .filter(|record| record.requested_at.max(record.restarted_at) >= hold.spec.requested_at)
    }

    /// The record of the last restart made for this victim, in whichever drain.
    pub fn record_of(&self, victim_uid: &str) -> Option<&HandoverRecord> {
        self.records.iter().find(|record| record.victim == victim_uid)
    }
}

#[cfg(test)]
mod tests;
