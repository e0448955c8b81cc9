//! Explains why the simulated removal of candidates failed.

use belay_messages::Reason;
use belay_objects::Setting;
use belay_plan::Obstacle;
use belay_scheduler::ids::NodeId;
use belay_scheduler::model::{Cluster, PoolKind};
use belay_scheduler::new_node::price::NoReplacement;
use belay_scheduler::scheduler::{Cause, Simulator};

use super::blocker::Blocker;
use super::what_if::{Assumption, would_help};
use crate::candidate::Candidate;
use crate::command::{Command, Refusal};
use crate::context::PlanContext;

/// Returns why the simulation refuses to remove the candidate on its own. It does not check the budgets.
pub(super) fn of_candidate(
    context: &PlanContext<'_>,
    simulator: &mut Simulator<'_>,
    candidate: usize,
) -> Option<Blocker> {
    let node = context.candidates[candidate].node;
    let mut refusal = Command::simulate(context, simulator, &[candidate]).err()?;

    // Pods are placed largest first, so another pod can fail before a pinned one. Report the pinned pod, because free
    // capacity on the other nodes would not help it. This is skipped if the cluster has a NodePool, which might launch
    // a node for it.
    if let Refusal::Pod(failure) = &mut refusal
        && failure.cause == Cause::NoPlace
        && context
            .cluster
            .pools
            .iter()
            .all(|pool| pool.kind == PoolKind::NodeGroup)
        && let Some(pinned) = simulator.pinned_pod(node)
    {
        failure.pod = pinned;
    }

    let obstacle = obstacle(context, &[candidate], refusal, simulator);
    let fix = advise(
        simulator,
        &context.candidates[candidate],
        refusal,
        obstacle.reason,
    );
    let message = match obstacle.pod {
        Some(pod) => format!("pod {pod} cannot move: {}", obstacle.message),
        None => obstacle.message,
    };
    Some(Blocker::new(obstacle.reason, message).optional_fix(fix))
}

/// Suggests a fix for an obstacle, if one is known.
fn advise(
    simulator: &mut Simulator<'_>,
    candidate: &Candidate,
    refusal: Refusal,
    reason: Reason,
) -> Option<String> {
    let cluster = simulator.cluster;
    let pool = cluster.pool_name(candidate.pool);
    let is_auto_mode = cluster.pools[candidate.pool]
        .object
        .as_ref()
        .is_some_and(|pool| pool.is_eks_auto_mode());

    let needs_new_node = matches!(reason, Reason::NotCheaper | Reason::SeveralNewNodes);
    if needs_new_node && simulator.is_kept_by_preferences(candidate.node) {
        let setting = if is_auto_mode {
            ""
        } else {
            ", or set Karpenter's PREFERENCE_POLICY to Ignore"
        };
        return Some(format!(
            "Remove the pods' preferred affinity, anti-affinity or ScheduleAnyway topologySpreadConstraints{setting}"
        ));
    }

    match refusal {
        Refusal::Price(NoReplacement::SpotToSpot) if !is_auto_mode => {
            if !would_help(simulator, candidate.node, Assumption::SpotToSpotIsEnabled) {
                return None;
            }
            let advice = cluster.options.setting_style.advice(Setting::SpotToSpot);
            Some(format!(
                "Enable Karpenter's SpotToSpotConsolidation feature gate. If it is enabled, {advice}=true"
            ))
        }
        Refusal::Price(NoReplacement::FewSpotTypes) => {
            Some(format!("Allow more instance types in NodePool {pool}"))
        }
        Refusal::NotWorthDisruption => Some(format!(
            "Set consolidationPolicy: WhenEmptyOrUnderutilized in NodePool {pool}"
        )),
        Refusal::NoPoolIsReady => {
            Some("Check the conditions of the NodePools and their node classes".to_owned())
        }
        Refusal::Pod(_) | Refusal::Price(_) => advise_by_reason(cluster, reason).map(str::to_owned),
    }
}

