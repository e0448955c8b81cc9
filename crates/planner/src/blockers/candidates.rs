//! Selects the candidates for removal by Karpenter's rules, and explains why other nodes are excluded.
//!
//! `pkg/controllers/disruption/consolidation.go` (`ShouldDisrupt`), `types.go` (`NewCandidate`), and
//! `pkg/controllers/state/statenode.go` (`ValidateNodeDisruptable`, `ValidatePodsDisruptable`).

use std::collections::{BTreeMap, BTreeSet};

use belay_core::annotations::SAFE_TO_EVICT;
use belay_core::do_not_disrupt::DO_NOT_DISRUPT;
use belay_core::labels::{CAPACITY_TYPE, INSTANCE_TYPE, ZONE};
use belay_core::wording::abbreviated_list;
use belay_objects::Setting;
use belay_plan_types::{PlanOptions, Reason, Search};
use belay_simulate::ids::{NodeId, PodId};
use belay_simulate::model::{Cluster, Node, Pod, Policy, Pool, PoolKind};
use belay_simulate::names::Name;

use super::blocker::{Blocker, BlockingObject};
use super::recreation;
use crate::candidate::Candidate;

/// All nodes, split into candidates and excluded nodes.
pub(crate) struct Candidates {
    /// In Karpenter's order: highest savings ratio first.
    pub(crate) eligible: Vec<Candidate>,
    /// Sorted by node name.
    pub(crate) excluded: Vec<(NodeId, Blocker)>,
    /// What blocks removal of the nodes that are excluded as empty (Karpenter, `pkg/controllers/disruption/emptiness.go`).
    pub(crate) blocked_empty: BTreeMap<NodeId, Blocker>,
}

pub(crate) fn find(cluster: &Cluster, options: &PlanOptions) -> Candidates {
    let mut eligible = Vec::new();
    let mut excluded = Vec::new();
    let mut blocked_empty = BTreeMap::new();
    let find_names = |(namespace, name): &(String, String)| {
        cluster.names.find(namespace).zip(cluster.names.find(name))
    };
    let busy_pods: BTreeSet<(Name, Name)> =
        options.busy_pods.iter().filter_map(find_names).collect();
    for (node_id, node) in cluster
        .nodes
        .iter_enumerated()
        .filter(|(_, node)| node.has_node_object)
    {
        let pool = node.pool.map(|pool| &cluster.pools[pool]);
        let name = pool.map(|pool| cluster.text(pool.name).to_owned());
        if !options.node_pools.is_empty()
            && name
                .as_ref()
                .is_none_or(|name| !options.node_pools.contains(name))
        {
            continue;
        }
        if options
            .except_nodes
            .iter()
            .any(|name| name == cluster.text(node.name))
        {
            continue;
        }
        let candidate = Candidate::new(cluster, node_id);
        let blocker = disruption_blocker(cluster, node)
            .or_else(|| busy_pod_exclusion(cluster, node, &busy_pods));
        let dedicated = cluster
            .dedicated
            .get(cluster.text(node.name))
            .map(|message| Blocker::new(Reason::Dedicated, message));
        let not_returning = recreation::of_node(cluster, options, node);
        let blocker = first_reason(blocker.into_iter().chain(dedicated).chain(not_returning));
        match exclusion(cluster, node, pool, candidate.disruption, options.search) {
            Some(empty) if empty.reason == Reason::Empty => {
                let blocker = blocker.or_else(|| consolidate_after_exclusion(cluster, node, pool?));
                blocked_empty.extend(blocker.map(|blocker| (node_id, blocker)));
                excluded.push((node_id, empty));
            }
            exclusion => match first_reason(exclusion.into_iter().chain(blocker)) {
                None => eligible.push(candidate),
                Some(reason) => excluded.push((node_id, reason)),
            },
        }
    }
    eligible.sort_by(|one, other| {
        (other.savings_ratio().total_cmp(&one.savings_ratio()))
            .then_with(|| one.disruption.total_cmp(&other.disruption))
            .then_with(|| {
                cluster
                    .node_name(one.node)
                    .cmp(cluster.node_name(other.node))
            })
    });
    excluded.sort_by_key(|(node, _)| cluster.node_name(*node));
    Candidates {
        eligible,
        excluded,
        blocked_empty,
    }
}

