//! Cluster Autoscaler: its drainability rules in their order; the first that has an opinion decides.
//!
//! Source: kubernetes/autoscaler, branch cluster-autoscaler-release-1.37, `simulator/drainability/rules/rules.go`
//! (`Default`) with the rules beside it, `utils/drain/drain.go`, `utils/pod/pod.go`. Left out, since one pod does not
//! tell: whether it fits elsewhere. Its own answers for 590 pods are a test (`src/explain/tests/autoscaler.rs`).

use belay_core::annotations::{EXPENDABLE_BELOW, SAFE_TO_EVICT, SafeToEvict};
use jiff::{SignedDuration, Timestamp};

use super::{Budgets, Draft, LocalVolumeKind, PodFacts, Prediction, Stage, Verdict};
use crate::evictors::CLUSTER_AUTOSCALER;

/// Names of volumes that do not count as local storage, separated by commas; spaces are not taken off.
const SAFE_LOCAL_VOLUMES: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";

/// `"true"` makes a pod count as a DaemonSet's.
const DAEMON_SET_POD: &str = "cluster-autoscaler.kubernetes.io/daemonset-pod";

/// Kinds whose pods are made again, by `--skip-nodes-with-custom-controller-pods`, which is on by default
/// (`rules/replicated/rule.go`, `replicatedKind`).
const REPLICATED: [&str; 4] = ["ReplicationController", "Job", "ReplicaSet", "StatefulSet"];

/// A pod that is being deleted counts for so long after it is overdue (`PodLongTerminatingExtraThreshold`).
const LONG_TERMINATING: SignedDuration = SignedDuration::from_secs(30);

/// So long a pod of kube-system keeps its node (`--blocking-system-pod-distruption-timeout`).
const SYSTEM_POD_STAYS: SignedDuration = SignedDuration::from_hours(1);

