//! Keeps a node whose pods may not return. Neither Karpenter nor Cluster Autoscaler checks admission.

use belay_kube_rules::annotations::{SAFE_TO_EVICT, SafeToEvict};
use belay_messages::Reason;
use belay_plan::PlanOptions;
use belay_scheduler::ids::PodId;
use belay_scheduler::model::{Cluster, Node};
use belay_scheduler::scheduler::Search;
use belay_scheduler::{NotRecreated, Recreation};

use super::blocker::{Blocker, BlockingObject};
use crate::candidate::movable_pods;

/// Returns the blockers of the node's pods that may not return. The model of Karpenter's own search has none.
pub(super) fn of_node(cluster: &Cluster, options: &PlanOptions, node: &Node) -> Vec<Blocker> {
    let is_model_of_karpenter = options.search == Search::Prefixes
        && !options.is_executed
        && !options.is_part_of_full_search;
    if is_model_of_karpenter {
        return Vec::new();
    }

    let mut blockers: Vec<Blocker> = movable_pods(cluster, node)
        .filter_map(|pod| of_pod(cluster, pod, options.is_executed))
        .collect();
    blockers.sort_by(|one, other| (one.reason, &one.message).cmp(&(other.reason, &other.message)));
    blockers
}

/// Returns a blocker if the pod may not return after its eviction. An unmanaged pod or a task is exempt if it is
/// marked as safe to evict. Unknown admission only blocks a result that Belay executes.
fn of_pod(cluster: &Cluster, id: PodId, is_executed: bool) -> Option<Blocker> {
    let pod = &cluster.pods[id];
    let blocker = |reason, problem: &str| {
        let pod = BlockingObject::Pod(cluster.pod_name(id));
        Blocker::new(reason, format!("{pod} {problem}")).by(pod)
    };
    let may_be_lost = pod.eviction.safe_to_evict == Some(SafeToEvict::True);
    let allow = || format!("set {SAFE_TO_EVICT}: \"true\" if the pod can be lost");

    let found = match cluster.recreation(pod) {
        Recreation::Recreated
        | Recreation::Updated {
            needs_more: false,
            has_failed: false,
        }
        | Recreation::NotRecreated(NotRecreated::Ended) => return None,
        // With `safe-to-evict: "true"`, the user accepts that the pod is lost.
        Recreation::NotRecreated(NotRecreated::Unmanaged | NotRecreated::Task) if may_be_lost => {
            return None;
        }
        Recreation::Unknown if !is_executed => return None,

        Recreation::Unknown => {
            let problem = "may not be admitted again, because Belay cannot read an object that admission checks";
            blocker(Reason::ReplacementRejected, problem)
        }
        Recreation::Rejected(rejection) => {
            let verb = if rejection.is_certain { "would" } else { "may" };
            let problem = format!(
                "{verb} not return, because its replacement {verb} be rejected: {}",
                rejection.message
            );
            blocker(Reason::ReplacementRejected, &problem)
        }
        Recreation::Updated {
            has_failed: true, ..
        } => {
            let problem = "would be recreated from a newer template, of which no pod is ready";
            let fix = "Finish or undo the update of the pod's StatefulSet";
            blocker(Reason::TemplateChanged, problem).fix(fix)
        }
        Recreation::Updated {
            needs_more: true, ..
        } => {
            let problem = "would be recreated from a newer template, which requests more or has other constraints";
            let fix = "Finish the update of the pod's StatefulSet";
            blocker(Reason::TemplateChanged, problem).fix(fix)
        }
        Recreation::AlreadyReplaced => {
            let problem = "is detached, and remains until its handover has ended";
            blocker(Reason::NotRecreated, problem)
        }
        Recreation::NotRecreated(NotRecreated::Unmanaged) => {
            let problem = "has no controller, so nothing would recreate it";
            let fix = format!("Run the pod in a Deployment or Job, or {}", allow());
            blocker(Reason::NotRecreated, problem).fix(fix)
        }
        Recreation::NotRecreated(NotRecreated::Task) => {
            let problem = "runs a task that its controller may not start again";
            let fix = format!("Wait until the task has ended, or {}", allow());
            blocker(Reason::NotRecreated, problem).fix(fix)
        }
        Recreation::NotRecreated(NotRecreated::BelongsToNode) => {
            let problem = "belongs to a custom DaemonSet, whose pods an autoscaler does not treat as node agents";
            blocker(Reason::NotRecreated, problem)
        }
    };
    Some(found)
}