type Exclusion = Option<Blocker>;

/// Checks the node's state, labels and pool for a reason to exclude it.
fn exclusion(
    cluster: &Cluster,
    node: &Node,
    pool: Option<&Pool>,
    disruption: f64,
    search: Search,
) -> Exclusion {
    let exclude = |reason: Reason, message: &str| Some(Blocker::new(reason, message));
    let group = pool.filter(|pool| pool.kind == PoolKind::NodeGroup);
    if node.is_consolidating {
        let message = "Belay tainted the node for consolidation; if no consolidation is in progress, run belay cleanup";
        return exclude(Reason::Deleting, message);
    }
    if node.is_deleting || !node.is_initialized || node.health.is_rebooting {
        return Some(lifecycle_exclusion(cluster, node));
    }
    if let Some(pod) = node.nominated_for {
        return exclude(
            Reason::Nominated,
            &format!(
                "the node is nominated for pending pod {}",
                cluster.text(pod)
            ),
        );
    }
    let Some(pool) = pool else {
        let setting = cluster.options.setting_style.name(Setting::GroupLabel);
        let unlabelled =
            || format!("the node has no known NodePool or node group label (see {setting})");
        return Some(Blocker::new(
            Reason::NoNodePool,
            node.ignored_because.map_or_else(unlabelled, str::to_owned),
        ));
    };
    let name = cluster.text(pool.name);
    if group.is_none() {
        if !node.is_managed {
            return exclude(
                Reason::NoNodePool,
                &format!("the node is labeled for NodePool {name} but has no NodeClaim"),
            );
        }
        if pool.object.is_none() && cluster.read_kinds.contains(&belay_objects::Kind::NodePool) {
            return exclude(
                Reason::NoNodePool,
                &format!("the node's NodePool {name} does not exist"),
            );
        }
    }
    if pool.is_static() {
        return exclude(
            Reason::StaticPool,
            &format!("NodePool {name} has a fixed number of nodes (spec.replicas)"),
        );
    }
    if let Some(why) = node.ignored_because {
        return exclude(Reason::StaticPool, why);
    }
    if group.is_none() {
        let labels = [
            (node.instance_type, INSTANCE_TYPE),
            (node.zone, ZONE),
            (node.capacity_type, CAPACITY_TYPE),
        ];
        if let Some((_, label)) = labels.iter().find(|(value, _)| value.is_none()) {
            return exclude(
                Reason::UnknownInstanceType,
                &format!("the node has no {label} label"),
            );
        }
        // Karpenter skips nodes of unknown instance types. The full search does not, because it only needs their pods.
        let is_known_type = |name| cluster.offers.types.iter().any(|known| known.name == name);
        if let Some(name) = node
            .instance_type
            .filter(|name| search == Search::Prefixes && !is_known_type(*name))
        {
            let message = format!(
                "instance type {} is unknown to Karpenter",
                cluster.text(name)
            );
            return exclude(Reason::UnknownInstanceType, &message);
        }
    }
    if !node.pods.iter().any(|pod| cluster.pods[*pod].is_movable) {
        return exclude(
            Reason::Empty,
            "the node is empty: it has no pods that would need to move",
        );
    }
    if group.is_none() && disruption <= 1.0 {
        let message = "Karpenter treats the node as empty because its pods have very low deletion costs or priorities";
        return exclude(Reason::Empty, message);
    }
    if pool.policy() == Policy::WhenEmpty {
        let movable = node
            .pods
            .iter()
            .filter(|pod| cluster.pods[**pod].is_movable);
        let mut pods: Vec<String> = movable.map(|pod| cluster.pod_name(*pod)).collect();
        pods.sort_unstable();
        let message = format!(
            "NodePool {name} only removes empty nodes (consolidationPolicy: WhenEmpty), and the node runs {}",
            abbreviated_list(&pods)
        );
        let fix = format!("Set consolidationPolicy: WhenEmptyOrUnderutilized in NodePool {name}");
        return Some(
            Blocker::new(Reason::Policy, message)
                .by(BlockingObject::NodePool(name.to_owned()))
                .fix(fix),
        );
    }
    consolidate_after_exclusion(cluster, node, pool)
}

