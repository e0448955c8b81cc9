//! Cluster Autoscaler's drainability rules, which decide whether a pod blocks the scale-down of its node.
//!
//! Source: kubernetes/autoscaler, branch cluster-autoscaler-release-1.37, `simulator/drainability/rules/rules.go`
//! (`Default`) and the rules in that directory, `utils/drain/drain.go`, `utils/pod/pod.go`. Whether the pod fits on
//! another node is not checked. The tests of `belay explain` and `belay plan` compare the results with Cluster
//! Autoscaler's own for the 590 pods in `tests/fixtures/cluster-autoscaler-drainability.json`.

use jiff::{SignedDuration, Timestamp};

use crate::annotations::{EXPENDABLE_BELOW, SafeToEvict};

/// Pod annotation with the comma-separated names of volumes that are not treated as local storage.
pub const SAFE_LOCAL_VOLUMES: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";

/// Pod annotation. If it is `"true"`, the pod is treated as a DaemonSet pod.
pub const DAEMON_SET_POD: &str = "cluster-autoscaler.kubernetes.io/daemonset-pod";

/// The namespace of system pods.
pub const SYSTEM_NAMESPACE: &str = "kube-system";

/// How long an overdue terminating pod still counts (`PodLongTerminatingExtraThreshold`).
const LONG_TERMINATING: SignedDuration = SignedDuration::from_secs(30);

/// The flags and version differences that the rules depend on.
#[expect(
    clippy::struct_excessive_bools,
    reason = "each field is an independent setting"
)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `--skip-nodes-with-system-pods`.
    pub skips_system_pods: bool,
    /// `--blocking-system-pod-distruption-timeout`. `None` for versions before 1.33, where system pods block forever.
    pub system_pod_timeout: Option<SignedDuration>,
    /// `--skip-nodes-with-local-storage`.
    pub skips_local_storage: bool,
    /// `--skip-nodes-with-custom-controller-pods`.
    pub skips_custom_controller_pods: bool,
    /// `--expendable-pods-priority-cutoff`.
    pub expendable_below: i32,
    /// Whether `safe-to-evict: on-completion` is recognized, which requires version 1.36.
    pub supports_on_completion: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            skips_system_pods: true,
            system_pod_timeout: Some(SignedDuration::from_hours(1)),
            skips_local_storage: true,
            skips_custom_controller_pods: true,
            expendable_below: EXPENDABLE_BELOW,
            supports_on_completion: true,
        }
    }
}

/// The properties of a pod that the rules read.
#[expect(
    clippy::struct_excessive_bools,
    reason = "each field is an independent fact"
)]
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    pub namespace: &'a str,
    /// The kind of the owner reference with `controller: true`, or `None` for a bare pod.
    pub controller_kind: Option<&'a str>,
    /// The controller is missing from the API group that [`controller_lookup_group`] returns.
    pub is_controller_missing: bool,
    /// See [`is_daemon`].
    pub is_daemon: bool,
    pub is_mirror: bool,
    /// The phase is `Succeeded` or `Failed`.
    pub is_finished: bool,
    pub safe_to_evict: Option<SafeToEvict>,
    /// The pod has a `hostPath` or disk-backed `emptyDir` volume that is not [marked as safe](is_safe_volume).
    pub has_local_storage: bool,
    /// A PodDisruptionBudget selects the pod.
    pub has_budget: bool,
    /// A PodDisruptionBudget that selects the pod allows no disruption. The pod's readiness is irrelevant.
    pub has_exhausted_budget: bool,
    pub priority: i32,
    pub created: Timestamp,
    /// `metadata.deletionTimestamp`, which already includes the grace period, plus another grace period.
    pub overdue_at: Option<Timestamp>,
}

/// The rule that decides what happens to a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drainability {
    /// A static pod, which is ignored.
    Mirror,
    /// The pod should have terminated long ago, and is ignored.
    LongTerminating,
    /// The pod has finished, and is ignored.
    Finished,
    /// The pod's priority is so low that it is removed with its node, without an eviction.
    Expendable,
    /// A DaemonSet pod, which needs no other node.
    DaemonSet,
    /// The pod is evicted because it has `safe-to-evict: "true"`.
    SafeToEvict,
    /// The pod is evicted because it is a system pod that is older than the timeout.
    OldSystemPod,
    /// The pod is evicted because no rule objects.
    Evictable,
    /// The pod blocks the scale-down of its node.
    Blocked(Blocker),
}

