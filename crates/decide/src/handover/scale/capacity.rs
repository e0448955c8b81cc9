//! Counts the pods that are available in addition to a held pod, and determines what the hold is waiting for.
//!
//! The same rule applies to cached pods and to live reads. A pod counts if it is available, has not been released, and
//! either was ready before the surge started or is on a node that is not being removed. A surge pod on a node that is
//! being removed does not count, because it would be evicted next.
//!
//! # Held evictions
//!
//! - `AwaitingSurge`: Belay's controller is about to add a surge pod (`handover: Scale`). If this persists, check that
//!   the controller has a leader and that the workload is not in a rollout.
//! - `AwaitingTurn`: Enough other pods are available, and the controller is about to release this pod or another one
//!   first (`handover: Scale`). No action is needed.

use std::collections::BTreeSet;

use jiff::Timestamp;

use super::scale_target::ScaleTarget;
use crate::cost::Readiness;
use crate::handover::situation::{self, Replacement};
use crate::handover::{LivePod, Workload};
use crate::view::PodView;
use crate::view::surge::SurgeRecord;

/// The availability of a pod that is neither terminating nor finished.
#[derive(Clone, Copy, Debug)]
pub(super) struct Serving<'a> {
    pub(super) uid: &'a str,
    node: Option<&'a str>,
    ready_since: Option<Timestamp>,
}

impl<'a> Serving<'a> {
    fn seen(pod: &'a PodView) -> Option<Self> {
        let is_active = !pod.terminating && !pod.is_finished();
        is_active.then_some(Self { uid: &pod.uid, node: pod.node.as_deref(), ready_since: pod.ready_since })
    }

    fn read(live: &'a LivePod) -> Option<Self> {
        let pod = &live.pod;
        let ready_since = match pod.readiness {
            // As in the cache, a condition without a transition time is treated as infinitely old.
            Readiness::Ready(since) => Some(since.unwrap_or(Timestamp::UNIX_EPOCH)),
            Readiness::NotReady(_) => None,
        };
        pod.is_active().then_some(Self { uid: &pod.uid, node: pod.node.as_deref(), ready_since })
    }
}

/// A workload's active pods, and which of them have been released.
#[derive(Clone, Debug)]
pub(super) struct Capacity<'a> {
    workload: &'a Workload<'a>,
    pods: Vec<Serving<'a>>,
    let_go: BTreeSet<&'a str>,
    now: Timestamp,
}

impl<'a> Capacity<'a> {
    pub(super) fn seen(workload: &'a Workload<'a>, let_go: BTreeSet<&'a str>, now: Timestamp) -> Self {
        let pods = workload.pods.iter().filter_map(|pod| Serving::seen(pod)).collect();
        Self { workload, pods, let_go, now }
    }

    /// Returns a copy that uses the pods from a live read.
    pub(super) fn read(&self, live: &'a [LivePod]) -> Self {
        Self { pods: live.iter().filter_map(Serving::read).collect(), ..self.clone() }
    }

    fn is_available(&self, pod: &Serving<'_>) -> bool {
        let wait = jiff::SignedDuration::from_secs(i64::from(self.workload.deployment.min_ready_seconds.max(0)));
        pod.ready_since.is_some_and(|since| since.saturating_add(wait).unwrap_or(Timestamp::MAX) <= self.now)
    }

    /// Counts the available pods that have not been released, on any node.
    pub(super) fn available(&self) -> usize {
        self.pods.iter().filter(|pod| self.is_available(pod) && !self.let_go.contains(pod.uid)).count()
    }

    fn counts(&self, pod: &Serving<'_>, since: Timestamp) -> bool {
        self.is_available(pod)
            && !self.let_go.contains(pod.uid)
            && (pod.ready_since.is_some_and(|ready| ready < since) || stays(self.workload, pod.node))
    }

    /// Counts the available pods other than `victim`, for a surge that started at `since`.
    fn serving_beside(&self, victim: &str, since: Timestamp) -> usize {
        self.pods.iter().filter(|pod| pod.uid != victim && self.counts(pod, since)).count()
    }

    /// Returns whether enough other pods are available to release `victim`.
    pub(super) fn suffices_without(&self, victim: &str, record: &SurgeRecord) -> bool {
        i32::try_from(self.serving_beside(victim, record.since)).unwrap_or(i32::MAX) >= record.floor
    }

    /// Returns how many pods must be available to release a pod, for a surge that starts now from `base` replicas.
    pub(super) fn floor(&self, base: i32) -> i32 {
        let available = i32::try_from(self.available()).unwrap_or(i32::MAX);
        available.min(base).max(1)
    }
}

pub(super) fn stays(workload: &Workload<'_>, node: Option<&str>) -> bool {
    node.is_some_and(|node| !workload.leaving_nodes.contains(node))
}

/// What a hold is waiting for in a Scale handover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Awaited<'a> {
    /// The Deployment controller has not observed the latest spec, or its ReplicaSet is not in the cache yet.
    Unobserved,
    /// The held pod belongs to an older revision, so the current rollout replaces it.
    Rolling(Replacement<'a>),
    /// The held pod belongs to the newest revision, whose rollout has not completed.
    Rollout,
    /// The workload is about to be scaled up.
    Surge,
    /// The workload has been scaled up, but too few pods are available.
    StandIn {
        /// The state of the pod that is closest to being available.
        replacement: Replacement<'a>,
        /// The number of available pods other than the held pod.
        serving: usize,
        /// The number of available pods required.
        floor: i32,
    },
    /// Enough pods are available. The controller is about to release this pod, or another held pod first.
    Turn,
}

