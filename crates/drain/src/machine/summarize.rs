//! Completes the summary at the end of a run.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use belay_forecast::WorkloadId;
use belay_inspect::drain_plan::DrainPlan;
use jiff::Timestamp;

use super::context::Context;
use super::health;
use super::node_run::{NodeRun, Phase};
use super::pause::{Flow, Pause};
use super::requests::Freshness;
use crate::protocol::{Reply, Request};
use crate::summary::{Downtime, Summary};

pub(super) fn read_cluster(cx: &mut Context<'_>, since: Timestamp) -> Flow {
    cx.read(Request::ListNodes, Freshness::Since(since))?;

    for index in 0..cx.summary.jobs.len() {
        let request = Request::GetJobFailure(cx.summary.jobs[index].workload.clone());
        let Reply::JobFailure(has_failed) = *cx.read(request, Freshness::Since(since))? else {
            return Err(Pause::wrong_reply());
        };
        cx.summary.jobs[index].failed = has_failed;
    }

    // A run that has not stopped has just passed this check.
    if cx.stop.is_some() {
        let unhealthy: BTreeSet<String> = health::defects(cx)?
            .into_iter()
            .map(|defect| defect.node)
            .collect();
        cx.summary.unhealthy = Vec::from_iter(unhealthy);
    }
    Ok(())
}

pub(super) fn finish(cx: &mut Context<'_>, nodes: &[NodeRun]) -> Summary {
    let mut summary = std::mem::take(&mut cx.summary);
    for NodeRun { name, phase, .. } in nodes {
        if !matches!(phase, Phase::Finished | Phase::Skipped | Phase::Deleted) {
            summary.remaining.push(name.clone());
        }
        if cx
            .nodes
            .get(name)
            .is_some_and(|node| node.spec.unschedulable)
        {
            summary.cordoned.push(name.clone());
        }
    }

    for (workload, outages) in cx
        .cache
        .outages
        .iter()
        .filter(|(workload, _)| needs_pods(cx, workload))
    {
        summary.workloads.push(Downtime {
            workload: workload.clone(),
            has_moved: outages.has_moved,
            began_earlier: outages.began_earlier,
            includes_maintenance: cx.has_exec() && awaits_node(&cx.proposal.plan, workload),
            observed_seconds: outages.without_pod.seconds(cx.now),
            below_majority_seconds: outages.below_majority.seconds(cx.now),
            ongoing: outages.without_pod.since.is_some(),
            still_below_majority: outages.below_majority.since.is_some(),
            forecast_seconds: forecast_seconds(&cx.proposal.plan, workload),
        });
    }
    summary.workloads.sort_by_key(|one| {
        Reverse((
            one.ongoing,
            one.observed_seconds,
            one.below_majority_seconds,
        ))
    });
    summary
}

/// A workload that was deleted or scaled to zero after its move is not down.
fn needs_pods(cx: &Context<'_>, workload: &WorkloadId) -> bool {
    match cx.cache.scale(workload) {
        Some(scale) => scale.replicas > 0,
        None => !matches!(workload.kind(), "Deployment" | "StatefulSet"),
    }
}

fn awaits_node(plan: &DrainPlan, workload: &WorkloadId) -> bool {
    let mut findings = plan
        .forecast
        .findings
        .iter()
        .filter(|finding| finding.impact.awaits_node);
    findings.any(|finding| finding.workload == *workload || finding.dependents.contains(workload))
}

/// A dependent is expected to be down as long as the workloads that it needs.
fn forecast_seconds(plan: &DrainPlan, workload: &WorkloadId) -> Option<u64> {
    let needed = plan
        .forecast
        .findings
        .iter()
        .filter(|finding| finding.dependents.contains(workload))
        .map(|finding| &finding.workload);
    let mut longest = 0;
    for seconds in needed
        .chain([workload])
        .filter_map(|id| plan.downtime.get(id))
    {
        longest = longest.max((*seconds)?);
    }
    Some(longest)
}
