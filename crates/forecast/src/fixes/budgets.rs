//! The advice for PodDisruptionBudgets that block a drain.

use belay_core::operators::Operator;
use belay_simulate::drain::{BudgetIndex, PodIndex};

use super::{comment, safe};
use crate::inventory::Inventory;

pub(crate) const USED_BY_PENDING: &str = "# Add a node for the Pending pod, or lower the requests. --surge 1 simulates a new node.\n\
                                          # Relaxing the budget instead lets the drain stop the remaining pods.";
pub(crate) const USED_BY_UNHEALTHY: &str =
    "# Repair the pods that are not ready. Until then, the budget rightly protects the others.";
pub(crate) const MULTIPLE_BUDGETS: &str =
    "# Narrow the selectors or remove budgets, so that one budget selects each pod.";

/// Returns what to decide about a budget that allows no eviction.
pub(crate) fn allows_none(inventory: &Inventory<'_>, pod: PodIndex, budget: BudgetIndex) -> String {
    let (index, object) = (inventory.pod(pod).workload, &inventory.budget(budget).object);
    if let Some(operator) = inventory.operator_of(pod) {
        return comment(&format!(
            "{} opens the budget only during a drain. Drain these nodes with kubectl, or let the eviction client \
             skip its check.",
            operator.profile().name
        ));
    }
    if object.operator() == Some(Operator::CloudNativePg) {
        return comment(
            "CloudNativePG needs a healthy standby to promote. Set spec.instances of the Cluster to at least 2.",
        );
    }
    if inventory.runs_to_completion(pod) {
        return comment(
            "Cordon the node, and wait until the pod has finished. Relaxing the budget instead loses the pod's work.",
        );
    }
    if inventory.counts(budget).is_none() {
        return comment("Narrow the budget's selector to the pods of one workload, or use an integer minAvailable.");
    }
    let limit = match object.spec.max_unavailable {
        Some(_) => "maxUnavailable: 1".to_owned(),
        None => format!("minAvailable: {}", inventory.budget_size(budget).saturating_sub(1)),
    };
    let change = format!("set {limit} in PodDisruptionBudget {}", safe(&object.metadata.name));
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
