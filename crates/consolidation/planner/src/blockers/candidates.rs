//! Selects the candidates for removal by Karpenter's rules, and explains why other nodes are excluded.
//!
//! `pkg/controllers/disruption/consolidation.go` (`ShouldDisrupt`), `types.go` (`NewCandidate`), and
//! `pkg/controllers/state/statenode.go` (`ValidateNodeDisruptable`, `ValidatePodsDisruptable`).

use std::collections::{BTreeMap, BTreeSet};

use belay_kube_rules::annotations::SAFE_TO_EVICT;
use belay_kube_rules::do_not_disrupt::DO_NOT_DISRUPT;
use belay_kube_rules::labels::{CAPACITY_TYPE, INSTANCE_TYPE, ZONE};
use belay_messages::Reason;
use belay_messages::wording::abbreviated_list;
use belay_objects::Setting;
use belay_plan::PlanOptions;
use belay_scheduler::ids::{NodeId, PodId, PoolId};
use belay_scheduler::model::{Cluster, Node, Policy, Pool, PoolKind};
use belay_scheduler::names::Name;
use belay_scheduler::scheduler::Search;

use super::blocker::{Blocker, BlockingObject};
use super::recreation;
use crate::candidate::{Candidate, has_movable_pod, movable_pods, pool_kind};

/// The nodes that the options select, split into candidates and excluded nodes.
pub(crate) struct Candidates {
    /// In Karpenter's order: highest savings ratio first.
    pub(crate) eligible: Vec<Candidate>,
    /// Sorted by node name.
    pub(crate) excluded: Vec<(NodeId, Blocker)>,
    /// What blocks removal of the nodes that are excluded as empty (Karpenter, `pkg/controllers/disruption/emptiness.go`).
    pub(crate) blocked_empty: BTreeMap<NodeId, Blocker>,
}

