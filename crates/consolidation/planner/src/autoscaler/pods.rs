//! Describes the pods that block Cluster Autoscaler's scale-down.

use belay_kube_rules::annotations::SAFE_TO_EVICT;
use belay_kube_rules::drainability::{Blocker, SAFE_LOCAL_VOLUMES, Settings};
use belay_kube_rules::eviction::Controller;
use belay_scheduler::ids::PodId;
use belay_scheduler::model::autoscaler::Host;
use belay_scheduler::model::pod_budget::PodBudget;
use belay_scheduler::model::{Cluster, Pod};
use belay_scheduler::names::Name;

use super::flags;

/// A problem, and the change that solves it if there is one.
type ProblemAndFix = (String, Option<String>);

/// Returns the first PodDisruptionBudget that selects the pod and allows no disruption.
pub(super) fn exhausted_budget<'a>(cluster: &'a Cluster, pod: &Pod) -> Option<&'a PodBudget> {
    cluster
        .pod_budgets
        .selecting(pod.shape)
        .find(|budget| budget.status.is_exhausted)
}

/// Returns why a pod blocks scale-down, and the fix if there is one.
pub(super) fn describe(
    cluster: &Cluster,
    id: PodId,
    blocker: Blocker,
    settings: &Settings,
) -> ProblemAndFix {
    let pod = &cluster.pods[id];
    let (problem, fix) = match blocker {
        Blocker::ControllerNotFound => describe_controller_not_found(cluster, pod),
        Blocker::OnCompletion => (
            "has safe-to-evict: \"on-completion\" and has not finished".to_owned(),
            None,
        ),
        Blocker::NotReplicated => describe_not_replicated(cluster, pod),
        Blocker::SystemPod => describe_system_pod(settings),
        Blocker::NotSafeToEvict => (
            format!("has the annotation {SAFE_TO_EVICT}: \"false\""),
            Some("Remove the annotation if the pod can be evicted".to_owned()),
        ),
        Blocker::LocalStorage => describe_local_storage(cluster, pod),
        Blocker::Budget => describe_budget(cluster, pod),
    };

    // The operator recreates such a pod without an annotation that a user added.
    let fix = match pod.eviction.controller {
        Controller::NodeOperator(operator) => Some(operator.profile().fix.to_owned()),
        _ => fix,
    };
    (format!("pod {} {problem}", cluster.pod_name(id)), fix)
}

fn describe_controller_not_found(cluster: &Cluster, pod: &Pod) -> ProblemAndFix {
    let kind = cluster.text(pod.drain.controller_kind);
    let problem = format!(
        "has a custom {kind} as its controller, which Cluster Autoscaler mistakes for a deleted one"
    );
    let fix = flags::advice(
        cluster.autoscaler.host,
        "skip-nodes-with-custom-controller-pods",
        "false",
    );
    (problem, fix)
}

fn describe_not_replicated(cluster: &Cluster, pod: &Pod) -> ProblemAndFix {
    let kind = cluster.text(pod.drain.controller_kind);
    if kind.is_empty() {
        let fix = format!(
            "Run the pod in a Deployment or Job, or set {SAFE_TO_EVICT}: \"true\" if it can be lost"
        );
        return ("has no controller to recreate it".to_owned(), Some(fix));
    }

    let or_flag = if cluster.autoscaler.host == Host::User {
        ", or --skip-nodes-with-custom-controller-pods=false on Cluster Autoscaler"
    } else {
        ""
    };
    let problem = format!("has a controller of the custom kind {kind}");
    let fix = format!("Set {SAFE_TO_EVICT}: \"true\" on the pod through its {kind}{or_flag}");
    (problem, Some(fix))
}

fn describe_system_pod(settings: &Settings) -> ProblemAndFix {
    let age_limit = settings
        .system_pod_timeout
        .map(|timeout| format!(", and blocks until it is {timeout:#} old"))
        .unwrap_or_default();
    let problem = format!("is a kube-system pod without a PodDisruptionBudget{age_limit}");
    let fix = "Add a PodDisruptionBudget with maxUnavailable: 1 for the pod".to_owned();
    (problem, Some(fix))
}

fn describe_local_storage(cluster: &Cluster, pod: &Pod) -> ProblemAndFix {
    let volumes = cluster.text(pod.drain.local_volumes);
    let problem = format!("has local storage (emptyDir or hostPath: {volumes})");
    let fix = format!(
        "If the data can be lost, add {volumes} to the pod's annotation {SAFE_LOCAL_VOLUMES}"
    );
    (problem, Some(fix))
}

fn describe_budget(cluster: &Cluster, pod: &Pod) -> ProblemAndFix {
    let budget = exhausted_budget(cluster, pod);
    let namespace = cluster.text(pod.namespace);
    let name = cluster.text(budget.map_or(Name::NONE, |budget| budget.name));
    let cause = budget.and_then(|budget| budget.cause.as_ref());

    let because = cause
        .map(|cause| format!(": {}", cause.because))
        .unwrap_or_default();
    let problem = format!(
        "is selected by PodDisruptionBudget {namespace}/{name}, which allows no disruption{because}"
    );
    (problem, cause.map(|cause| cause.fix.clone()))
}
