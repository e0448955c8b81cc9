//! Projects a pod to the facts that the rules of eviction clients read.

use std::collections::BTreeMap;

use belay_holds::removers::{PodBudget, PodFacts};
use belay_holds::view::PodPhase;
use belay_kube_rules::duration::grace_period;
use belay_kube_rules::eviction::{Controller, OwnerRef, PodFields, PodState};
use belay_kube_rules::operators::{BudgetIdentity, OWNED_BY, Operator, PodIdentity};
use belay_kube_rules::pod_disruption_budget::BudgetStatus;
use jiff::Timestamp;
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::core::{Selector, SelectorExt as _};

use super::{condition, controlling_owner};
use crate::subset::PodSubset;

static EMPTY_MAP: BTreeMap<String, String> = BTreeMap::new();

/// Projects a Pod. Assumes that it has no volumes, tolerations or PodDisruptionBudgets, that its controller exists, and
/// that its eviction would be allowed.
pub fn pod(pod: &PodSubset, now: Timestamp) -> PodFacts<'_> {
    let meta = &pod.metadata;
    let grace = grace_period(pod.spec.termination_grace_period_seconds);
    let deleted = meta.deletion_timestamp.as_ref();
    let labels = meta.labels.as_ref().unwrap_or(&EMPTY_MAP);
    let annotations = meta.annotations.as_ref().unwrap_or(&EMPTY_MAP);
    let priority = pod.spec.priority.unwrap_or(0);

    let state = PodState::new(PodFields {
        controller: pod_controller(meta),
        labels,
        annotations,
        phase: PodPhase::parse(pod.status.phase.as_deref()),
        ready: condition(&pod.status.conditions, "Ready").map(|ready| &*ready.status),
        is_terminating: deleted.is_some(),
        tolerates_disruption: false,
        priority,
        started: pod.status.start_time.as_ref().map(|time| time.0),
    });

    PodFacts {
        namespace: meta.namespace.as_deref().unwrap_or_default(),
        labels,
        annotations,
        controller_kind: controlling_owner(meta).map(|owner| owner.kind.as_str()),
        controller_is_missing: false,
        state,
        local_volumes: &[],
        budgets: &[],
        priority,
        created: meta.creation_timestamp.as_ref().map_or(now, |time| time.0),
        overdue_at: deleted.map(|time| time.0.saturating_add(grace).unwrap_or(Timestamp::MAX)),
        held: false,
        is_handed_over: false,
        is_held_only_in_drain: false,
    }
}

/// Returns the kind of controller that creates a pod.
pub fn pod_controller(meta: &ObjectMeta) -> Controller {
    let owners = meta
        .owner_references
        .iter()
        .flatten()
        .map(|owner| OwnerRef {
            api_version: &owner.api_version,
            kind: &owner.kind,
            is_controller: owner.controller == Some(true),
        });
    let pod = PodIdentity {
        namespace: meta.namespace.as_deref().unwrap_or_default(),
        name: meta.name.as_deref().unwrap_or_default(),
        labels: meta.labels.as_ref().unwrap_or(&EMPTY_MAP),
        annotations: meta.annotations.as_ref().unwrap_or(&EMPTY_MAP),
    };
    Controller::new(&pod, owners)
}

/// Projects the PodDisruptionBudgets that select the pod. `budgets` are those of its namespace.
pub fn budgets(pod: &PodSubset, budgets: &[PodDisruptionBudget]) -> Vec<PodBudget> {
    let labels = pod.metadata.labels.as_ref().unwrap_or(&EMPTY_MAP);
    budgets
        .iter()
        .filter(|budget| budget_selector(budget).is_some_and(|selector| selector.matches(labels)))
        .map(|budget| PodBudget {
            name: budget.metadata.name.clone().unwrap_or_default(),
            status: budget_status(budget),
            operator: operator(budget),
        })
        .collect()
}

/// Returns a budget's selector, or `None` if the budget selects no pod.
pub fn budget_selector(budget: &PodDisruptionBudget) -> Option<Selector> {
    let selector = budget.spec.as_ref()?.selector.clone()?;
    Selector::try_from(selector).ok()
}

pub fn budget_status(budget: &PodDisruptionBudget) -> BudgetStatus {
    let policy = budget
        .spec
        .as_ref()
        .and_then(|spec| spec.unhealthy_pod_eviction_policy.as_deref());
    let count = |field: fn(&PodDisruptionBudgetStatus) -> Option<i32>| {
        budget.status.as_ref().and_then(field).unwrap_or(0)
    };

    let allowed = count(|status| status.disruptions_allowed);
    let healthy = count(|status| status.current_healthy);
    let desired = count(|status| status.desired_healthy);
    BudgetStatus::new(allowed, policy.unwrap_or_default())
        .with_health(healthy.into(), desired.into())
}

/// Returns the known operator that manages a budget.
fn operator(budget: &PodDisruptionBudget) -> Option<Operator> {
    let meta = &budget.metadata;
    let annotations = meta.annotations.as_ref();
    let selected = budget
        .spec
        .as_ref()
        .and_then(|spec| spec.selector.as_ref()?.match_labels.as_ref());

    Operator::from_budget(&BudgetIdentity {
        name: meta.name.as_deref().unwrap_or_default(),
        label_keys: meta
            .labels
            .iter()
            .chain(selected)
            .flat_map(BTreeMap::keys)
            .map(String::as_str)
            .collect(),
        owned_by: annotations
            .and_then(|all| all.get(OWNED_BY))
            .map(String::as_str),
        owner_api_versions: meta
            .owner_references
            .iter()
            .flatten()
            .map(|owner| &*owner.api_version)
            .collect(),
    })
}