/// Excludes a node that is starting, rebooting or being deleted.
fn lifecycle_exclusion(cluster: &Cluster, node: &Node) -> Blocker {
    let reason = if node.is_deleting {
        Reason::Deleting
    } else {
        Reason::Uninitialized
    };
    let exclusion = Blocker::new(
        reason,
        format!(
            "the node {}",
            cluster.abnormal_state(node).unwrap_or_default()
        ),
    );
    if node.is_stuck_deleting(cluster.now) {
        exclusion.repair("Find the pod or finalizer that blocks the deletion")
    } else if node.is_deleting || !node.is_stuck_starting(cluster.now) {
        exclusion
    } else if let Some(taint) = node.health.startup_taint {
        exclusion.repair(format!(
            "Check the component that should remove the taint {}, or delete the node",
            cluster.text(taint)
        ))
    } else {
        exclusion.repair("Check the conditions of the node's NodeClaim, or delete the node")
    }
}

/// Excludes the node if `consolidateAfter` blocks it, temporarily or permanently.
fn consolidate_after_exclusion(cluster: &Cluster, node: &Node, pool: &Pool) -> Exclusion {
    let name = cluster.text(pool.name);
    match pool.consolidate_after() {
        None => {
            let after = pool
                .object
                .as_ref()
                .map_or("Never", |pool| &*pool.spec.disruption.consolidate_after);
            let message = match after {
                "Never" => {
                    format!("NodePool {name} has consolidation disabled (consolidateAfter: Never)")
                }
                _ => format!("NodePool {name} has an invalid consolidateAfter duration {after:?}"),
            };
            let fix =
                format!("Set consolidateAfter to a duration, such as 10m, in NodePool {name}");
            Some(
                Blocker::new(Reason::ConsolidateAfter, message)
                    .by(BlockingObject::NodePool(name.to_owned()))
                    .fix(fix),
            )
        }
        // v1beta1 has this policy, and no `Consolidatable` condition.
        Some(_)
            if pool.object.as_ref().is_some_and(|pool| {
                pool.spec.disruption.consolidation_policy == "WhenUnderutilized"
            }) =>
        {
            None
        }
        Some(_) if node.is_consolidatable => None,
        Some(after) if after.is_zero() => Some(Blocker::new(
            Reason::ConsolidateAfter,
            "the node's NodeClaim does not have the Consolidatable condition",
        )),
        Some(after) => {
            let message = format!(
                "pods were added to or removed from the node in the last {after:#} (consolidateAfter)"
            );
            Some(Blocker::new(Reason::ConsolidateAfter, message))
        }
    }
}

