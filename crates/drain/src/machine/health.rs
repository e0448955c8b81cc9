//! Checks that the finished nodes can run new pods, so that a bad update reaches no further node.

use std::collections::BTreeSet;
use std::rc::Rc;

use belay_core::wording::list_at_most;
use belay_forecast::WorkloadId;
use belay_inspect::pre_pull_pod::PRE_PULL_LABEL;
use jiff::SignedDuration;

use super::context::Context;
use super::pause::{Flow, Pause};
use super::requests::Freshness;
use super::sandboxes;
use crate::consent;
use crate::node::Node;
use crate::pod::Pod;
use crate::protocol::{Reply, Request, Stop};
use crate::residents::{self, MissingResident, Residents};

/// How often the nodes are listed while one is unhealthy. Only a newer list can show that all are healthy.
const NODES_INTERVAL: SignedDuration = SignedDuration::from_secs(5);

const DAEMON_SET_INTERVAL: SignedDuration = SignedDuration::from_secs(10);

/// Cordons a node that has not become healthy after its maintenance, and records that for the next attempt.
pub(super) fn cordon_as_broken(cx: &mut Context<'_>, node: &str) {
    cx.updates.note_broken(node);
    cx.run.has_written = true;
    cx.marks(node).set_cordon(true);
    cx.renew_record(node);
}

/// Why a node that the run has finished is not healthy.
pub(super) struct NodeDefect {
    pub(super) node: String,
    description: String,
    /// The workload whose acceptance lets the run continue.
    workload: Option<WorkloadId>,
}

/// Waits until all finished nodes are healthy.
pub(super) fn await_healthy(cx: &mut Context<'_>) -> Flow {
    await_none(&defects(cx)?)
}

/// Waits until one maintained node is healthy, according to its latest read.
pub(super) fn await_node(cx: &mut Context<'_>, name: &str) -> Flow {
    let mut defects = known_defects(cx)?;
    defects.retain(|defect| defect.node == name);
    await_none(&defects)
}

fn await_none(defects: &[NodeDefect]) -> Flow {
    if defects.is_empty() {
        return Ok(());
    }
    Err(Pause::waiting(describe(defects)))
}

fn describe(defects: &[NodeDefect]) -> String {
    let descriptions = list_at_most(defects.iter().map(|defect| &defect.description), 10);
    let workloads = defects.iter().filter_map(|defect| defect.workload.as_ref());
    let flags = consent::accept_flags(workloads);
    if flags.is_empty() {
        descriptions
    } else {
        format!("{descriptions}. To accept that, add {flags}")
    }
}

/// Keeps the start of an unhealthy period current while it is set, and keeps the evidence ready for [`stop_for_defects`]. Whoever
/// waits for the nodes reports a failed request.
pub(super) fn follow_defects(cx: &mut Context<'_>) {
    if cx.updates.unhealthy_since().is_some() {
        let _ = defects(cx);
    } else if !cx.run.replacements.unproven.is_empty() {
        let _ = known_defects(cx);
    }
}

/// Returns the stop for a wait that has exceeded `--timeout`, if a finished node is not healthy. That is then the likely
/// cause, so the node is cordoned.
pub(super) fn stop_for_defects(cx: &mut Context<'_>, subject: &str) -> Option<Stop> {
    cx.await_watches().ok()?;
    let defects = known_defects(cx)
        .ok()
        .filter(|defects| !defects.is_empty())?;
    let message = cx.timeout.message(subject, &describe(&defects));

    let mut broken: BTreeSet<String> = defects.into_iter().map(|defect| defect.node).collect();
    // The pods that show a defect can be gone when the summary is read.
    cx.run.summary.unhealthy.extend(broken.clone());

    // Another client's cordon must outlast the next attempt.
    broken.retain(|name| {
        let is_schedulable = cx
            .observed
            .nodes
            .get(name)
            .is_some_and(|node| !node.spec.unschedulable);
        is_schedulable && cx.updates.maintained().contains_key(name)
    });
    if broken.is_empty() {
        return Some(Stop::TimedOut(message));
    }

    for name in &broken {
        cordon_as_broken(cx, name);
    }
    Some(Stop::TimedOut(format!("{message}. {}", advice(&broken))))
}

/// Explains the cordon of nodes that have not become healthy.
pub(super) fn advice(nodes: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    format!(
        "Belay cordoned {}. The next attempt uncordons a node that you have repaired",
        list_at_most(nodes, 10)
    )
}

/// Reads the nodes, and returns the [`known_defects`]. Returns none without `--exec`.
pub(super) fn defects(cx: &mut Context<'_>) -> Flow<Vec<NodeDefect>> {
    if !cx.has_exec() {
        return Ok(Vec::new());
    }
    cx.await_watches()?;
    cx.read(Request::ListNodes, Freshness::Within(NODES_INTERVAL))?;

    let defects = known_defects(cx)?;
    if defects.is_empty() {
        // An older list of nodes can show a defect, but not that all are healthy.
        cx.refresh_nodes()?;
        cx.updates.note_health(true, cx.now);
    } else {
        cx.updates.note_health(false, cx.now);
    }
    Ok(defects)
}