/// The reason why a pod blocks scale-down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocker {
    ControllerNotFound,
    OnCompletion,
    NotReplicated,
    SystemPod,
    NotSafeToEvict,
    LocalStorage,
    Budget,
}

impl Blocker {
    /// Returns Cluster Autoscaler's name for the reason (`BlockingPodReason` and `UnremovableReason`).
    pub fn name(self) -> &'static str {
        match self {
            Self::ControllerNotFound => "ControllerNotFound",
            Self::OnCompletion => "BlockedByOnCompletionPod",
            Self::NotReplicated => "NotReplicated",
            Self::SystemPod => "UnmovableKubeSystemPod",
            Self::NotSafeToEvict => "NotSafeToEvictAnnotation",
            Self::LocalStorage => "LocalStorageRequested",
            Self::Budget => "NotEnoughPdb",
        }
    }
}

/// Returns the result of the first rule that decides. The order is that of Cluster Autoscaler's `Default`, except that
/// finished pods are checked before the pod's controller and `safe-to-evict: "true"`. The check for expendable pods is
/// not part of `Default`.
pub fn drainability(pod: &Facts<'_>, settings: &Settings, now: Timestamp) -> Drainability {
    use Drainability::Blocked;

    let is_long_terminating = pod
        .overdue_at
        .is_some_and(|at| now.duration_since(at) > LONG_TERMINATING);
    let is_replicated = match pod.controller_kind {
        Some("ReplicationController" | "Job" | "ReplicaSet" | "StatefulSet") => true,
        Some(_) => !settings.skips_custom_controller_pods,
        None => false,
    };
    let is_system_pod =
        settings.skips_system_pods && pod.namespace == SYSTEM_NAMESPACE && !pod.has_budget;
    let is_old = settings
        .system_pod_timeout
        .is_some_and(|timeout| now.duration_since(pod.created) > timeout);
    let has_hint = |hint| pod.safe_to_evict == Some(hint);

    if pod.is_mirror {
        Drainability::Mirror
    } else if is_long_terminating {
        Drainability::LongTerminating
    } else if pod.is_finished {
        Drainability::Finished
    } else if pod.priority < settings.expendable_below {
        Drainability::Expendable
    } else if pod.is_controller_missing && settings.skips_custom_controller_pods {
        Blocked(Blocker::ControllerNotFound)
    } else if pod.is_daemon {
        Drainability::DaemonSet
    } else if has_hint(SafeToEvict::True) {
        Drainability::SafeToEvict
    } else if has_hint(SafeToEvict::OnCompletion) && settings.supports_on_completion {
        Blocked(Blocker::OnCompletion)
    } else if !is_replicated {
        Blocked(Blocker::NotReplicated)
    } else if is_system_pod && is_old {
        Drainability::OldSystemPod
    } else if is_system_pod {
        Blocked(Blocker::SystemPod)
    } else if has_hint(SafeToEvict::False) {
        Blocked(Blocker::NotSafeToEvict)
    } else if pod.has_local_storage && settings.skips_local_storage {
        Blocked(Blocker::LocalStorage)
    } else if pod.has_exhausted_budget {
        Blocked(Blocker::Budget)
    } else {
        Drainability::Evictable
    }
}

/// Returns whether a pod is treated as a DaemonSet pod, given the value of its [`DAEMON_SET_POD`] annotation.
pub fn is_daemon(controller_kind: Option<&str>, annotation: Option<&str>) -> bool {
    controller_kind == Some("DaemonSet") || annotation == Some("true")
}

/// Returns whether the value of the [`SAFE_LOCAL_VOLUMES`] annotation lists a volume. Spaces are not trimmed.
pub fn is_safe_volume(annotation: Option<&str>, volume: &str) -> bool {
    annotation.is_some_and(|list| list.split(',').any(|name| name == volume))
}

/// Returns the API group in which Cluster Autoscaler looks up a pod's controller, or `None` if it does no lookup
/// (`rules/replicacount/rule.go`). The lookup is by name, in version `v1`. It ignores the owner's `group` for
/// ReplicationControllers, ReplicaSets and Jobs, so it does not find a Volcano Job.
pub fn controller_lookup_group(kind: &str, group: &str, is_daemon: bool) -> Option<&'static str> {
    match kind {
        "ReplicationController" => Some(""),
        "DaemonSet" if group == "apps" => Some("apps"),
        _ if is_daemon => None,
        "Job" => Some("batch"),
        "ReplicaSet" => Some("apps"),
        "StatefulSet" if group == "apps" => Some("apps"),
        _ => None,
    }
}
