//! Repeats the forecast before a node, and compares it with the one that the user accepted.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use belay_core::wording::list_at_most;
use belay_forecast::{
    Baseline, Course, Finding, FindingReason, Forecast, NodeSelection, PlannedHandover, Progress,
    Severity, WorkloadId,
};
use belay_inspect::drain_plan::{DrainPlan, DrainQuery};

use crate::progress::Record;
use crate::session::{Session, Stop};
use crate::{consent, handovers, node, planning};

pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The result of a forecast during a run.
pub(crate) enum Verdict {
    /// The plan's first node can start.
    Start(Box<DrainPlan>),
    Wait(String),
    /// Like [`Self::Wait`], but only a cordon keeps further Jobs from starting on the node.
    AwaitJobs(String),
    /// `--skip-blocked` applies to these nodes.
    Skip(BTreeSet<String>),
    Deleted(Vec<String>),
}

pub(crate) struct Recheck<'a> {
    /// The plan that the user accepted.
    pub(crate) accepted: &'a DrainPlan,
    /// The nodes that an earlier run has started.
    unfinished: &'a BTreeMap<String, Record>,
    /// The workloads whose handover was tried as a dry run.
    tried: RefCell<HashSet<WorkloadId>>,
    /// The Deployments whose pods admission does not let the user detach.
    rejected: RefCell<Vec<WorkloadId>>,
}

/// A CronJob, an autoscaler or a rollout causes these findings briefly in a healthy cluster.
fn is_transient(finding: &Finding) -> bool {
    finding.impact.course == Course::Transient
        || matches!(
            finding.reason,
            FindingReason::JobInterrupted | FindingReason::BudgetUsedByUnhealthyPods
        )
}

/// Returns the nodes that `--skip-blocked` leaves as they are. An `unfinished` node can be unreachable because of its
/// maintenance, and must then return before another one starts.
pub(crate) fn blocked_nodes(
    plan: &DrainPlan,
    obstacles: &[&Finding],
    unfinished: &BTreeMap<String, Record>,
) -> BTreeSet<String> {
    let is_in_maintenance =
        |node: &String| unfinished.contains_key(node) && plan.unreachable_nodes.contains(node);
    let blocked = obstacles
        .iter()
        .filter(|one| one.severity == Severity::Blocked)
        .flat_map(|one| &one.nodes);
    blocked
        .chain(&plan.unreachable_nodes)
        .filter(|node| plan.nodes.contains(node) && !is_in_maintenance(node))
        .cloned()
        .collect()
}

impl<'a> Recheck<'a> {
    pub(crate) fn new(accepted: &'a DrainPlan, unfinished: &'a BTreeMap<String, Record>) -> Self {
        Self {
            accepted,
            unfinished,
            tried: RefCell::default(),
            rejected: RefCell::default(),
        }
    }

    /// Plans the `queued` nodes. With `progress`, another node can have caused a new finding, so the result is to wait.
    pub(crate) async fn run(
        &self,
        session: &mut Session<'_>,
        queued: &[String],
        progress: Option<Progress>,
    ) -> Result<Verdict, Stop> {
        let existing = session
            .retry(async |client, _| node::list(client).await)
            .await?;
        let existing: HashSet<String> = existing.into_iter().filter_map(|node| node.name).collect();
        let deleted: Vec<String> = queued
            .iter()
            .filter(|name| !existing.contains(*name))
            .cloned()
            .collect();
        if !deleted.is_empty() {
            return Ok(Verdict::Deleted(deleted));
        }
        let in_progress = progress
            .iter()
            .flat_map(|progress| &progress.nodes)
            .filter(|name| existing.contains(*name));
        let nodes = NodeSelection::Named(queued.iter().chain(in_progress).cloned().collect());
        let is_alone = progress.is_none();
        let query = DrainQuery {
            nodes,
            progress,
            parallel: None,
            ..session.options.query.clone()
        };
        let mut plan = match self.plan(session, query).await? {
            Ok(plan) => plan,
            Err(problem) => return Ok(Verdict::Wait(problem)),
        };
        if let Some(delay) = plan.forecast.schedule.delay.take() {
            return Ok(Verdict::Wait(delay));
        }
        self.accept_known(&mut plan.forecast);
        if is_alone {
            self.judge_alone(session, plan)
        } else {
            Ok(judge_alongside(session, plan))
        }
    }

    /// Accepts the findings that the user has seen. A restart does not stand for an outage that no longer ends.
    fn accept_known(&self, forecast: &mut Forecast) {
        let accepted = &self.accepted.forecast;
        let is_endless =
            |one: &Finding| consent::outlasts_run(one) && one.impact.course == Course::Other;
        let was_endless = |one: &Finding| {
            accepted
                .findings
                .iter()
                .any(|it| it.workload == one.workload && is_endless(it))
        };
        let is_worse = |one: &Finding| !one.accepted && is_endless(one) && !was_endless(one);
        let worse: Vec<bool> = forecast.findings.iter().map(is_worse).collect();
        forecast.accept(&Baseline::from(accepted));
        for (finding, is_worse) in forecast.findings.iter_mut().zip(worse) {
            finding.accepted &= !is_worse;
        }
    }

