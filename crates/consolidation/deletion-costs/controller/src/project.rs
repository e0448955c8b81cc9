//! Projects API objects to the inputs of deletion cost decisions.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use belay_busy_rules::Rule;
use belay_cost_ranking::cluster::{Budget, Claim, KnownDeployment, KnownPod, KnownSet};
use belay_cost_ranking::{
    Constraint, KeepReason, NodeFacts, OPT_OUT, SetKind, SetView, SkipReason, opts_out,
};
use belay_holds::handover::live::LivePod;
use belay_holds::hold::Rules;
use belay_holds::ownership::{MANAGED_ANNOTATION, Record};
use belay_holds::removers::must_stay;
use belay_holds::view::PodPhase;
use belay_holds::view::cost::{COST_ANNOTATION, CostOwner, CostPod, Readiness};
use belay_kube_rules::annotations::SCALE_DOWN_DISABLED;
use belay_kube_rules::do_not_disrupt::DO_NOT_DISRUPT;
use belay_kube_rules::labels::CONTROL_PLANE;
use belay_kube_rules::node_pool;
use belay_objects::{SpreadConstraint, WorkloadSpec};
use belay_config::{Consolidation, RuleSelector};
use jiff::Timestamp;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::DynamicObject;
use kube::core::SelectorExt as _;
use serde_json::Value;

use belay_cache::project::{annotation, condition, controller_uid, items, label, node_name, text};
use belay_cache::project;
use belay_cache::subset::{DeploymentSubset, NodeSubset, PodSubset, ReplicaSetSubset, ReplicationControllerSubset, Template, selector};

/// The pods that get no deletion cost from ranking.
#[derive(Clone, Debug, Default)]
pub struct CostExclusions {
    /// The rules that list the excluded namespaces.
    pub rules: Rules,
    /// Each busy rule's selector, and whether that rule writes deletion costs itself, in rule order.
    pub busy: Arc<Vec<(RuleSelector, bool)>>,
}

impl CostExclusions {
    /// Pairs each busy rule's selector with whether the rule writes costs. The first matching rule governs a pod.
    pub fn new(rules: Rules, selectors: &[RuleSelector], busy: &[Rule]) -> Self {
        let writes_cost = busy.iter().map(|rule| rule.spec.hints.deletion_cost);
        Self {
            rules,
            busy: Arc::new(selectors.iter().cloned().zip(writes_cost).collect()),
        }
    }

    /// Returns whether the busy rule that governs a pod writes deletion costs.
    fn writes_cost(&self, namespace: &str, meta: &ObjectMeta) -> bool {
        // No rule governs pods in excluded namespaces, so a rule no longer owns a cost that it wrote there.
        if self.busy.is_empty() || self.rules.excludes(namespace) {
            return false;
        }

        let labels = meta.labels.clone().unwrap_or_default();
        let governing = self
            .busy
            .iter()
            .find(|(selector, _)| selector.matches(namespace, &labels));
        governing.is_some_and(|(_, writes_cost)| *writes_cost)
    }
}

fn created(meta: &ObjectMeta, now: Timestamp) -> Timestamp {
    meta.creation_timestamp.as_ref().map_or(now, |time| time.0)
}

/// Projects a Pod for ranking. A pod in an excluded namespace gets no `set`, as if it had no ReplicaSet.
pub fn pod(pod: &PodSubset, exclusions: &CostExclusions, now: Timestamp) -> KnownPod {
    let meta = &pod.metadata;
    let namespace: Arc<str> = text(meta.namespace.as_ref());
    let present = annotation(meta, COST_ANNOTATION);
    let managed = annotation(meta, MANAGED_ANNOTATION);
    let record = managed
        .map(|record| Record::parse(Some(record)))
        .unwrap_or_default();
    let mut cost_owner = CostOwner::read(present, &record);
    if exclusions.writes_cost(&namespace, meta) {
        cost_owner = left_to_busy_rule(cost_owner);
    }

    let facts = project::removers::pod(pod, now);
    let (hold, hold_until) =
        must_stay(&facts, now).map_or((None, None), |stay| (Some(stay.hold), stay.until));

    let set = if exclusions.rules.excludes(&namespace) {
        None
    } else {
        controller_uid(meta, "ReplicaSet").or_else(|| controller_uid(meta, "ReplicationController"))
    };

    KnownPod {
        pod: CostPod {
            name: text(meta.name.as_ref()),
            uid: text(meta.uid.as_ref()),
            set,
            node: node_name(pod).map(Into::into),
            phase: PodPhase::parse(pod.status.phase.as_deref()),
            terminating: meta.deletion_timestamp.is_some(),
            readiness: readiness(pod),
            restarts: restarts(pod),
            sidecar_restarts: sidecar_restarts(pod),
            created: created(meta, now),
            priority: pod.spec.priority.unwrap_or(0),
            cost_owner,
            movable: !facts.state.controller.belongs_to_node(),
            hold,
            blocked_since: None,
            namespace,
        },
        resource_version: text(meta.resource_version.as_ref()),
        present: present.map(Into::into),
        managed: managed.map(Into::into),
        labels: Arc::new(meta.labels.clone().unwrap_or_default()),
        hold_until,
    }
}

