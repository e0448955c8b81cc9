//! Requests the facts about a hold that are not part of the cached workload.

use std::collections::BTreeSet;

use super::plan::{Context, OutlookQuery, Plan};
use super::scale;
use super::situation::Workload;
use crate::time::{POLL_INTERVAL, later};
use crate::view::hold::HoldView;
use crate::view::{PodPhase, PodView};

/// Requests [`super::plan::Input::outlook`] for a hold unless it is known or requested, and schedules the next read.
pub(super) fn request(cx: Context<'_>, hold: &HoldView, victim: &PodView, plan: &mut Plan) {
    let workload = cx.workload;
    plan.wake(later(cx.now, POLL_INTERVAL));
    if cx.input.outlook.is_some() || plan.needs_outlook.is_some() {
        return;
    }

    let replacement = workload
        .active_pods()
        .filter(|pod| pod.unschedulable)
        .max_by_key(|pod| (pod.created_at, &pod.name));
    let own_nodes = workload
        .active_pods()
        .chain([victim])
        .filter_map(|pod| pod.node.as_deref());

    plan.needs_outlook = Some(OutlookQuery {
        held_pod: victim.name.to_string(),
        is_ready: victim.ready_since.is_some(),
        node: hold.spec.victim_node.clone(),
        requested_at: hold.spec.requested_at,
        unschedulable: uids_of(workload, |pod| pod.node.is_none() && pod.unschedulable),
        replacement: replacement.map(|pod| pod.name.to_string()),
        needs_node_since: replacement.map_or(hold.spec.requested_at, |pod| {
            pod.created_at.max(hold.spec.requested_at)
        }),
        own_nodes: own_nodes.map(str::to_owned).collect(),
        creating: uids_of(workload, |pod| {
            pod.node.is_some() && pod.phase == PodPhase::Pending
        }),
        surge_replicas: scale::surge_replicas(workload),
    });
}

/// Returns the UIDs of the active pods that match `predicate`.
fn uids_of(workload: &Workload<'_>, predicate: fn(&PodView) -> bool) -> BTreeSet<String> {
    workload
        .active_pods()
        .filter(|pod| predicate(pod))
        .map(|pod| pod.uid.to_string())
        .collect()
}