/// Returns whether the surge record, which is written before the hold, lists the pod as released.
///
/// Returns `false` while the replica count has yet to drop to an autoscaler's lowered minimum. An eviction at that
/// point would make the ReplicaSet create another pod, which nothing would remove.
pub fn is_let_go(workload: &Workload<'_>, victim_uid: &str) -> bool {
    let scale_target = ScaleTarget::of(workload);
    scale_target.record.is_some_and(|record| is_named(record, victim_uid)) && scale_target.lag(workload.deployment) == 0
}

fn is_named(record: &SurgeRecord, victim_uid: &str) -> bool {
    record.released.iter().any(|uid| uid == victim_uid)
}

/// Returns what the pod's hold is waiting for, based on the cache.
pub fn awaited<'a>(workload: &Workload<'a>, victim: &PodView, now: Timestamp) -> Awaited<'a> {
    let record = ScaleTarget::of(workload).record;
    if record.is_some_and(|record| is_named(record, &victim.uid)) {
        return Awaited::Turn;
    }
    let Some(record) = record.filter(|record| record.is_raised()) else {
        return at_rest(workload, victim, now).err().unwrap_or(Awaited::Surge);
    };
    let let_go = record.released.iter().map(String::as_str).collect();
    let capacity = Capacity::seen(workload, let_go, now);
    if capacity.suffices_without(&victim.uid, record) {
        return Awaited::Turn;
    }
    let coming = workload.pods.iter().filter(|pod| pod.uid != victim.uid).filter(|pod| {
        let serving = Serving::seen(pod);
        serving.is_some_and(|pod| !capacity.let_go.contains(pod.uid) && !capacity.counts(&pod, record.since))
    });
    let min_ready = workload.deployment.min_ready_seconds;
    let lacking = coming.map(|pod| situation::replacement_state(pod, stays(workload, pod.node.as_deref()), min_ready));
    Awaited::StandIn {
        replacement: situation::nearest(workload, lacking),
        serving: capacity.serving_beside(&victim.uid, record.since),
        floor: record.floor,
    }
}

/// Checks that a surge can start for this pod: all pods, including this one, must belong to the newest revision. Pod
/// health is ignored, so that a pod that never becomes ready does not block the handover of the others.
pub(super) fn at_rest<'a>(workload: &Workload<'a>, victim: &PodView, now: Timestamp) -> Result<(), Awaited<'a>> {
    let deployment = workload.deployment;
    let Some(newest) = workload.newest() else { return Err(Awaited::Unobserved) };
    let is_newest = |pod: &PodView| pod.replica_set.as_deref() == Some(&*newest.uid);
    if !is_newest(victim) {
        let min_ready = deployment.min_ready_seconds;
        let newest =
            workload.pods.iter().copied().filter(|pod| is_newest(pod) && !pod.terminating && !pod.is_finished());
        let (serving, coming): (Vec<_>, Vec<_>) = newest.partition(|pod| pod.is_available(min_ready, now));
        if coming.is_empty() && !serving.is_empty() {
            return Err(Awaited::Rollout);
        }
        let lacking =
            coming.iter().map(|pod| situation::replacement_state(pod, stays(workload, pod.node.as_deref()), min_ready));
        return Err(Awaited::Rolling(situation::nearest(workload, lacking)));
    }
    // The held pod would count as updated if its ReplicaSet were the newest, so the newest does not exist yet.
    if deployment.status.updated == 0 {
        return Err(Awaited::Unobserved);
    }
    if deployment.status.replicas > deployment.status.updated { Err(Awaited::Rollout) } else { Ok(()) }
}

impl Awaited<'_> {
    /// Returns a stable identifier for metrics and conditions.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Unobserved => "RolloutNotObserved",
            Self::Rolling(replacement) | Self::StandIn { replacement, .. } => replacement.reason(),
            Self::Rollout => "ReleaseUnderWay",
            Self::Surge => "AwaitingSurge",
            Self::Turn => "AwaitingTurn",
        }
    }

    /// Returns when the replacement pod becomes available, if that is known.
    pub fn comes_at(&self) -> Option<Timestamp> {
        match self {
            Self::Rolling(Replacement::AvailableAt(_, at))
            | Self::StandIn { replacement: Replacement::AvailableAt(_, at), .. } => Some(*at),
            _ => None,
        }
    }

    /// Describes what the hold is waiting for. The text follows `holding <pod>: ` in a denial.
    pub fn describe(&self, workload: &Workload<'_>) -> String {
        let deployment = workload.deployment;
        let name = deployment.title();
        match self {
            Self::Unobserved => format!("waiting for {name} to start rolling out its latest spec"),
            Self::Rolling(replacement) => replacement.describe(deployment.min_ready_seconds),
            Self::Rollout => format!("waiting for the current rollout of {name} to complete"),
            Self::Surge => format!("waiting for Belay to add a surge replica to {name}"),
            Self::StandIn { replacement, serving, floor } => {
                format!(
                    "{}; {serving} of {floor} required pods available",
                    replacement.describe(deployment.min_ready_seconds)
                )
            }
            Self::Turn => "enough other pods are available; waiting for Belay to release this pod".to_owned(),
        }
    }
}