/// Excludes the node if a node annotation, a pod annotation or a PodDisruptionBudget blocks its removal.
fn disruption_blocker(cluster: &Cluster, node: &Node) -> Exclusion {
    let is_group = node
        .pool
        .is_some_and(|pool| cluster.pools[pool].kind == PoolKind::NodeGroup);
    let node_blocker = node
        .blocking_annotation
        .filter(|key| is_group || key.starts_with("karpenter.sh/"))
        .map(|key| {
            let by = BlockingObject::NodeAnnotation(cluster.text(node.name).to_owned());
            Blocker::new(
                Reason::DoNotDisrupt,
                format!("the node has the annotation {key}"),
            )
            .by(by)
            .fix(format!("Remove {key} from the node"))
        });
    let annotated = |pod: PodId, key: &str, value: &str| {
        let pod = BlockingObject::Pod(cluster.pod_name(pod));
        Blocker::new(Reason::DoNotDisrupt, format!("{pod} has the annotation {key}{value}")).by(pod).fix(format!(
            "Remove {key} if the pod can be evicted, or let a Belay busy rule set it only while the pod is busy"
        ))
    };
    let pods = || node.pods.iter().copied().map(|id| (id, &cluster.pods[id]));
    let annotation =
        |(pod_id, pod): (PodId, &Pod)| match pod.do_not_disrupt.map(|value| cluster.text(value)) {
            Some("true") => Some(annotated(pod_id, DO_NOT_DISRUPT, "")),
            Some(value) => Some(annotated(pod_id, DO_NOT_DISRUPT, &format!(": {value}"))),
            // Cluster Autoscaler, which scales down node groups, reads this annotation.
            None => pod
                .not_safe_to_evict
                .filter(|_| is_group)
                .map(|hint| annotated(pod_id, SAFE_TO_EVICT, &format!(": {:?}", hint.as_str()))),
        };
    let budget = |(blocked_id, pod): (PodId, &Pod)| {
        let budgets = pod.blocked_by.as_ref()?;
        let name_of =
            |name: &Name| format!("{}/{}", cluster.text(pod.namespace), cluster.text(*name));
        let blocked = cluster.pod_name(blocked_id);
        Some(if let [budget] = &budgets[..] {
            let name = name_of(budget);
            let cause = cluster
                .pod_budgets
                .selecting(pod.shape)
                .find_map(|budget| budget.cause.as_ref());
            let because = cause.map_or(String::new(), |cause| format!(": {}", cause.because));
            let message =
                format!("PodDisruptionBudget {name} blocks eviction of pod {blocked}{because}");
            let exclusion = Blocker::new(Reason::PodDisruptionBudget, message)
                .by(BlockingObject::PodDisruptionBudget(name));
            exclusion.optional_fix(cause.map(|cause| cause.fix.clone()))
        } else {
            let names = budgets.iter().map(name_of).collect::<Vec<_>>().join(", ");
            let budgets = format!("multiple PodDisruptionBudgets ({names})");
            let message = format!(
                "pod {blocked} is selected by {budgets} and cannot be evicted until only one selects it"
            );
            let fix = match cluster
                .pod_budgets
                .selecting(pod.shape)
                .find(|budget| budget.operator.is_some())
            {
                Some(managed) => format!(
                    "Keep only {}, which an operator manages",
                    name_of(&managed.name)
                ),
                None => format!("Keep only one of {names}"),
            };
            Blocker::new(Reason::PodDisruptionBudget, message).fix(fix)
        })
    };
    let mut pod_blockers: Vec<Blocker> = pods()
        .filter_map(annotation)
        .chain(pods().filter_map(budget))
        .collect();
    // Sort, so that the result does not depend on the order of the pods.
    pod_blockers
        .sort_by(|one, other| (one.reason, &one.message).cmp(&(other.reason, &other.message)));
    first_reason(node_blocker.into_iter().chain(pod_blockers))
}

/// Excludes the node if it has a busy pod, even if the busy rule sets no annotation that Karpenter reads.
fn busy_pod_exclusion(
    cluster: &Cluster,
    node: &Node,
    busy_pods: &BTreeSet<(Name, Name)>,
) -> Exclusion {
    let is_busy = |pod: &&PodId| {
        let pod = &cluster.pods[**pod];
        !pod.is_terminating && busy_pods.contains(&(pod.namespace, pod.name))
    };
    let pod = node
        .pods
        .iter()
        .filter(is_busy)
        .map(|pod| cluster.pod_name(*pod))
        .min()?;
    Some(Blocker::new(
        Reason::DoNotDisrupt,
        format!("pod {pod} is busy according to a Belay busy rule"),
    ))
}

/// Returns the first reason. Clears `object` if there are other blockers, because one change would not be enough.
fn first_reason(mut reasons: impl Iterator<Item = Blocker>) -> Exclusion {
    let first = reasons.next()?;
    let is_sole_blocker = reasons.all(|other| other.object == first.object);
    Some(Blocker {
        object: first.object.filter(|_| is_sole_blocker),
        ..first
    })
}
