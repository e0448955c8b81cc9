//! Explains why a PodDisruptionBudget allows no eviction.

use belay_core::managers::ManagerKind;
use belay_core::operators::Operator;
use belay_core::wording::counted;
use belay_objects::{IntOrText, PodDisruptionBudget};

use crate::model::pod_budget::BudgetCause;

/// Returns the cause, given the number of pods that the budget selects and the sorted names of the unready ones.
pub(super) fn cause(budget: &PodDisruptionBudget, pods: u32, unready: &[String]) -> BudgetCause {
    let spec = &budget.spec;
    let name = format!("{}/{}", budget.metadata.namespace, budget.metadata.name);
    let setting = spec
        .describe_limit()
        .unwrap_or_else(|| "neither minAvailable nor maxUnavailable".to_owned());
    let resolve = |value: &IntOrText| value.parse().map_or(0, |value| value.round_up(pods));
    // The disruption controller rounds both percentages up (`pkg/controller/disruption`, `getExpectedPodCount`).
    let allowed_when_healthy = match (&spec.max_unavailable, &spec.min_available) {
        (Some(value), _) => resolve(value),
        (_, Some(value)) => pods.saturating_sub(resolve(value)),
        (None, None) => 0,
    };
    let has_failed = budget
        .status
        .conditions
        .iter()
        .any(|condition| condition.reason == "SyncFailed");
    let (because, fix) = if has_failed {
        (
            "Kubernetes cannot count its pods (SyncFailed), usually because their controller has no scale subresource"
                .to_owned(),
            format!("Use an integer minAvailable in PodDisruptionBudget {name}, or narrow its selector"),
        )
    } else if allowed_when_healthy == 0 {
        let fix = match (&spec.max_unavailable, &spec.min_available) {
            (None, Some(IntOrText::Int(_))) => {
                format!("Add a replica, or lower minAvailable in PodDisruptionBudget {name}")
            }
            (None, Some(_)) => {
                format!("Replace minAvailable with maxUnavailable: 1 in PodDisruptionBudget {name}")
            }
            _ => format!("Set maxUnavailable: 1 in PodDisruptionBudget {name}"),
        };
        (
            format!(
                "it has {setting} and selects {}",
                counted(pods as usize, "pod")
            ),
            fix,
        )
    } else if let [first, others @ ..] = unready {
        let (verb, more) = if others.is_empty() {
            ("is", "")
        } else {
            ("are", ", …")
        };
        (
            format!(
                "{} of its {pods} pods {verb} not ready ({first}{more}), which uses up {setting}",
                unready.len()
            ),
            format!("Find out why pod {first} is not ready"),
        )
    } else {
        (
            format!(
                "its status allows no disruption, although all of its pods are ready and it has {setting}"
            ),
            format!("Check whether replicas are missing behind PodDisruptionBudget {name}"),
        )
    };
    // An unready pod is the user's to repair, but a manager reverts changes to its budget.
    let changes_budget = has_failed || allowed_when_healthy == 0;
    match (
        budget.operator().map(Operator::profile),
        budget.metadata.manager(),
    ) {
        (Some(operator), _) if changes_budget || unready.is_empty() => BudgetCause {
            because: format!("{because}; {} manages it", operator.name),
            fix: operator.fix.to_owned(),
        },
        (_, Some(manager)) if changes_budget => {
            // An operator's own settings rarely have the names of the budget's fields.
            let fix = if manager.kind == ManagerKind::Deployer {
                fix
            } else {
                format!("Let PodDisruptionBudget {name} allow a disruption")
            };
            BudgetCause {
                because,
                fix: format!("{fix}. {}", manager.advice("budget")),
            }
        }
        _ => BudgetCause { because, fix },
    }
}
