//! Checks that the finished nodes are healthy, so that a bad update reaches no further node.

use belay_core::wording::list_at_most;
use belay_forecast::WorkloadId;
use jiff::SignedDuration;

use super::context::Context;
use super::pause::{Flow, Pause};
use super::requests::Freshness;
use crate::consent;
use crate::node::Node;
use crate::protocol::{Reply, Request};
use crate::residents::{self, MissingResident};

/// How often the nodes are listed while one is unhealthy. Only a newer list can show that all are healthy.
const NODES_INTERVAL: SignedDuration = SignedDuration::from_secs(5);

const DAEMON_SET_INTERVAL: SignedDuration = SignedDuration::from_secs(10);

/// Why a node that the run has finished is not healthy.
pub(super) struct NodeDefect {
    pub(super) node: String,
    description: String,
    /// The workload whose acceptance lets the run continue.
    workload: Option<WorkloadId>,
}

/// Waits until all finished nodes are healthy.
pub(super) fn await_healthy(cx: &mut Context<'_>) -> Flow {
    let defects = defects(cx)?;
    if defects.is_empty() {
        return Ok(());
    }

    let descriptions = list_at_most(defects.iter().map(|defect| &defect.description), 10);
    let workloads = defects.iter().filter_map(|defect| defect.workload.as_ref());
    let flags = consent::accept_flags(workloads);
    let message = if flags.is_empty() {
        descriptions
    } else {
        format!("{descriptions}. To accept that, add {flags}")
    };
    Err(Pause::waiting(message))
}

/// Returns the [missing control plane nodes](missing_control_plane), and the nodes in `cx.maintained` that are not
/// Ready or lack a resident without a [`waiver`]. Returns none without `--exec`.
pub(super) fn defects(cx: &mut Context<'_>) -> Flow<Vec<NodeDefect>> {
    if !cx.has_exec() {
        return Ok(Vec::new());
    }
    cx.await_watches()?;
    cx.read(Request::ListNodes, Freshness::Within(NODES_INTERVAL))?;

    let mut defects = missing_control_plane(cx);
    let mut missing_agents = Vec::new();
    for (name, residents) in &cx.maintained {
        // An autoscaler can remove a worker at any time, and the control plane is counted above.
        let Some(node) = cx.nodes.get(name).filter(|node| !node.is_being_removed()) else {
            continue;
        };
        if node.is_ready() {
            let pods = cx.cache.pods_on(name).map(AsRef::as_ref);
            let missing = residents.missing(pods, |_| true);
            missing_agents.extend(missing.into_iter().map(|agent| (name.clone(), agent)));
        } else {
            defects.push(NodeDefect {
                node: name.clone(),
                description: format!("finished node {name} is not Ready"),
                workload: None,
            });
        }
    }

    for (node, agent) in missing_agents {
        if waiver(cx, &node, &agent)?.is_none() {
            let description = format!("{} is not ready on finished node {node}", agent.workload);
            defects.push(NodeDefect {
                node,
                description,
                workload: Some(agent.workload),
            });
        }
    }

    // An older list of nodes can show a defect, but not that all are healthy.
    if defects.is_empty() {
        cx.refresh_nodes()?;
    }
    Ok(defects)
}

/// Returns the nodes in `cx.series.control_plane` that are deleted or being removed. Returns none if at least as many
/// control plane nodes are Ready as that set has, or if `--accept` specifies etcd.
fn missing_control_plane(cx: &Context<'_>) -> Vec<NodeDefect> {
    let etcd = WorkloadId::cluster_scoped("ControlPlane", "etcd");
    let needed = cx.series.control_plane.len();
    let ready = cx
        .nodes
        .iter()
        .filter(|node| node.is_ready_control_plane())
        .count();
    if ready >= needed || cx.options.consent.covers(&etcd) {
        return Vec::new();
    }

    cx.series
        .control_plane
        .iter()
        .filter(|name| cx.nodes.get(name).is_none_or(Node::is_being_removed))
        .map(|name| NodeDefect {
            node: name.clone(),
            description: format!(
                "node {name} was deleted, and only {ready} of {needed} control plane nodes are Ready"
            ),
            workload: Some(etcd.clone()),
        })
        .collect()
}

/// Returns why a workload need not be ready on the node.
pub(super) fn waiver(
    cx: &mut Context<'_>,
    node: &str,
    missing: &MissingResident,
) -> Flow<Option<&'static str>> {
    if cx.options.consent.covers(&missing.workload) {
        return Ok(Some("--accept specifies it"));
    }
    if missing.pod.is_some() || missing.workload.kind() != "DaemonSet" {
        return Ok(None);
    }

    let request = Request::GetDaemonSet(missing.workload.clone());
    let freshness = Freshness::Polled(cx.started_at, DAEMON_SET_INTERVAL);
    match &*cx.read(request, freshness)? {
        Reply::DaemonSet(None) => Ok(Some("it was deleted")),
        Reply::DaemonSet(Some(set)) => {
            let belongs = cx
                .nodes
                .get(node)
                .is_none_or(|node| residents::belongs_on(&set.spec.template.spec, node));
            Ok((!belongs).then_some("it no longer selects the node"))
        }
        _ => Err(Pause::wrong_reply()),
    }
}