    /// Returns the plan, or why the cluster cannot be read now.
    async fn plan(
        &self,
        session: &mut Session<'_>,
        query: DrainQuery,
    ) -> Result<Result<DrainPlan, String>, Stop> {
        let options = session.options;
        loop {
            let mut query = query.clone();
            query.skipped.extend_from_slice(&self.rejected.borrow());
            let read = belay_inspect::input::Progress::default();
            let plan = match session
                .attend(
                    "the forecast has not finished",
                    planning::plan(options, query, &read),
                )
                .await?
            {
                Ok(plan) => plan,
                Err(error) => return Ok(Err(format!("{error:#}"))),
            };
            // A restarting API server denies some requests, which would hide findings.
            let unread = list_at_most(plan.unread_kinds.difference(&self.accepted.unread_kinds), 3);
            if !unread.is_empty() {
                return Ok(Err(format!("cannot list these kinds: {unread}")));
            }
            if !self.try_handovers(session, &plan).await? {
                return Ok(Ok(plan));
            }
        }
    }

    fn judge_alone(&self, session: &Session<'_>, plan: DrainPlan) -> Result<Verdict, Stop> {
        let obstacles = session.options.consent.obstacles(&plan.forecast);
        let (mut transient, lasting): (Vec<&Finding>, Vec<&Finding>) =
            obstacles.iter().partition(|one| is_transient(one));
        transient.retain(|one| one.nodes.contains(&session.node));
        let blocked = blocked_nodes(&plan, &lasting, self.unfinished);
        if session.options.skip_blocked && !blocked.is_empty() {
            return Ok(Verdict::Skip(blocked));
        }
        let describe = |findings: &[&Finding]| {
            format!(
                "the forecast before node {} has a new finding: {}",
                session.node,
                planning::list(findings)
            )
        };
        let advice = |findings: &[&Finding]| {
            format!("To accept that, add {}", consent::flags(findings).join(" "))
        };
        if let Some(first) = lasting.first() {
            return Err(Stop::Refused(format!(
                "{}. {} {}",
                describe(&lasting),
                first.message,
                advice(&lasting)
            )));
        }
        if transient.is_empty() {
            self.check_tolerated(session, &plan)?;
            return Ok(Verdict::Start(Box::new(plan)));
        }
        let message = format!(
            "{}, which may pass. {}",
            describe(&transient),
            advice(&transient)
        );
        let has_only_jobs = transient
            .iter()
            .all(|one| one.reason == FindingReason::JobInterrupted);
        Ok(if has_only_jobs {
            Verdict::AwaitJobs(message)
        } else {
            Verdict::Wait(message)
        })
    }

    /// Returns the handovers of a plan and of the accepted one, except those that admission rejects.
    pub(crate) fn announced<'p>(&'p self, plan: &'p DrainPlan) -> Vec<&'p PlannedHandover> {
        let all = plan.handovers.iter().chain(&self.accepted.handovers);
        all.filter(|one| !self.rejected.borrow().contains(&one.workload))
            .collect()
    }

    /// Tries each new handover as a dry run. Returns whether one was rejected.
    async fn try_handovers(
        &self,
        session: &mut Session<'_>,
        plan: &DrainPlan,
    ) -> Result<bool, Stop> {
        let mut has_rejection = false;
        for one in plan.handovers.iter().filter(|one| !one.by_webhook) {
            if !self.tried.borrow_mut().insert(one.workload.clone()) {
                continue;
            }
            if let Some(cause) = handovers::rejection(session, &one.workload).await? {
                let advice = handovers::advice(&one.workload);
                session.warn(format!(
                    "{} cannot be handed over: {cause}. {advice}",
                    one.workload
                ));
                self.rejected.borrow_mut().push(one.workload.clone());
                has_rejection = true;
            }
        }
        Ok(has_rejection)
    }

    /// Shows the node's new findings that the flags accept. They do not cancel an announced handover.
    fn check_tolerated(&self, session: &Session<'_>, plan: &DrainPlan) -> Result<(), Stop> {
        let is_new =
            |one: &&Finding| one.severity != Severity::Warning && one.nodes.contains(&session.node);
        for Finding {
            workload,
            reason,
            message,
            ..
        } in plan.forecast.open_findings().filter(is_new)
        {
            let has_handover = |plan: &DrainPlan| {
                plan.handovers
                    .iter()
                    .any(|one| one.workload == *workload && one.node == session.node)
            };
            if has_handover(self.accepted)
                && !has_handover(plan)
                && !self.rejected.borrow().contains(workload)
            {
                let advice = handovers::advice(workload);
                return Err(Stop::Refused(format!(
                    "{workload} can no longer be handed over. {message} {advice}"
                )));
            }
            session.warn(format!(
                "your flags accept the new finding {reason:?} for {workload}: {message}"
            ));
        }
        Ok(())
    }
}

/// A flag does not accept a new finding here, because waiting for the other nodes may avoid it.
fn judge_alongside(session: &Session<'_>, plan: DrainPlan) -> Verdict {
    let consent = &session.options.consent;
    let is_worse = |one: &&Finding| {
        !consent.accepts(one) || (!one.accepted && one.severity != Severity::Warning)
    };
    let findings: Vec<&Finding> = plan.forecast.findings.iter().filter(is_worse).collect();
    let is_unreachable = plan
        .nodes
        .iter()
        .any(|node| plan.unreachable_nodes.contains(node));
    if !findings.is_empty() {
        Verdict::Wait(format!(
            "starting now would cause {}",
            planning::list(&findings)
        ))
    } else if is_unreachable {
        Verdict::Wait("the next node is unreachable".to_owned())
    } else {
        Verdict::Start(Box::new(plan))
    }
}