/// Returns the owner of a cost that a busy rule writes. The cost is treated like a user's: ranking does not change it.
fn left_to_busy_rule(owner: CostOwner) -> CostOwner {
    match owner {
        CostOwner::Theirs { value, .. } => CostOwner::Theirs {
            value,
            replaced: false,
        },
        other_owner => CostOwner::Handover(other_owner.effective()),
    }
}

fn readiness(pod: &PodSubset) -> Readiness {
    let ready = condition(&pod.status.conditions, "Ready");
    // Until the kubelet sets the Ready condition, use the time at which the pod was scheduled.
    let scheduled = condition(&pod.status.conditions, "PodScheduled")
        .filter(|scheduled| scheduled.status == "True");
    let since = ready
        .or(scheduled)
        .and_then(|source| source.last_transition_time);

    if ready.is_some_and(|ready| ready.status == "True") {
        Readiness::Ready(since)
    } else {
        Readiness::NotReady(since)
    }
}

/// Projects a Pod from a live read.
pub fn live_pod(pod: &PodSubset, exclusions: &CostExclusions, now: Timestamp) -> LivePod {
    let KnownPod {
        pod,
        resource_version,
        present,
        managed,
        ..
    } = self::pod(pod, exclusions, now);
    LivePod {
        pod,
        value: present,
        record: Record::parse(managed.as_deref()),
        resource_version,
    }
}

/// Returns the highest restart count of a pod's regular containers.
fn restarts(pod: &PodSubset) -> i32 {
    pod.status
        .container_statuses
        .iter()
        .map(|status| status.restart_count)
        .max()
        .unwrap_or(0)
}

/// Returns the highest restart count of a pod's sidecars.
fn sidecar_restarts(pod: &PodSubset) -> i32 {
    let is_sidecar = |name: &str| {
        let mut containers = pod.spec.init_containers.iter();
        let container = containers.find(|container| container.name == name);
        container.is_some_and(|container| container.restart_policy.as_deref() == Some("Always"))
    };

    pod.status
        .init_container_statuses
        .iter()
        .filter(|status| is_sidecar(&status.name))
        .map(|status| status.restart_count)
        .max()
        .unwrap_or(0)
}

/// Projects a Node. The node itself does not show `drifted`, `planned` or `paused`, so they are unset.
pub fn node(node: &NodeSubset, now: Timestamp) -> NodeFacts {
    let meta = &node.metadata;
    let pool = node_pool::from_labels(|key| meta.labels.as_ref()?.get(key).map(String::as_str));
    let topology = meta
        .labels
        .iter()
        .flatten()
        .map(|(key, value)| (key.as_str().into(), value.as_str().into()))
        .collect();

    NodeFacts {
        node: project::node(node),
        created: created(meta, now),
        pool: pool.map(Into::into),
        topology: Arc::new(topology),
        leaving: meta.deletion_timestamp.is_some(),
        drifted: false,
        planned: None,
        keep: keep_reason(meta),
        paused: false,
    }
}

/// Returns why autoscalers do not remove a node.
fn keep_reason(meta: &ObjectMeta) -> Option<KeepReason> {
    if annotation(meta, DO_NOT_DISRUPT) == Some("true") {
        Some(KeepReason::DoNotDisrupt)
    } else if annotation(meta, SCALE_DOWN_DISABLED) == Some("true") {
        Some(KeepReason::ScaleDownDisabled)
    } else if CONTROL_PLANE
        .iter()
        .any(|key| label::<Box<str>>(meta, key).is_some())
    {
        Some(KeepReason::ControlPlane)
    } else {
        None
    }
}

/// Projects a ReplicaSet.
pub fn set(set: &ReplicaSetSubset) -> KnownSet {
    known_set(SetKind::ReplicaSet, &set.metadata, &set.spec)
}

/// A ReplicationController. It has its own type so that a re-list of this kind does not replace the ReplicaSets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationController(pub KnownSet);

/// Projects a ReplicationController.
pub fn replication_controller(set: &ReplicationControllerSubset) -> ReplicationController {
    ReplicationController(known_set(
        SetKind::ReplicationController,
        &set.metadata,
        &set.spec,
    ))
}

/// Projects a Deployment.
pub fn deployment(deployment: &DeploymentSubset) -> KnownDeployment {
    let meta = &deployment.metadata;
    KnownDeployment {
        uid: text(meta.uid.as_ref()),
        opts_out: opts_out(annotation(meta, OPT_OUT)),
    }
}

