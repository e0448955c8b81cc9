//! Explains why the simulated removal of candidates failed.

use belay_objects::Setting;
use belay_plan_types::{Obstacle, Reason};
use belay_simulate::ids::NodeId;
use belay_simulate::model::PoolKind;
use belay_simulate::new_node::price::NoReplacement;
use belay_simulate::scheduler::{Cause, Failure, Simulator};

use super::blocker::Blocker;
use super::what_if::{Assumption, would_help};
use crate::command::{Command, Refusal};
use crate::context::PlanContext;

/// Returns why the candidate cannot be removed on its own.
pub(super) fn of_candidate(
    context: &PlanContext<'_>,
    simulator: &mut Simulator<'_>,
    candidate: usize,
) -> Option<Blocker> {
    let mut refusal = Command::simulate(context, simulator, &[candidate]).err()?;
    // The largest pod fails first, but more capacity would not help a pinned pod. A NodePool could launch a node for it.
    if let Refusal::Pod(Failure {
        cause: Cause::NoPlace,
        pod,
        ..
    }) = &mut refusal
        && context
            .cluster
            .pools
            .iter()
            .all(|pool| pool.kind == PoolKind::NodeGroup)
    {
        *pod = simulator
            .pinned_pod(context.candidates[candidate].node)
            .unwrap_or(*pod);
    }
    let obstacle = obstacle(context, &[candidate], refusal, simulator);
    let candidate = &context.candidates[candidate];
    let pool = context.cluster.pool_name(candidate.pool);
    let is_auto_mode = context.cluster.pools[candidate.pool]
        .object
        .as_ref()
        .is_some_and(|one| one.is_eks_auto_mode());
    let fix = match (refusal, obstacle.reason) {
        (_, Reason::NotCheaper | Reason::SeveralNewNodes) if simulator.is_kept_by_preferences(candidate.node) => {
            let setting = if is_auto_mode { "" } else { ", or set Karpenter's PREFERENCE_POLICY to Ignore" };
            Some(format!(
                "Remove the pods' preferred affinity, anti-affinity or ScheduleAnyway topologySpreadConstraints{setting}"
            ))
        }
        (Refusal::Price(NoReplacement::SpotToSpot), _) if !is_auto_mode => {
            would_help(simulator, candidate.node, Assumption::SpotToSpotIsEnabled).then(|| {
                let advice = context.cluster.options.setting_style.advice(Setting::SpotToSpot);
                format!("Enable Karpenter's SpotToSpotConsolidation feature gate. If it is enabled, {advice}=true")
            })
        }
        (Refusal::Price(NoReplacement::FewSpotTypes), _) => {
            Some(format!("Allow more instance types in NodePool {pool}"))
        }
        (Refusal::NotWorthDisruption, _) => {
            Some(format!("Set consolidationPolicy: WhenEmptyOrUnderutilized in NodePool {pool}"))
        }
        (Refusal::NoPoolIsReady, _) => Some("Check the conditions of the NodePools and their node classes".to_owned()),
        (_, Reason::VolumeNotFound) if context.cluster.lacks_volume_kinds() => {
            Some("Add the output of kubectl get pvc,pv,storageclass -A -o yaml to the input".to_owned())
        }
        (_, Reason::PoolLimits) => Some("Raise the NodePool's spec.limits".to_owned()),
        (_, Reason::PodAntiAffinity) => Some("Use preferred pod anti-affinity if the pods can share a node".to_owned()),
        (_, Reason::TopologySpread) => Some("Raise maxSkew, or use whenUnsatisfiable: ScheduleAnyway".to_owned()),
        _ => None,
    };
    let message = match obstacle.pod {
        Some(pod) => format!("pod {pod} cannot move: {}", obstacle.message),
        None => obstacle.message,
    };
    Some(Blocker::new(obstacle.reason, message).optional_fix(fix))
}

/// Describes why a set of candidates was refused.
pub(crate) fn obstacle(
    context: &PlanContext<'_>,
    set: &[usize],
    refusal: Refusal,
    simulator: &mut Simulator<'_>,
) -> Obstacle {
    let cluster = context.cluster;
    let nodes: Vec<NodeId> = set
        .iter()
        .map(|candidate| context.candidates[*candidate].node)
        .collect();
    let names = context.names(set).into_iter().map(str::to_owned).collect();
    // If all pods fit with new nodes, explain why the first pod on a new node does not fit on the remaining nodes.
    let mut needs_new_node = |words: &str| match simulator.first_on_new_node(&nodes) {
        Some((pod, why)) => {
            format!(
                "{words}; pod {} needs a new node because {}",
                cluster.pod_name(pod),
                why.message
            )
        }
        None => words.to_owned(),
    };
    let the_nodes = if nodes.len() == 1 {
        "the node"
    } else {
        "the nodes"
    };
    let (pod, reason, message) = match refusal {
        Refusal::Pod(failure) => match failure.cause {
            Cause::NoPlace => {
                let why = simulator.explain(&nodes, failure.pod);
                (Some(failure.pod), why.reason, why.message)
            }
            Cause::NotStarted(node) => {
                let words = format!(
                    "the pod only fits on node {}, which is not initialized",
                    cluster.node_name(node)
                );
                (Some(failure.pod), Reason::Resources, words)
            }
            Cause::SecondNode => (
                None,
                Reason::SeveralNewNodes,
                needs_new_node("more than one replacement node would be needed"),
            ),
        },
        Refusal::Price(NoReplacement::NotCheaper) => {
            let words =
                format!("the replacement would not be cheaper than {the_nodes} being removed");
            (None, Reason::NotCheaper, needs_new_node(&words))
        }
        Refusal::Price(NoReplacement::OwnType) => {
            let words = "the replacement would not be cheaper than a removed node of the same instance type";
            (None, Reason::NotCheaper, needs_new_node(words))
        }
        Refusal::Price(NoReplacement::UnknownPrice) => (
            None,
            Reason::NotCheaper,
            needs_new_node(&format!(
                "the price of the replacement or of {the_nodes} being removed is unknown"
            )),
        ),
        Refusal::Price(NoReplacement::SpotToSpot) => {
            let words = "replacing a spot node with another needs Karpenter's SpotToSpotConsolidation feature gate";
            (None, Reason::NotCheaper, needs_new_node(words))
        }
        Refusal::Price(NoReplacement::FewSpotTypes) => {
            let words = "spot-to-spot consolidation needs at least 15 cheaper instance types, and fewer are suitable";
            (None, Reason::NotCheaper, needs_new_node(words))
        }
        Refusal::Price(NoReplacement::NoSavings) => (
            None,
            Reason::NotCheaper,
            format!("removing {the_nodes} would not lower the cost"),
        ),
        Refusal::NotWorthDisruption => {
            let words = "the savings are too small for the pods that would be disrupted (consolidationPolicy: Balanced)";
            (None, Reason::Policy, words.to_owned())
        }
        Refusal::NoPoolIsReady => {
            let words = "no NodePool is Ready, and Karpenter does not remove nodes while it cannot launch any";
            (None, Reason::NoInstanceType, words.to_owned())
        }
    };
    Obstacle {
        nodes: names,
        pod: pod.map(|pod| cluster.pod_name(pod)),
        reason,
        message,
    }
}