/// Returns the [missing control plane nodes](missing_control_plane), and the maintained nodes that have a bad
/// status, lack an agent without a [`waiver`], or cannot start a pod.
fn known_defects(cx: &mut Context<'_>) -> Flow<Vec<NodeDefect>> {
    let mut defects = missing_control_plane(cx);
    let mut missing_agents = Vec::new();
    for (name, residents) in cx.updates.maintained() {
        // An autoscaler can remove a worker at any time, and the control plane is counted above.
        let Some(node) = cx
            .observed
            .nodes
            .get(name)
            .filter(|node| !node.is_being_removed())
        else {
            continue;
        };
        if let Some(problem) = status_problem(node, residents) {
            defects.push(NodeDefect {
                node: name.clone(),
                description: format!("finished node {name} {problem}"),
                workload: None,
            });
        } else {
            let pods = cx.observed.cache.pods_on(name).map(AsRef::as_ref);
            let missing = residents.missing(pods, |_| true);
            missing_agents.extend(missing.into_iter().map(|agent| (name.clone(), agent)));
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

    for pod in new_pods(cx) {
        defects.extend(start_failure(cx, &pod)?);
    }
    Ok(defects)
}

/// Returns what the Node's own status shows. A cordon, or a taint that another client sets, is no defect.
fn status_problem(node: &Node, residents: &Residents) -> Option<String> {
    if !node.is_ready() {
        return Some("is not Ready".to_owned());
    }
    if let Some(condition) = residents.new_condition(node) {
        return Some(format!("has the new condition {condition}"));
    }
    let taint = node.outdated_taint()?;
    Some(format!("still has the taint {taint}"))
}

/// Returns the pods that any healthy node can start: the run's own, and the replacements of pods that ran well.
fn new_pods(cx: &Context<'_>) -> Vec<Rc<Pod>> {
    let own = cx.observed.cache.pre_pulls.values().filter(|pod| {
        pod.labels
            .get(PRE_PULL_LABEL)
            .is_some_and(|run| run == cx.run_id())
            && pod.view.is_active()
    });
    own.chain(&cx.run.replacements.unproven).cloned().collect()
}

/// Returns a defect if the pod is on a finished node, and cannot start. A pull error is no evidence against a node.
fn start_failure(cx: &mut Context<'_>, pod: &Pod) -> Flow<Option<NodeDefect>> {
    let node = pod.view.node.as_deref().unwrap_or_default();
    let remains = cx
        .observed
        .nodes
        .get(node)
        .is_some_and(|node| !node.is_being_removed());
    if !remains || !cx.updates.maintained().contains_key(node) {
        return Ok(None);
    }

    let defect = |failure: &str, workload: Option<WorkloadId>| NodeDefect {
        node: node.to_owned(),
        description: format!("pod {} {failure} on finished node {node}", pod.name()),
        workload,
    };
    // A crash can also be the workload's own fault, so only that can be accepted.
    if pod.is_crashing(cx.server_time()) && !cx.options.consent.covers(&pod.workload) {
        return Ok(Some(defect("keeps crashing", Some(pod.workload.clone()))));
    }
    Ok(sandboxes::is_missing(cx, pod)?.then(|| defect("gets no sandbox", None)))
}

/// Returns the nodes in `cx.run.series.control_plane` that are deleted or being removed. Returns none if at least as many
/// control plane nodes are Ready as that set has, or if `--accept` specifies etcd.
fn missing_control_plane(cx: &Context<'_>) -> Vec<NodeDefect> {
    let etcd = WorkloadId::cluster_scoped("ControlPlane", "etcd");
    let needed = cx.run.series.control_plane.len();
    let ready = cx
        .observed
        .nodes
        .iter()
        .filter(|node| node.is_ready_control_plane())
        .count();
    if ready >= needed || cx.options.consent.covers(&etcd) {
        return Vec::new();
    }

    cx.run.series
        .control_plane
        .iter()
        .filter(|name| cx.observed.nodes.get(name).is_none_or(Node::is_being_removed))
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
    let freshness = Freshness::Polled(cx.run.started_at, DAEMON_SET_INTERVAL);
    match &*cx.read(request, freshness)? {
        Reply::DaemonSet(None) => Ok(Some("it was deleted")),
        Reply::DaemonSet(Some(set)) => {
            let belongs = cx
                .observed
                .nodes
                .get(node)
                .is_none_or(|node| residents::belongs_on(&set.spec.template.spec, node));
            Ok((!belongs).then_some("it no longer selects the node"))
        }
        _ => Err(Pause::wrong_reply()),
    }
}