/// Splits the nodes that the options select into candidates and excluded nodes. Skips NodeClaims that have no Node.
pub(crate) fn find(cluster: &Cluster, options: &PlanOptions) -> Candidates {
    let find_names = |(namespace, name): &(String, String)| {
        cluster.names.find(namespace).zip(cluster.names.find(name))
    };
    let busy_pods: BTreeSet<(Name, Name)> =
        options.busy_pods.iter().filter_map(find_names).collect();

    let mut eligible = Vec::new();
    let mut excluded = Vec::new();
    let mut blocked_empty = BTreeMap::new();
    for (node_id, node) in cluster.nodes.iter_enumerated() {
        if !node.has_node_object || !is_selected(cluster, options, node) {
            continue;
        }

        let pool = node.pool.map(|pool| &cluster.pools[pool]);
        let candidate = Candidate::new(cluster, node_id);
        let blocker = removal_blocker(cluster, options, node, &busy_pods);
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

/// Returns whether the options include the node in the plan.
fn is_selected(cluster: &Cluster, options: &PlanOptions, node: &Node) -> bool {
    let is_listed = |names: &[String], name: &str| names.iter().any(|listed| listed == name);
    let is_in_selected_pool = options.node_pools.is_empty()
        || node
            .pool
            .is_some_and(|pool| is_listed(&options.node_pools, cluster.pool_name(pool)));

    is_in_selected_pool && !is_listed(&options.except_nodes, cluster.text(node.name))
}

/// Checks the node's annotations, purpose and pods for something that blocks its removal, even if it is empty.
fn removal_blocker(
    cluster: &Cluster,
    options: &PlanOptions,
    node: &Node,
    busy_pods: &BTreeSet<(Name, Name)>,
) -> Option<Blocker> {
    let undisruptable =
        disruption_blocker(cluster, node).or_else(|| busy_pod_exclusion(cluster, node, busy_pods));
    let dedicated = cluster
        .dedicated
        .get(cluster.text(node.name))
        .map(|message| Blocker::new(Reason::Dedicated, message));
    let excluded = excluded_namespace_blockers(cluster, options, node);
    let not_returning = recreation::of_node(cluster, options, node);

    first_reason(
        undisruptable
            .into_iter()
            .chain(dedicated)
            .chain(excluded)
            .chain(not_returning),
    )
}

/// Returns a reason to exclude the node, based on its state, its pool, its labels and whether it is empty.
fn exclusion(
    cluster: &Cluster,
    node: &Node,
    pool: Option<&Pool>,
    disruption: f64,
    search: Search,
) -> Option<Blocker> {
    if let Some(blocker) = state_exclusion(cluster, node) {
        return Some(blocker);
    }

    let Some(pool) = pool else {
        return Some(no_pool_exclusion(cluster, node));
    };
    if let Some(blocker) = pool_exclusion(cluster, node, pool) {
        return Some(blocker);
    }

    let is_karpenter_node = pool.kind == PoolKind::NodePool;
    if is_karpenter_node && let Some(blocker) = label_exclusion(cluster, node, search) {
        return Some(blocker);
    }

    if !has_movable_pod(cluster, node) {
        let message = "the node is empty: it has no pods that would need to move";
        return Some(Blocker::new(Reason::Empty, message));
    }
    if is_karpenter_node && disruption <= 1.0 {
        let message = "Karpenter treats the node as empty because its pods have very low deletion costs or priorities";
        return Some(Blocker::new(Reason::Empty, message));
    }

    if pool.policy() == Policy::WhenEmpty {
        return Some(when_empty_exclusion(cluster, node, pool));
    }
    consolidate_after_exclusion(cluster, node, pool)
}

/// Excludes a node that is being removed, is not running normally, or is nominated for a pending pod.
fn state_exclusion(cluster: &Cluster, node: &Node) -> Option<Blocker> {
    if node.is_consolidating {
        let message = "Belay tainted the node for consolidation; if no consolidation is in progress, run belay cleanup";
        return Some(Blocker::new(Reason::Deleting, message));
    }
    if node.is_deleting || !node.is_initialized || node.health.is_rebooting {
        return Some(lifecycle_exclusion(cluster, node));
    }

    let pod = cluster.text(node.nominated_for?);
    let message = format!("the node is nominated for pending pod {pod}");
    Some(Blocker::new(Reason::Nominated, message))
}

fn no_pool_exclusion(cluster: &Cluster, node: &Node) -> Blocker {
    if let Some(why) = node.ignored_because {
        return Blocker::new(Reason::NoNodePool, why);
    }

    let setting = cluster.options.setting_style.name(Setting::GroupLabel);
    let message = format!("the node has no known NodePool or node group label (see {setting})");
    Blocker::new(Reason::NoNodePool, message)
}

/// Excludes a node whose NodeClaim or NodePool is missing, whose pool cannot shrink, or that is not a worker.
fn pool_exclusion(cluster: &Cluster, node: &Node, pool: &Pool) -> Option<Blocker> {
    let name = cluster.text(pool.name);
    if pool.kind == PoolKind::NodePool {
        if !node.is_managed {
            let message = format!("the node is labeled for NodePool {name} but has no NodeClaim");
            return Some(Blocker::new(Reason::NoNodePool, message));
        }
        if pool.object.is_none() && cluster.read_kinds.contains(&belay_objects::Kind::NodePool) {
            let message = format!("the node's NodePool {name} does not exist");
            return Some(Blocker::new(Reason::NoNodePool, message));
        }
    }

    if pool.is_static() {
        let message = format!("NodePool {name} has a fixed number of nodes (spec.replicas)");
        return Some(Blocker::new(Reason::StaticPool, message));
    }
    node.ignored_because
        .map(|why| Blocker::new(Reason::StaticPool, why))
}

/// Excludes a Karpenter node whose instance type, zone or capacity type is unknown.
fn label_exclusion(cluster: &Cluster, node: &Node, search: Search) -> Option<Blocker> {
    let labels = [
        (node.instance_type, INSTANCE_TYPE),
        (node.zone, ZONE),
        (node.capacity_type, CAPACITY_TYPE),
    ];
    if let Some((_, label)) = labels.iter().find(|(value, _)| value.is_none()) {
        let message = format!("the node has no {label} label");
        return Some(Blocker::new(Reason::UnknownInstanceType, message));
    }

    // Karpenter skips nodes of unknown instance types. The full search does not, because it only needs their pods.
    if search == Search::Prefixes
        && let Some(name) = node.instance_type
        && !cluster.offers.types.iter().any(|known| known.name == name)
    {
        let message = format!(
            "instance type {} is unknown to Karpenter",
            cluster.text(name)
        );
        return Some(Blocker::new(Reason::UnknownInstanceType, message));
    }
    None
}

/// Excludes a node with pods from a NodePool that only removes empty nodes.
fn when_empty_exclusion(cluster: &Cluster, node: &Node, pool: &Pool) -> Blocker {
    let mut pods: Vec<String> = movable_pods(cluster, node)
        .map(|pod| cluster.pod_name(pod))
        .collect();
    pods.sort_unstable();

    let name = cluster.text(pool.name);
    let message = format!(
        "NodePool {name} only removes empty nodes (consolidationPolicy: WhenEmpty), and the node runs {}",
        abbreviated_list(&pods)
    );
    let fix = format!("Set consolidationPolicy: WhenEmptyOrUnderutilized in NodePool {name}");
    Blocker::new(Reason::Policy, message)
        .by(BlockingObject::NodePool(name.to_owned()))
        .fix(fix)
}

/// Excludes a node that is starting, rebooting or being deleted.
fn lifecycle_exclusion(cluster: &Cluster, node: &Node) -> Blocker {
    let reason = if node.is_deleting {
        Reason::Deleting
    } else {
        Reason::Uninitialized
    };
    let state = cluster.abnormal_state(node).unwrap_or_default();
    let exclusion = Blocker::new(reason, format!("the node {state}"));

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
fn consolidate_after_exclusion(cluster: &Cluster, node: &Node, pool: &Pool) -> Option<Blocker> {
    let Some(after) = pool.consolidate_after() else {
        return Some(consolidation_disabled_exclusion(cluster, pool));
    };

    // v1beta1 has this policy, and no `Consolidatable` condition.
    let is_v1beta1 = pool
        .object
        .as_ref()
        .is_some_and(|pool| pool.spec.disruption.consolidation_policy == "WhenUnderutilized");
    if is_v1beta1 || node.is_consolidatable {
        return None;
    }

    let message = if after.is_zero() {
        "the node's NodeClaim does not have the Consolidatable condition".to_owned()
    } else {
        format!(
            "pods were added to or removed from the node in the last {after:#} (consolidateAfter)"
        )
    };
    Some(Blocker::new(Reason::ConsolidateAfter, message))
}

/// Excludes the nodes of a NodePool whose `consolidateAfter` is `Never` or invalid.
fn consolidation_disabled_exclusion(cluster: &Cluster, pool: &Pool) -> Blocker {
    let name = cluster.text(pool.name);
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
    let fix = format!("Set consolidateAfter to a duration, such as 10m, in NodePool {name}");
    Blocker::new(Reason::ConsolidateAfter, message)
        .by(BlockingObject::NodePool(name.to_owned()))
        .fix(fix)
}

/// Excludes the node if a node annotation, a pod annotation or a PodDisruptionBudget blocks its removal.
fn disruption_blocker(cluster: &Cluster, node: &Node) -> Option<Blocker> {
    let is_in_group = pool_kind(cluster, node) == Some(PoolKind::NodeGroup);
    let node_blocker = node_annotation_blocker(cluster, node, is_in_group);

    let annotations = node
        .pods
        .iter()
        .filter_map(|pod| pod_annotation_blocker(cluster, *pod, is_in_group));
    let budgets = node
        .pods
        .iter()
        .filter_map(|pod| pod_budget_blocker(cluster, *pod));
    let mut pod_blockers: Vec<Blocker> = annotations.chain(budgets).collect();
    // Sort, so that the result does not depend on the order of the pods.
    pod_blockers
        .sort_by(|one, other| (one.reason, &one.message).cmp(&(other.reason, &other.message)));

    first_reason(node_blocker.into_iter().chain(pod_blockers))
}

fn node_annotation_blocker(cluster: &Cluster, node: &Node, is_in_group: bool) -> Option<Blocker> {
    let key = node.blocking_annotation?;
    if !is_in_group && !key.starts_with("karpenter.sh/") {
        return None;
    }

    let object = BlockingObject::NodeAnnotation(cluster.text(node.name).to_owned());
    let message = format!("the node has the annotation {key}");
    let fix = format!("Remove {key} from the node");
    Some(
        Blocker::new(Reason::DoNotDisrupt, message)
            .by(object)
            .fix(fix),
    )
}

fn pod_annotation_blocker(cluster: &Cluster, id: PodId, is_in_group: bool) -> Option<Blocker> {
    let pod = &cluster.pods[id];
    let (key, shown_value) = match pod.do_not_disrupt.map(|value| cluster.text(value)) {
        Some("true") => (DO_NOT_DISRUPT, String::new()),
        Some(value) => (DO_NOT_DISRUPT, format!(": {value}")),
        // Cluster Autoscaler, which scales down node groups, reads this annotation.
        None if is_in_group => {
            let hint = pod.not_safe_to_evict?;
            (SAFE_TO_EVICT, format!(": {:?}", hint.as_str()))
        }
        None => return None,
    };

    let object = BlockingObject::Pod(cluster.pod_name(id));
    let message = format!("{object} has the annotation {key}{shown_value}");
    let fix = format!(
        "Remove {key} if the pod can be evicted, or let a Belay busy rule set it only while the pod is busy"
    );
    Some(
        Blocker::new(Reason::DoNotDisrupt, message)
            .by(object)
            .fix(fix),
    )
}

/// Returns a blocker if the pod fails Karpenter's PodDisruptionBudget check, because its budget allows no disruption or
/// because several select it.
fn pod_budget_blocker(cluster: &Cluster, id: PodId) -> Option<Blocker> {
    let pod = &cluster.pods[id];
    let budgets = pod.blocked_by.as_ref()?;
    let pod_name = cluster.pod_name(id);
    let name_of = |name: &Name| format!("{}/{}", cluster.text(pod.namespace), cluster.text(*name));
    let mut selecting = cluster.pod_budgets.selecting(pod.shape);

    if let [budget] = &budgets[..] {
        let name = name_of(budget);
        let cause = selecting.find_map(|budget| budget.cause.as_ref());
        let because = cause.map_or(String::new(), |cause| format!(": {}", cause.because));
        let message =
            format!("PodDisruptionBudget {name} blocks eviction of pod {pod_name}{because}");
        let blocker = Blocker::new(Reason::PodDisruptionBudget, message)
            .by(BlockingObject::PodDisruptionBudget(name))
            .optional_fix(cause.map(|cause| cause.fix.clone()));
        return Some(blocker);
    }

    let names = budgets.iter().map(name_of).collect::<Vec<_>>().join(", ");
    let message = format!(
        "pod {pod_name} is selected by multiple PodDisruptionBudgets ({names}) and cannot be evicted until only one \
         selects it"
    );
    let fix = match selecting.find(|budget| budget.operator.is_some()) {
        Some(managed) => format!(
            "Keep only {}, which an operator manages",
            name_of(&managed.name)
        ),
        None => format!("Keep only one of {names}"),
    };
    Some(Blocker::new(Reason::PodDisruptionBudget, message).fix(fix))
}

/// Excludes the node if it has a busy pod, even if the busy rule sets no annotation that Karpenter reads.
fn busy_pod_exclusion(
    cluster: &Cluster,
    node: &Node,
    busy_pods: &BTreeSet<(Name, Name)>,
) -> Option<Blocker> {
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

    let message = format!("pod {pod} is busy according to a Belay busy rule");
    Some(Blocker::new(Reason::DoNotDisrupt, message))
}

/// Returns a blocker for each pod that `Execute` mode would have to evict in a namespace that the user excluded. The pods
/// of DaemonSets are not evicted, and terminate with their node.
fn excluded_namespace_blockers(
    cluster: &Cluster,
    options: &PlanOptions,
    node: &Node,
) -> Vec<Blocker> {
    let is_executed_pool = |pool: PoolId| {
        let name = cluster.pool_name(pool);
        options
            .execute_node_pools
            .iter()
            .any(|listed| listed == name)
    };
    if !node.pool.is_some_and(is_executed_pool) {
        return Vec::new();
    }

    let mut blockers = Vec::new();
    for id in movable_pods(cluster, node) {
        let namespace = cluster.pods[id].namespace;
        let has_ignore_label = cluster.ignored_namespaces.contains(&namespace);
        let namespace = cluster.text(namespace);
        let Some(exclusion) = options.namespace_exclusions.of(namespace, has_ignore_label) else {
            continue;
        };

        let pod = cluster.pod_name(id);
        let fix = format!(
            "Run the pods of namespace {namespace} in a NodePool that is not in consolidation.executeNodePools, or \
             stop excluding the namespace"
        );
        let blocker = Blocker::new(Reason::ExcludedNamespace, exclusion.explain(&pod));
        blockers.push(blocker.by(BlockingObject::Pod(pod)).fix(fix));
    }

    // Sort, so that the result does not depend on the order of the pods.
    blockers.sort_by(|one, other| one.message.cmp(&other.message));
    blockers
}

/// Returns the first blocker. Clears its `object` if a later blocker has a different one, because changing one object
/// would not be enough.
fn first_reason(mut reasons: impl Iterator<Item = Blocker>) -> Option<Blocker> {
    let mut first = reasons.next()?;
    if reasons.any(|other| other.object != first.object) {
        first.object = None;
    }
    Some(first)
}
