//! Decides whether `--override-budget` lets the run delete a pod whose eviction its budgets have just denied.

use belay_core::wording::list_at_most;
use belay_forecast::{NodeSelection, Progress};
use belay_inspect::drain_plan::DrainQuery;
use jiff::SignedDuration;

use super::context::Context;
use super::pause::{Flow, Pause};
use super::requests::Freshness;
use crate::event::{Event, EventKind};
use crate::pod::Pod;
use crate::protocol::{Reply, Request};
use crate::summary::OverriddenBudget;

/// How old the forecast can be that permits a deletion.
const FORECAST_MAX_AGE: SignedDuration = SignedDuration::from_secs(5);

/// Returns whether a current forecast permits the deletion. Until there is one, the run repeats the eviction.
pub(super) fn may_delete(cx: &mut Context<'_>, pod: &Pod) -> Flow<bool> {
    let overrides = &cx.proposal.plan.forecast.handovers.overrides;
    if !overrides.budgets.contains_key(&pod.workload) {
        return Ok(false);
    }

    let node = pod.view.node.iter().map(ToString::to_string);
    let request = Request::Forecast {
        // The forecasts for the node have other queries.
        node: pod.name(),
        query: DrainQuery {
            nodes: NodeSelection::Named(node.collect()),
            progress: Some(Progress::default()),
            parallel: None,
            ..cx.options.query.clone()
        },
    };
    // Each deletion uses up an overlapping budget that is open, and the API server does not check that.
    cx.read(request.clone(), Freshness::Since(cx.deleted_at))?;
    let Reply::Plan(plan) = &*cx.read(request, Freshness::Within(FORECAST_MAX_AGE))? else {
        return Err(Pause::wrong_reply());
    };
    Ok(plan
        .forecast
        .handovers
        .overrides
        .deletable_pods
        .contains(&pod.name()))
}

/// Emits the event for a deletion, and adds the budgets to the summary.
pub(super) fn report_deletion(cx: &mut Context<'_>, node: &str, pod: &Pod) {
    let overrides = &cx.proposal.plan.forecast.handovers.overrides;
    let budgets = overrides.budgets.get(&pod.workload).into_iter().flatten();

    let message = format!(
        "despite PodDisruptionBudget {}",
        list_at_most(budgets.clone(), 10)
    );
    cx.events.push(Event {
        pod: Some(pod.name()),
        ..Event::new(EventKind::Deleted, Some(node)).with(message)
    });
    cx.summary
        .overridden_budgets
        .extend(budgets.map(|budget| OverriddenBudget {
            budget: budget.clone(),
            workload: pod.workload.clone(),
        }));
}