fn known_set(kind: SetKind, meta: &ObjectMeta, spec: &WorkloadSpec<Template>) -> KnownSet {
    let template = &spec.template;
    let selects_own_pods = |constraint: &&SpreadConstraint| {
        let selector = constraint.label_selector.as_ref().and_then(selector);
        selector.is_some_and(|selector| selector.matches(&template.metadata.labels))
    };
    let constraints = template
        .spec
        .topology_spread_constraints
        .iter()
        .filter(selects_own_pods)
        .map(|constraint| Constraint {
            key: constraint.topology_key.as_str().into(),
            max_skew: constraint.max_skew.max(1),
            hard: constraint.when_unsatisfiable == "DoNotSchedule",
        })
        .collect();

    KnownSet {
        set: SetView {
            kind,
            namespace: text(meta.namespace.as_ref()),
            name: text(meta.name.as_ref()),
            uid: text(meta.uid.as_ref()),
            replicas: project::count(spec.replicas, 1),
            constraints,
            paused: false,
            skip_reason: opts_out(annotation(meta, OPT_OUT)).then_some(SkipReason::OptedOut),
        },
        deployment: project::busy::controller(meta).map(|controller| controller.uid),
    }
}

/// Projects a PodDisruptionBudget. A budget with a missing or invalid selector covers no pods.
pub fn budget(budget: &PodDisruptionBudget, now: Timestamp) -> Budget {
    let meta = &budget.metadata;
    let spec = budget.spec.clone().unwrap_or_default();
    let status = budget.status.clone().unwrap_or_default();
    let selector_json = serde_json::to_string(&spec.selector).unwrap_or_default();
    let selector = project::removers::budget_selector(budget);

    let created = created(meta, now);
    let denied = status
        .conditions
        .iter()
        .flatten()
        .find(|condition| condition.type_ == "DisruptionAllowed" && condition.status != "True");
    let since = denied.map_or(created, |denied| denied.last_transition_time.0);
    let state = project::removers::budget_status(budget);

    Budget {
        namespace: text(meta.namespace.as_ref()),
        name: text(meta.name.as_ref()),
        created,
        selector: selector_json.into(),
        selects: Arc::new(move |labels| {
            selector
                .as_ref()
                .is_some_and(|selector| selector.matches(labels))
        }),
        exhausted_since: state.is_exhausted.then_some(since),
        lets_unready_go: state.always_allows_unready || state.has_desired_healthy,
    }
}

/// Projects a Karpenter NodeClaim.
pub fn claim(claim: &DynamicObject) -> Claim {
    let status = &claim.data["status"];
    let drifted = items(&status["conditions"])
        .any(|condition| condition["type"] == "Drifted" && condition["status"] == "True");

    Claim {
        name: text(claim.metadata.name.as_ref()),
        node: status["nodeName"]
            .as_str()
            .filter(|node| !node.is_empty())
            .map(Into::into),
        leaving: claim.metadata.deletion_timestamp.is_some(),
        drifted,
    }
}

/// The nodes that a ConsolidationPlan removes, in order, each with the number of its command or step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlannedNodes(pub Vec<(Arc<str>, u32)>);

/// The number of the target's first step. It is above that of any command, and does not change with the commands.
const FIRST_TARGET_STEP: u32 = 1 << 16;

/// Projects a ConsolidationPlan. Returns `None` unless it has the name under which Belay publishes its plan.
///
/// Ranks follow the target, whose steps come from the optimizer. If `Execute` mode [runs the plan's
/// commands](Consolidation::executes_commands) instead of the optimizer's steps, their nodes come first. Otherwise the
/// best command is used only if an older version published the plan without a target.
pub fn plan(plan: &DynamicObject, config: &Consolidation) -> Option<PlannedNodes> {
    if plan.metadata.name.as_deref() != Some(belay_plan_controller::resource::NAME) {
        return None;
    }

    let status = &plan.data["status"];
    let executes = config.executes_commands();
    let mut commands = Vec::new();
    if executes || status["target"].is_null() {
        commands.extend(status.get("command"));
    }
    if executes {
        commands.extend(items(&status["further"]));
    }

    let numbered_commands = commands.into_iter().zip(0_u32..);
    let numbered_steps = items(&status["target"]["steps"]).zip(FIRST_TARGET_STEP..);
    let mut nodes = Vec::new();
    for (removal, number) in numbered_commands.chain(numbered_steps) {
        for name in items(&removal["nodes"]).filter_map(Value::as_str) {
            nodes.push((Arc::from(name), number));
        }
    }
    Some(PlannedNodes(nodes))
}

/// A Karpenter NodePool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pool {
    pub name: Box<str>,
    /// Whether the pool is never consolidated: `spec.disruption.consolidateAfter: Never`, or static (`spec.replicas`).
    pub never_consolidates: bool,
}

/// Projects a NodePool.
pub fn pool(pool: &DynamicObject) -> Pool {
    let spec = &pool.data["spec"];
    // Karpenter does not consolidate static pools either (`pkg/controllers/disruption/consolidation.go`).
    let never_consolidates =
        spec["disruption"]["consolidateAfter"] == "Never" || !spec["replicas"].is_null();
    Pool {
        name: text(pool.metadata.name.as_ref()),
        never_consolidates,
    }
}
