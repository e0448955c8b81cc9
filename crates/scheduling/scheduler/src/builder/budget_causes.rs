//! Explains why a PodDisruptionBudget allows no eviction.

use belay_kube_rules::managers::ManagerKind;
use belay_kube_rules::operators::Operator;
use belay_messages::wording::counted;
use belay_objects::{IntOrText, PodDisruptionBudget};

use crate::model::pod_budget::BudgetCause;

/// Explains why a budget allows no disruption. `pods` counts the selected pods that are not terminating, finished or
/// bound to an unknown node, and `unready` has the sorted names of the unready ones.
pub(super) fn cause(budget: &PodDisruptionBudget, pods: u32, unready: &[String]) -> BudgetCause {
    let has_failed = budget.has_failed_to_sync();
    let never_allows = allowed_when_healthy(budget, pods) == 0;

    let name = format!("{}/{}", budget.metadata.namespace, budget.metadata.name);
    let setting = budget
        .spec
        .describe_limit()
        .unwrap_or_else(|| "neither minAvailable nor maxUnavailable".to_owned());
    let cause = if has_failed {
        sync_failed(&name)
    } else if never_allows {
        BudgetCause {
            because: format!(
                "it has {setting} and selects {}",
                counted(pods as usize, "pod")
            ),
            fix: loosening_fix(budget, &name),
        }
    } else if let [first, others @ ..] = unready {
        let (verb, more) = if others.is_empty() {
            ("is", "")
        } else {
            ("are", ", …")
        };
        BudgetCause {
            because: format!(
                "{} of its {pods} pods {verb} not ready ({first}{more}), which uses up {setting}",
                unready.len()
            ),
            fix: format!("Find out why pod {first} is not ready"),
        }
    } else {
        BudgetCause {
            because: format!(
                "its status allows no disruption, although all of its pods are ready and it has {setting}"
            ),
            fix: format!("Check whether replicas are missing behind PodDisruptionBudget {name}"),
        }
    };

    // An unready pod is the user's to repair, but a manager reverts changes to its budget.
    let changes_budget = has_failed || never_allows;
    if let Some(operator) = budget.operator().map(Operator::profile)
        && (changes_budget || unready.is_empty())
    {
        return BudgetCause {
            because: format!("{}; {} manages it", cause.because, operator.name),
            fix: operator.fix.to_owned(),
        };
    }
    if changes_budget && let Some(manager) = budget.metadata.manager() {
        // An operator's own settings rarely have the names of the budget's fields.
        let fix = if manager.kind == ManagerKind::Deployer {
            cause.fix
        } else {
            format!("Let PodDisruptionBudget {name} allow a disruption")
        };
        return BudgetCause {
            because: cause.because,
            fix: format!("{fix}. {}", manager.advice("budget")),
        };
    }
    cause
}

/// Returns the number of disruptions that the budget allows while all of its `pods` are healthy.
fn allowed_when_healthy(budget: &PodDisruptionBudget, pods: u32) -> u32 {
    // The disruption controller rounds both percentages up (`pkg/controller/disruption`, `getExpectedPodCount`).
    let resolve = |value: &IntOrText| value.parse().map_or(0, |value| value.round_up(pods));
    match (&budget.spec.max_unavailable, &budget.spec.min_available) {
        (Some(value), _) => resolve(value),
        (_, Some(value)) => pods.saturating_sub(resolve(value)),
        (None, None) => 0,
    }
}

fn sync_failed(name: &str) -> BudgetCause {
    let because = "Kubernetes cannot count its pods (SyncFailed), usually because their controller has no scale \
                   subresource";
    BudgetCause {
        because: because.to_owned(),
        fix: format!(
            "Use an integer minAvailable in PodDisruptionBudget {name}, or narrow its selector"
        ),
    }
}

/// Returns the fix for a budget that allows no disruption even while all of its pods are healthy.
fn loosening_fix(budget: &PodDisruptionBudget, name: &str) -> String {
    match (&budget.spec.max_unavailable, &budget.spec.min_available) {
        (None, Some(IntOrText::Int(_))) => {
            format!("Add a replica, or lower minAvailable in PodDisruptionBudget {name}")
        }
        (None, Some(_)) => {
            format!("Replace minAvailable with maxUnavailable: 1 in PodDisruptionBudget {name}")
        }
        _ => format!("Set maxUnavailable: 1 in PodDisruptionBudget {name}"),
    }
}