fn advise_by_reason(cluster: &Cluster, reason: Reason) -> Option<&'static str> {
    match reason {
        Reason::VolumeNotFound if cluster.lacks_volume_kinds() => {
            Some("Add the output of kubectl get pvc,pv,storageclass -A -o yaml to the input")
        }
        Reason::PoolLimits => Some("Raise the NodePool's spec.limits"),
        Reason::PodAntiAffinity => {
            Some("Use preferred pod anti-affinity if the pods can share a node")
        }
        Reason::TopologySpread => Some("Raise maxSkew, or use whenUnsatisfiable: ScheduleAnyway"),
        _ => None,
    }
}

/// Describes why a set of candidates was refused.
pub(crate) fn obstacle(
    context: &PlanContext<'_>,
    set: &[usize],
    refusal: Refusal,
    simulator: &mut Simulator<'_>,
) -> Obstacle {
    let cluster = context.cluster;
    let nodes = context.nodes(set);

    let (pod, reason, message) = match refusal {
        Refusal::Pod(failure) => match failure.cause {
            Cause::NoPlace => {
                let why = simulator.explain(&nodes, failure.pod);
                (Some(failure.pod), why.reason, why.message)
            }
            Cause::NotStarted(node) => {
                let message = format!(
                    "the pod only fits on node {}, which is not initialized",
                    cluster.node_name(node)
                );
                (Some(failure.pod), Reason::Resources, message)
            }
            Cause::SecondNode => {
                let problem = "more than one replacement node would be needed";
                let message = explain_new_node(simulator, &nodes, problem);
                (None, Reason::SeveralNewNodes, message)
            }
        },
        Refusal::Price(cause) => {
            let message = describe_price_refusal(simulator, &nodes, cause);
            (None, Reason::NotCheaper, message)
        }
        Refusal::NotWorthDisruption => {
            let message = "the savings are too small for the pods that would be disrupted (consolidationPolicy: Balanced)";
            (None, Reason::Policy, message.to_owned())
        }
        Refusal::NoPoolIsReady => {
            let message = "no NodePool is Ready, and Karpenter does not remove nodes while it cannot launch any";
            (None, Reason::NoInstanceType, message.to_owned())
        }
    };

    Obstacle {
        nodes: context.names(set).into_iter().map(str::to_owned).collect(),
        pod: pod.map(|pod| cluster.pod_name(pod)),
        reason,
        message,
    }
}

fn describe_price_refusal(
    simulator: &mut Simulator<'_>,
    nodes: &[NodeId],
    cause: NoReplacement,
) -> String {
    let the_nodes = if nodes.len() == 1 {
        "the node"
    } else {
        "the nodes"
    };

    let problem = match cause {
        NoReplacement::NoSavings => {
            return format!("removing {the_nodes} would not lower the cost");
        }
        NoReplacement::NotCheaper => {
            &format!("the replacement would not be cheaper than {the_nodes} being removed")
        }
        NoReplacement::OwnType => {
            "the replacement would not be cheaper than a removed node of the same instance type"
        }
        NoReplacement::UnknownPrice => {
            &format!("the price of the replacement or of {the_nodes} being removed is unknown")
        }
        NoReplacement::SpotToSpot => {
            "replacing a spot node with another needs Karpenter's SpotToSpotConsolidation feature gate"
        }
        NoReplacement::FewSpotTypes => {
            "spot-to-spot consolidation needs at least 15 cheaper instance types, and fewer are suitable"
        }
    };
    explain_new_node(simulator, nodes, problem)
}

/// Returns `problem`. If a pod needs a new node, appends why the first such pod does not fit on the remaining nodes.
fn explain_new_node(simulator: &mut Simulator<'_>, nodes: &[NodeId], problem: &str) -> String {
    let Some((pod, why)) = simulator.first_on_new_node(nodes) else {
        return problem.to_owned();
    };

    let pod = simulator.cluster.pod_name(pod);
    format!(
        "{problem}; pod {pod} needs a new node because {}",
        why.message
    )
}
