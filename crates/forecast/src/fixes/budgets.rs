//! The fixes for PodDisruptionBudgets that block a drain.

use std::collections::BTreeMap;

use belay_core::operators::Operator;
use belay_simulate::drain::{BudgetIndex, PodIndex};

use super::replicas::{has_volumes, opt_in, second_replica};
use super::{comment, safe};
use crate::facts::WorkloadKind;
use crate::inventory::Inventory;

pub(crate) const USED_BY_PENDING: &str = "# Add a node for the Pending pod, or lower the requests. --surge 1 simulates a new node.\n\
                                          # Relaxing the budget instead lets the drain stop the remaining pods.";

const ALWAYS_ALLOW: Field = ("unhealthyPodEvictionPolicy", Setting::Text("AlwaysAllow"));

/// A field of a budget's `spec`.
pub(super) type Field = (&'static str, Setting);

#[derive(Clone, Copy)]
pub(super) enum Setting {
    Count(u32),
    Text(&'static str),
}

/// Returns the field that lets a budget of `pods` allow exactly one eviction. It is the field that the budget already
/// has, because applying the budget's manifest again fails if both are set.
pub(super) fn one_unavailable(inventory: &Inventory<'_>, budget: BudgetIndex, pods: u32) -> Field {
    match inventory.budget(budget).object.spec.max_unavailable {
        Some(_) => ("maxUnavailable", Setting::Count(1)),
        None => ("minAvailable", Setting::Count(pods.saturating_sub(1))),
    }
}

fn is_managed(inventory: &Inventory<'_>, budget: BudgetIndex) -> bool {
    inventory.has_manifests() || inventory.budget(budget).object.metadata.manager().is_some()
}

/// Returns a clause such as `set minAvailable: 1 in PodDisruptionBudget db`.
fn describe(inventory: &Inventory<'_>, budget: BudgetIndex, fields: &[Field]) -> String {
    let shown = fields.iter().map(|(key, setting)| match setting {
        Setting::Count(count) => format!("{key}: {count}"),
        Setting::Text(text) => format!("{key}: {text}"),
    });
    let name = safe(&inventory.budget(budget).object.metadata.name);
    format!("set {} in PodDisruptionBudget {name}", shown.collect::<Vec<_>>().join(" and "))
}

/// Changes a budget with a command, or describes the change if the budget has a manager.
pub(super) fn patch(inventory: &Inventory<'_>, budget: BudgetIndex, fields: &[Field]) -> String {
    if is_managed(inventory, budget) {
        return comment(&format!("In its source, {}.", describe(inventory, budget, fields)));
    }
    let members = fields.iter().map(|(key, setting)| match setting {
        Setting::Count(count) => format!(r#""{key}":{count}"#),
        Setting::Text(text) => format!(r#""{key}":"{text}""#),
    });
    let members = members.collect::<Vec<_>>().join(",");
    let metadata = &inventory.budget(budget).object.metadata;
    let (kubectl, namespace, name) = (&inventory.kubectl, safe(&metadata.namespace), safe(&metadata.name));
    format!(r#"{kubectl} -n {namespace} patch pdb {name} --type=merge -p '{{"spec":{{{members}}}}}'"#)
}

/// Returns whether the pod's workload keeps working with this many ready pods, whatever the application is.
fn is_enough(inventory: &Inventory<'_>, pod: PodIndex, ready: u32) -> bool {
    let index = inventory.pod(pod).workload;
    let may_need_quorum = inventory.majority(index).is_some()
        || matches!(inventory.workloads[index].kind, WorkloadKind::Other { .. })
        || (inventory.workloads[index].is_stateful_set() && has_volumes(inventory, index));
    ready > if may_need_quorum { inventory.desired_pods(index) / 2 } else { 0 }
}

/// Deletes all budgets except `kept`, if no pod loses its protection.
pub(crate) fn multiple_budgets(inventory: &Inventory<'_>, pod: PodIndex, kept: BudgetIndex) -> String {
    let others: Vec<BudgetIndex> =
        inventory.model.budgets_of(pod).iter().copied().filter(|budget| *budget != kept).collect();
    let kept_pods = &inventory.budget(kept).pods;
    let is_redundant = |budget: &BudgetIndex| {
        !is_managed(inventory, *budget)
            && inventory.budget(*budget).pods.iter().all(|pod| kept_pods.binary_search(pod).is_ok())
    };
    let required = |budget: BudgetIndex| inventory.counts(budget).map_or(u32::MAX, |counts| counts.desired_healthy);
    let protects =
        is_enough(inventory, pod, required(kept)) || others.iter().all(|other| required(*other) <= required(kept));
    if !protects || !others.iter().all(is_redundant) {
        return comment("Narrow the selectors or remove budgets, so that one budget selects each pod.");
    }
    let names: Vec<&str> = others.iter().map(|budget| safe(&inventory.budget(*budget).object.metadata.name)).collect();
    let (kubectl, namespace) = (&inventory.kubectl, safe(&inventory.workload_of(pod).namespace));
    let kept = safe(&inventory.budget(kept).object.metadata.name);
    // A change of a pod updates only one of its budgets, and deleting a budget does not update the others
    // (`getPdbForPod` and `removeDB` in Kubernetes' `pkg/controller/disruption/disruption.go`).
    format!(
        "{kubectl} -n {namespace} delete pdb {} --ignore-not-found\n\
         # The status of the remaining budget can be stale. Any change makes Kubernetes recompute it.\n\
         {kubectl} -n {namespace} annotate pdb {kept} refresh=true --overwrite\n\
         {kubectl} -n {namespace} annotate pdb {kept} refresh-",
        names.join(" ")
    )
}

/// Lets a budget with `pod_count` pods allow one eviction. `fits` is whether another pod would find a node.
pub(crate) fn allows_none(
    inventory: &Inventory<'_>,
    pod: PodIndex,
    budget: BudgetIndex,
    pod_count: u32,
    fits: bool,
) -> String {
    let index = inventory.pod(pod).workload;
    if inventory.budget(budget).object.operator() == Some(Operator::CloudNativePg) {
        return comment(
            "CloudNativePG needs a healthy standby to promote. Set spec.instances of the Cluster to at least 2.",
        );
    }
    let Some(counts) = inventory.counts(budget) else {
        return comment("Narrow the budget's selector to the pods of one workload, or use an integer minAvailable.");
    };
    // A detached pod is evicted, so the budget must allow that once the replacement is ready.
    if let Some(fix) = opt_in(inventory, index).filter(|_| fits && inventory.allows(budget, pod_count + 1, true)) {
        return fix;
    }
    let is_healthy = inventory.budget_pods(budget).all(|pod| inventory.becomes_ready(pod));
    let fields =
        |pods| [one_unavailable(inventory, budget, pods), ALWAYS_ALLOW][..if is_healthy { 1 } else { 2 }].to_vec();
    // The budget can select several workloads, and any of them can lose the pod.
    let can_lose_one =
        |other| is_enough(inventory, other, inventory.desired_pods(inventory.pod(other).workload).saturating_sub(1));
    let mut by_workload = BTreeMap::new();
    by_workload.extend(inventory.budget_pods(budget).map(|other| (inventory.pod(other).workload, other)));
    if is_enough(inventory, pod, pod_count.saturating_sub(1)) && by_workload.into_values().all(can_lose_one) {
        return patch(inventory, budget, &fields(pod_count));
    }
    if pod_count == 1
        && fits
        && let Some(scale) = second_replica(inventory, index)
    {
        let is_open_with_two = !inventory.uses_scale(budget) && counts.desired_healthy == 1 && is_healthy;
        return if is_open_with_two { scale } else { format!("{scale}\n{}", patch(inventory, budget, &fields(2))) };
    }
    let change = describe(inventory, budget, &fields(pod_count));
    let scale = if inventory.workloads[index].min_replicas.is_some() {
        "Raise the autoscaler's minimum"
    } else {
        "Add replicas if the application supports them"
    };
    if inventory.desired_pods(index) == 1 {
        return comment(&format!("{scale}. To accept downtime instead, {change}. A drain then stops the only pod."));
    }
    comment(&format!("{scale}. To accept possible downtime instead, {change}."))
}

/// Allows the eviction of unready pods. That does not help if the budget also `blocks_ready_pod`.
pub(crate) fn used_by_unhealthy(inventory: &Inventory<'_>, budget: BudgetIndex, blocks_ready_pod: bool) -> String {
    if blocks_ready_pod {
        return comment(
            "Repair the pods that are not ready. Until then, the budget rightly protects the others. With \
             unhealthyPodEvictionPolicy: AlwaysAllow, only the ready pods would block a drain.",
        );
    }
    patch(inventory, budget, &[ALWAYS_ALLOW])
}
