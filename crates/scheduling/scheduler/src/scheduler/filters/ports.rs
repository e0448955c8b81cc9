//! Host ports (kube-scheduler's NodePorts plugin).

use super::{Conflict, Cycle, Filter};
use crate::ids::{NodeId, PodId};
use crate::model::shape::{HostPort, Shape};
use crate::new_node::DaemonPod;
use crate::node_set::NodeSet;

#[inline]
pub(super) fn accepts(cycle: &Cycle<'_>, node: NodeId) -> bool {
    cycle.shape.ports.is_empty() || first_user(cycle, node).is_none()
}

pub(super) fn conflict(shape: &Shape, other: &Shape) -> Option<Conflict> {
    shared_port(shape, other).map(|_| Conflict {
        filter: Filter::HostPorts,
        on_new_node: "a DaemonSet or static pod on a new node uses the same host port",
    })
}

pub(super) fn passing(cycle: &Cycle<'_>) -> NodeSet {
    if cycle.shape.ports.is_empty() {
        return cycle.cluster.selection.all();
    }
    NodeSet::from_fn(cycle.cluster.nodes.len(), |node| accepts(cycle, node))
}

/// Returns a message such as `host port 80/TCP is in use by shop/web-1 on n1`.
pub(super) fn explain(cycle: &Cycle<'_>, node: NodeId) -> Option<String> {
    let cluster = cycle.cluster;
    let (user, port) = first_user(cycle, node)?;

    let protocol = cluster.text(port.protocol);
    let user = cluster.real_pod_name(user);
    Some(format!(
        "host port {}/{protocol} is in use by {user} on {}",
        port.port,
        cluster.node_name(node)
    ))
}

pub(super) fn explain_daemon(pod: &DaemonPod<'_>) -> Option<String> {
    let is_used = |port: &&HostPort| pod.earlier.neighbors.iter().any(|other| uses(other, port));
    let port = pod.shape.ports.iter().find(is_used)?;
    Some(format!("host port {} is already in use", port.port))
}

/// Returns the first pod on a node that uses one of the requested ports, and that port.
fn first_user<'a>(cycle: &Cycle<'a>, node: NodeId) -> Option<(PodId, &'a HostPort)> {
    let cluster = cycle.cluster;
    cycle.state.neighbors(node).find_map(|other| {
        let other_shape = cluster.shape(&cluster.pods[other]);
        let port = shared_port(cycle.shape, other_shape)?;
        Some((other, port))
    })
}

/// Returns the first port of `shape` that `other` uses.
fn shared_port<'a>(shape: &'a Shape, other: &Shape) -> Option<&'a HostPort> {
    shape.ports.iter().find(|port| uses(other, port))
}

fn uses(shape: &Shape, port: &HostPort) -> bool {
    shape.ports.iter().any(|used| port.conflicts_with(used))
}
