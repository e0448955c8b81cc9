//! Repeats the forecast before a node, and compares it with the one that the user accepted.

use std::collections::HashSet;
use std::time::Duration;

use belay_decide::view::STALL_WAIT;
use belay_forecast::{Baseline, Finding, FindingReason, NodeSelection, Severity};
use belay_inspect::drain_plan::DrainPlan;
use tokio::time::Instant;

use crate::event::Wait;
use crate::session::{Session, Stop};
use crate::{handovers, node, planning};

const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A CronJob, an autoscaler or a rollout causes these findings briefly in a healthy cluster.
const TRANSIENT: [FindingReason; 2] = [FindingReason::JobInterrupted, FindingReason::BudgetUsedByUnhealthyPods];

#[derive(Default)]
pub(crate) struct Recheck {
    /// The workloads whose handover was tried as a dry run.
    tried: HashSet<String>,
    /// The Deployments whose pods admission does not let the user detach, as `NAMESPACE/NAME`.
    rejected: Vec<String>,
}

impl Recheck {
    /// Plans the `remaining` drains, and refuses for a new finding. Returns `None` if the current node was deleted.
    pub(crate) async fn run(
        &mut self,
        session: &mut Session<'_>,
        accepted: &DrainPlan,
        remaining: &[String],
    ) -> Result<Option<DrainPlan>, Stop> {
        let (options, started) = (session.options, Instant::now());
        loop {
            let existing = session.retry(async |client, _| node::list(client).await).await?;
            let existing: HashSet<String> = existing.into_iter().filter_map(|node| node.name).collect();
            if !existing.contains(&session.node) {
                return Ok(None);
            }
            let nodes =
                NodeSelection::Named(remaining.iter().filter(|name| existing.contains(*name)).cloned().collect());
            let can_wait = started.elapsed() < STALL_WAIT.unsigned_abs();
            let planned = planning::plan(options, nodes, &self.rejected);
            let mut plan = match session.attend("the forecast has not finished", planned).await? {
                Ok(plan) => plan,
                Err(error) if can_wait => {
                    session.pause_for(RETRY_INTERVAL, Wait::only(format!("{error:#}"))).await?;
                    continue;
                }
                Err(error) => return Err(Stop::Failed(format!("{error:#}"))),
            };
            if self.try_handovers(session, &plan).await? {
                continue;
            }
            plan.forecast.accept(&Baseline::from(&accepted.forecast));
            let is_transient = |one: &&Finding| TRANSIENT.contains(&one.reason);
            let mut findings = planning::obstacles(&plan.forecast, options.fail_on);
            findings.retain(|one| !is_transient(one) || one.nodes.contains(&session.node));
            let Some(first) = findings.first() else {
                return self.check_tolerated(session, accepted, &plan).map(|()| Some(plan));
            };
            let message =
                format!("the forecast before node {} has a new finding: {}", session.node, planning::list(&findings));
            if !can_wait || !findings.iter().all(is_transient) {
                return Err(Stop::Refused(format!(
                    "{message}. {} To see the fix, run the command again",
                    first.message
                )));
            }
            session.pause_for(RETRY_INTERVAL, Wait::only(message)).await?;
        }
    }

    /// Tries each new handover as a dry run. Returns whether one was rejected.
    async fn try_handovers(&mut self, session: &mut Session<'_>, plan: &DrainPlan) -> Result<bool, Stop> {
        let known = self.rejected.len();
        for one in plan.handovers.iter().filter(|one| !one.by_webhook && self.tried.insert(one.workload.clone())) {
            if let Some(cause) = handovers::rejection(session, &one.workload).await? {
                let advice = handovers::advice(&one.workload);
                session.warn(format!("{} cannot be handed over: {cause}. {advice}", one.workload));
                self.rejected.push(one.workload.trim_start_matches("Deployment/").to_owned());
            }
        }
        Ok(self.rejected.len() > known)
    }

    /// Shows the current node's new findings that `--fail-on` allows. That flag does not cancel an announced handover.
    fn check_tolerated(&self, session: &mut Session<'_>, accepted: &DrainPlan, plan: &DrainPlan) -> Result<(), Stop> {
        for Finding { workload, reason, message, nodes, .. } in planning::obstacles(&plan.forecast, Severity::DataLoss)
        {
            if !nodes.contains(&session.node) {
                continue;
            }
            let has_handover = |plan: &DrainPlan| {
                plan.handovers.iter().any(|one| one.workload == *workload && one.node == session.node)
            };
            let is_rejected = self.rejected.iter().any(|name| workload.strip_prefix("Deployment/") == Some(name));
            if has_handover(accepted) && !has_handover(plan) && !is_rejected {
                let advice = handovers::advice(workload);
                return Err(Stop::Refused(format!("{workload} can no longer be handed over. {message} {advice}")));
            }
            session.warn(format!("--fail-on allows the new finding {reason:?} for {workload}: {message}"));
        }
        Ok(())
    }
}