/// In which API group it looks for a pod's controller, by name and in `v1`; absent where it does not
/// (`rules/replicacount/rule.go`). For three kinds it does not ask whose they are, so it misses Volcano's Jobs.
pub fn looks_for_controller(pod: &PodFacts<'_>, group: &str) -> Option<&'static str> {
    match pod.controller_kind? {
        "ReplicationController" => Some(""),
        "DaemonSet" if group == "apps" => Some("apps"),
        _ if is_daemon(pod) => None,
        "Job" => Some("batch"),
        "ReplicaSet" => Some("apps"),
        "StatefulSet" if group == "apps" => Some("apps"),
        _ => None,
    }
}

pub(super) fn is_daemon(pod: &PodFacts<'_>) -> bool {
    pod.is_of_daemon_set() || pod.annotation(DAEMON_SET_POD) == Some("true")
}

pub(super) fn is_expendable(pod: &PodFacts<'_>) -> bool {
    pod.priority < EXPENDABLE_BELOW
}

pub(super) fn hint(pod: &PodFacts<'_>) -> Option<SafeToEvict> {
    pod.annotation(SAFE_TO_EVICT).and_then(SafeToEvict::read)
}

pub(super) fn prediction(pod: &PodFacts<'_>, now: Timestamp) -> Prediction {
    let draft = unseen(pod, now).unwrap_or_else(|| {
        let draft = lost_controller(pod).or_else(|| daemon(pod)).unwrap_or_else(|| by_hint(pod, now));
        if pod.stage == Stage::Terminating && draft.verdict != Verdict::Ignored {
            return draft
                .and("it is being deleted, and counts until it is gone, at most for twice its grace period and 30 s");
        }
        draft
    });
    draft.by(CLUSTER_AUTOSCALER.name)
}

/// Pods that keep no node, whatever they say.
fn unseen(pod: &PodFacts<'_>, now: Timestamp) -> Option<Draft> {
    if pod.is_mirror || pod.overdue_at.is_some_and(|at| now.duration_since(at) > LONG_TERMINATING) {
        return pod.out_of_reach().map(|why| Draft::new(Verdict::Ignored, why));
    }
    let why = match pod.stage {
        Stage::Finished => "it has finished".to_owned(),
        _ if is_expendable(pod) => format!(
            "its priority is below {EXPENDABLE_BELOW} (--expendable-pods-priority-cutoff): it ends with its node, and \
             nobody asks for its eviction"
        ),
        _ => return None,
    };
    Some(Draft::new(Verdict::Goes, why))
}

fn lost_controller(pod: &PodFacts<'_>) -> Option<Draft> {
    let kind = pod.controller_kind.filter(|_| pod.controller_is_missing)?;
    let why =
        format!("its controller is not found among Kubernetes' own {kind}s, which counts for more than safe-to-evict");
    Some(Draft::new(Verdict::Stays, why))
}

fn daemon(pod: &PodFacts<'_>) -> Option<Draft> {
    let why = "it counts as a DaemonSet's pod, which keeps no node: it may be evicted, and is not waited for";
    is_daemon(pod).then(|| Draft::new(Verdict::Ignored, why))
}

fn by_hint(pod: &PodFacts<'_>, now: Timestamp) -> Draft {
    let evicted = || Draft::eviction(pod, &CLUSTER_AUTOSCALER);
    let before_false = || unreplicated(pod).or_else(|| system(pod, now));
    let after_false = || local_storage(pod).or_else(|| budget(pod));
    let without_hint = || before_false().or_else(after_false).unwrap_or_else(evicted);
    match (hint(pod), pod.annotation(SAFE_TO_EVICT)) {
        (Some(SafeToEvict::True), _) => evicted().first(
            "safe-to-evict is \"true\", which counts for more than its kind of owner, its volumes and what a budget says \
             at planning",
        ),
        (Some(SafeToEvict::OnCompletion), _) => {
            let before = without_hint().reasons.join("; ");
            Draft::new(Verdict::Stays, "safe-to-evict is \"on-completion\": its node may be given up once it has ended")
                .and(format!("before version 1.36 this value says nothing, and then: {before}"))
        }
        (Some(SafeToEvict::False), _) => match before_false().or_else(after_false) {
            Some(draft) if draft.verdict == Verdict::Stays => draft.first("safe-to-evict is \"false\""),
            Some(draft) => draft,
            None => Draft::new(Verdict::Stays, "safe-to-evict is \"false\""),
        },
        (None, Some(other)) => without_hint().first(format!(
            "safe-to-evict is {other:?}, which says nothing (\"true\", \"false\" and \"on-completion\" do, spelt so)"
        )),
        (None, None) => without_hint(),
    }
}

fn unreplicated(pod: &PodFacts<'_>) -> Option<Draft> {
    let why = match pod.controller_kind {
        None => "nothing would make it again: it has no controller".to_owned(),
        Some(kind) if REPLICATED.contains(&kind) => return None,
        Some(kind) => format!(
            "its controller, of kind {kind}, is not among those that are taken to make pods again (unless \
             --skip-nodes-with-custom-controller-pods=false)"
        ),
    };
    Some(Draft::new(Verdict::Stays, why))
}

fn system(pod: &PodFacts<'_>, now: Timestamp) -> Option<Draft> {
    if pod.namespace != "kube-system" || pod.budgets != Budgets::None {
        return None;
    }
    Some(if now.duration_since(pod.created) > SYSTEM_POD_STAYS {
        Draft::eviction(pod, &CLUSTER_AUTOSCALER).first(
            "it has been in kube-system for more than an hour and no budget selects it, which counts for more than \
             safe-to-evict and its volumes (--blocking-system-pod-distruption-timeout)",
        )
    } else {
        let why = "it is in kube-system, where pods stay for an hour unless a budget selects them \
                   (--blocking-system-pod-distruption-timeout, --skip-nodes-with-system-pods)";
        Draft::new(Verdict::Stays, why)
    })
}

fn local_storage(pod: &PodFacts<'_>) -> Option<Draft> {
    let safe: Vec<&str> = pod.annotation(SAFE_LOCAL_VOLUMES).unwrap_or_default().split(',').collect();
    let mut on_disk = pod.local_volumes.iter().filter(|volume| volume.kind != LocalVolumeKind::EmptyDirInMemory);
    let volume = on_disk.find(|volume| !safe.contains(&volume.name))?;
    let why = format!("its volume {} is on the node (unless --skip-nodes-with-local-storage=false)", volume.name);
    Some(Draft::new(Verdict::Stays, why))
}

/// It does not ask whether the pod is ready, as an eviction would (`rules/pdb/rule.go`).
fn budget(pod: &PodFacts<'_>) -> Option<Draft> {
    let Budgets::Exhausted(name) = pod.budgets else { return None };
    Some(Draft::new(Verdict::Stays, format!("the PodDisruptionBudget {name} allows no disruption")))
}
