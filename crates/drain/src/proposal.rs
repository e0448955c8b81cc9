//! What a run will do, as the user sees it before the first write.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_cluster::clock::Clock;
use belay_core::IntOrPercent;
use belay_core::wording::{counted, list_at_most};
use belay_forecast::{
    Course, Finding, FindingReason, NodeSelection, NotFound, Severity, WorkloadId, duration,
};
use belay_inspect::drain_plan::{DrainPlan, DrainQuery};
use belay_inspect::input::progress::ProgressLine;
use belay_report::forecast::write_for_drain;
use belay_report::page::{HumanReadable, Page, Row};
use jiff::Timestamp;
use serde_json::json;
use tokio::time::Instant;

use crate::claim::{self, Claims};
use crate::consent::{self, Consent, outlasts_run};
use crate::event::{Event, EventKind};
use crate::options::Options;
use crate::progress::{self, Earlier, Record, Step};
use crate::reporter::Reporter;
use crate::{command, node, permissions, planning, prompt, recheck};

/// How the user consents to a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    DryRun,
    /// Only the flags accept findings.
    Unattended,
    /// A confirmation accepts every finding except a blocked drain.
    Prompt,
}

impl Mode {
    fn refuses(self, obstacle: &Finding) -> bool {
        self != Self::Prompt || obstacle.severity == Severity::Blocked
    }
}

/// The forecast and the handovers of a run that has not changed anything yet.
pub struct Proposal {
    pub(crate) options: Options,
    pub(crate) plan: DrainPlan,
    /// The value of `--parallel` as a number of nodes.
    pub(crate) parallel: usize,
    pub(crate) can_reorder: bool,
    /// The claims of other runs on the selected nodes.
    pub(crate) claims: Claims,
    /// The unfinished run of the same command.
    pub(crate) earlier: Option<Earlier>,
    /// The selected nodes that such a run has finished.
    finished: Vec<String>,
    /// The nodes that `--skip-blocked` leaves as they are.
    pub(crate) blocked: Vec<String>,
    /// The nodes that are cordoned before the run.
    pub(crate) cordoned: BTreeSet<String>,
    /// When the newest Node was created.
    pub(crate) newest_node: Option<Timestamp>,
}

async fn plan(
    options: &Options,
    nodes: NodeSelection,
    parallel: Option<IntOrPercent>,
) -> anyhow::Result<DrainPlan> {
    let line = ProgressLine::on_stderr("Reading the cluster");
    planning::plan(
        options,
        DrainQuery {
            nodes,
            parallel,
            ..options.query.clone()
        },
        &line.progress,
    )
    .await
}

/// Returns whether the finding may disappear when a starting pod is ready.
fn awaits_pods(finding: &Finding) -> bool {
    finding.impact.course == Course::Transient
}

impl Proposal {
    /// Reads the cluster and forecasts the drains. If only findings that starting pods can explain prevent the run, it
    /// forecasts again, for at most `--timeout`.
    pub async fn new(options: Options, mode: Mode, reporter: &Reporter) -> anyhow::Result<Self> {
        options
            .exec
            .as_deref()
            .map(command::check)
            .transpose()
            .context("cannot run the command of --exec")?;
        options
            .until
            .as_deref()
            .map(command::check)
            .transpose()
            .context("cannot run the command of --until")?;
        let limit = Some(options.query.timeout_seconds)
            .filter(|seconds| *seconds > 0)
            .map(Duration::from_secs);
        let started = Instant::now();
        let mut proposal = Box::pin(Self::read(options)).await?;
        let mut latest = String::new();
        while mode != Mode::DryRun && limit.is_none_or(|limit| started.elapsed() < limit) {
            let mut findings = proposal.options.consent.obstacles(&proposal.plan.forecast);
            findings.retain(|finding| awaits_pods(finding) || mode.refuses(finding));
            if findings.is_empty() || !findings.iter().all(|finding| awaits_pods(finding)) {
                break;
            }
            let message = format!("starting pods may end {}", planning::list(&findings));
            if message != latest {
                reporter.emit(&Event::new(EventKind::Waiting, None).with(&message));
                latest = message;
            }
            tokio::time::sleep(recheck::RETRY_INTERVAL).await;
            proposal = Box::pin(Self::read(proposal.options)).await?;
        }
        Ok(proposal)
    }

    async fn read(options: Options) -> anyhow::Result<Self> {
        let nodes = claim::list_nodes(&options.client).await?;
        let claims = claim::read_all(&nodes);
        let exec = options.exec.as_deref().filter(|_| !options.restart);
        let earlier = exec.and_then(|_| progress::find(&nodes, &options.digest(), Clock::wall()));
        let mut selection = options.query.nodes.clone();
        // The earlier run can have deleted a named node.
        if let NodeSelection::Named(names) = &mut selection
            && earlier.is_some()
        {
            names.retain(|name| nodes.iter().any(|node| node.name.as_ref() == Some(name)));
        }
        let unfinished: Vec<String> = earlier
            .iter()
            .flat_map(|earlier| earlier.unfinished.keys())
            .cloned()
            .collect();
        let plan = match plan(&options, selection, options.query.parallel).await {
            // The maintenance can change the labels that select a node.
            Err(error) if error.is::<NotFound>() && !unfinished.is_empty() => {
                plan(
                    &options,
                    NodeSelection::Named(unfinished),
                    options.query.parallel,
                )
                .await?
            }
            result => result?,
        };
        ensure!(!plan.nodes.is_empty(), "no node is selected");
        let finished = match (&earlier, exec) {
            (Some(earlier), _) => plan
                .nodes
                .iter()
                .filter(|node| earlier.finished.contains(*node))
                .cloned()
                .collect(),
            (None, Some(exec)) => claim::finished_by_old_version(
                &claims,
                &options.query.nodes,
                exec,
                &plan.nodes,
                Clock::wall(),
            ),
            (None, None) => Vec::new(),
        };
        let mut proposal = Self {
            parallel: plan
                .forecast
                .evictor
                .as_ref()
                .map_or(1, |client| client.parallel as usize),
            can_reorder: plan.forecast.schedule.can_reorder,
            cordoned: node::cordoned(&options.client)
                .await
                .map_err(|error| anyhow::anyhow!(error.for_user()))?,
            newest_node: nodes
                .iter()
                .filter_map(|node| Some(node.creation_timestamp.as_ref()?.0))
                .max(),
            blocked: Vec::new(),
            options,
            plan,
            claims,
            earlier,
            finished,
        };
        Box::pin(proposal.omit_nodes()).await?;
        proposal.check_names()?;
        proposal.add_warnings(&progress::finished_by_other_commands(
            &nodes,
            &proposal.options.digest(),
            Clock::wall(),
        ));
        Ok(proposal)
    }

    /// Returns the nodes that an earlier run has started and not finished.
    pub(crate) fn unfinished(&self) -> &BTreeMap<String, Record> {
        static NONE: BTreeMap<String, Record> = BTreeMap::new();
        self.earlier
            .as_ref()
            .map_or(&NONE, |earlier| &earlier.unfinished)
    }

    /// Plans again without the finished and the skipped nodes. The nodes that an earlier run has started are first.
    async fn omit_nodes(&mut self) -> anyhow::Result<()> {
        let mut nodes = self.plan.nodes.clone();
        nodes.retain(|node| !self.finished.contains(node));
        nodes.extend(
            self.unfinished()
                .keys()
                .filter(|node| !self.plan.nodes.contains(node))
                .cloned(),
        );
        nodes.sort_by_key(|node| Reverse(self.unfinished().get(node).map(|record| record.step)));
        loop {
            if nodes.is_empty() {
                self.plan.clear();
            } else if nodes != self.plan.nodes {
                let parallel = Some(IntOrPercent::Int(self.parallel as u32));
                self.plan =
                    plan(&self.options, NodeSelection::Named(nodes.clone()), parallel).await?;
            }
            // A member on a node that has yet to return is not ready. The forecast before the next node checks it again.
            if self
                .unfinished()
                .values()
                .any(|record| record.step == Step::Maintained)
            {
                self.plan
                    .forecast
                    .findings
                    .retain(|finding| finding.reason != FindingReason::ControlPlaneLost);
            }
            let mut obstacles = self.options.consent.obstacles(&self.plan.forecast);
            obstacles.retain(|finding| !awaits_pods(finding));
            let blocked = recheck::blocked_nodes(&self.plan, &obstacles, self.unfinished());
            if !self.options.skip_blocked || blocked.is_empty() {
                return Ok(());
            }
            nodes.retain(|node| !blocked.contains(node));
            self.blocked.extend(blocked);
        }
    }

    /// A mistyped name would accept nothing. In a run that continues, the workload can have ended since.
    fn check_names(&mut self) -> anyhow::Result<()> {
        let DrainPlan {
            forecast,
            workloads,
            unknown_skips,
            warnings,
            ..
        } = &mut self.plan;
        let unknown = list_at_most(unknown_skips.iter().map(WorkloadId::path), 10);
        ensure!(
            unknown.is_empty(),
            "--skip-handover {unknown} matches no Deployment; pass its NAMESPACE/NAME"
        );
        let known = workloads
            .iter()
            .chain(forecast.findings.iter().map(|finding| &finding.workload));
        let unknown = list_at_most(self.options.consent.unknown(known), 10);
        if !unknown.is_empty() {
            let message = format!("--accept {unknown} matches no workload that has pods");
            ensure!(
                self.earlier.is_some(),
                "{message}; pass the NAMESPACE/NAME of a finding, or remove the flag"
            );
            warnings.push(message);
        }
        Ok(())
    }

    fn add_warnings(&mut self, finished_by_others: &BTreeSet<String>) {
        let mut warnings = Vec::new();
        let is_selected =
            |node: &String| self.plan.nodes.contains(node) || self.finished.contains(node);
        for (node, _) in self.claims.extract_if(.., |node, _| !is_selected(node)) {
            warnings.push(format!(
                "another `belay drain` is working on node {node}, or crashed there; concurrent runs can evict all pods \
                 of a workload without a budget"
            ));
        }
        if self.options.exec.is_some() {
            let cordoned = self.plan.nodes.iter().filter(|node| {
                self.cordoned.contains(*node) && !self.unfinished().contains_key(*node)
            });
            let nodes = list_at_most(cordoned, 10);
            if !nodes.is_empty() {
                warnings.push(format!(
                    "nodes that are already cordoned are also uncordoned after --exec: {nodes}"
                ));
            }
            let repeated = list_at_most(
                self.plan
                    .nodes
                    .iter()
                    .filter(|node| finished_by_others.contains(*node)),
                10,
            );
            if !repeated.is_empty() {
                warnings.push(format!(
                    "an unfinished run with another selection or --exec has finished {repeated}; this run maintains them \
                     again, unless you select only the other nodes"
                ));
            }
            let claimed = self
                .claims
                .keys()
                .filter(|node| !self.finished.contains(node));
            warnings.extend(claimed.map(|node| {
                format!("--exec of an earlier run may still be running for node {node}")
            }));
        }
        let nodes = &self.plan.forecast.nodes;
        if self.options.query.pod_selector.is_some()
            && nodes.iter().all(|node| node.pods.is_empty())
        {
            warnings.push(
                "--pod-selector matches no pod that can be evicted, so all pods remain".to_owned(),
            );
        }
        if self.options.consent.covers_all_downtime() {
            let lasting = self
                .plan
                .forecast
                .open_findings()
                .filter(|one| outlasts_run(one))
                .map(|one| &one.workload);
            let lasting: BTreeSet<&WorkloadId> = lasting.collect();
            warnings.extend(lasting.iter().map(|id| {
                format!("--fail-on accepts that pods of {id} do not return during the run")
            }));
        }
        self.plan.warnings.append(&mut warnings);
    }

    /// Reports the forecast and the handovers.
    pub fn show(&self, reporter: &Reporter) {
        let DrainPlan {
            forecast,
            handovers,
            skipped,
            ..
        } = &self.plan;
        let fields =
            json!({"forecast": forecast, "handovers": handovers, "skippedHandovers": skipped});
        reporter.document(EventKind::Forecast, &fields, self);
        for warning in &self.plan.warnings {
            reporter.emit(&Event::new(EventKind::Warning, None).with(warning));
        }
        if self.earlier.is_some() || !self.finished.is_empty() {
            let nodes = if self.finished.is_empty() {
                "no node".to_owned()
            } else {
                list_at_most(&self.finished, 50)
            };
            let message = format!(
                "this continues an earlier run, and skips {nodes}; to start again, add --restart"
            );
            reporter.emit(&Event::new(EventKind::Resumed, None).with(message));
        }
        for node in &self.blocked {
            reporter.emit(
                &Event::new(EventKind::NodeSkipped, Some(node))
                    .with("it is blocked or unreachable"),
            );
        }
    }

    /// Returns why the run must not start.
    pub fn refusal(&self, mode: Mode, reporter: &Reporter) -> Option<String> {
        let mut findings = self.options.consent.obstacles(&self.plan.forecast);
        findings.retain(|finding| mode.refuses(finding));
        // The next attempt waits for the starting pods, so it needs no flag for them.
        if !findings.iter().all(|finding| awaits_pods(finding)) {
            findings.retain(|finding| !awaits_pods(finding));
        }
        if findings.is_empty() {
            return None;
        }
        let has =
            |is_wanted: fn(&Finding) -> bool| findings.iter().any(|finding| is_wanted(finding));
        let mut lines = vec![format!(
            "Refusing to drain because of {}. Nothing was changed.",
            planning::list(&findings)
        )];
        let lasting = findings
            .iter()
            .filter(|one| outlasts_run(one))
            .map(|one| &one.workload)
            .collect::<BTreeSet<_>>();
        if !lasting.is_empty() {
            lines.push(format!(
                "The pods of {} would not return during the run.",
                list_at_most(lasting, 5)
            ));
        }
        let lacks_nodes = has(|one| {
            one.reason == FindingReason::NoNodeForReplacement && one.impact.course == Course::Other
        });
        let notes = [
            (
                lacks_nodes && self.options.exec.is_none() && self.plan.nodes.len() > 1,
                "All selected nodes would remain cordoned. Add nodes, select fewer, or use --exec to uncordon each one.",
            ),
            (
                has(awaits_pods),
                "Pods are starting. A run waits for them within --timeout, and then forecasts again.",
            ),
            (
                has(|one| one.severity == Severity::Blocked),
                "Belay tries an accepted blocked drain until --timeout, and never bypasses a budget. To drain only the \
                 other nodes, add --skip-blocked.",
            ),
            (
                !self.claims.is_empty(),
                "If an earlier run crashed, run `belay cleanup` to return its detached pods.",
            ),
        ];
        lines.extend(
            notes
                .into_iter()
                .filter(|(applies, _)| *applies)
                .map(|(_, note)| note.to_owned()),
        );
        let flags = consent::flags(&findings).join(" ");
        lines.push(format!(
            "Fix the findings, or accept them by adding: {flags}"
        ));
        let event = Event::new(EventKind::Refused, None).with(lines.join(" "));
        reporter.record(
            &event,
            Some(&json!({"flags": flags.split(' ').collect::<Vec<_>>()})),
        );
        Some(lines.join("\n"))
    }

    /// Checks that the user has every permission, and that no other run is draining one of the nodes.
    pub async fn check(&self, reporter: &Reporter) -> anyhow::Result<()> {
        permissions::check(&self.options.client, self.options.exec.is_some()).await?;
        for node in self.claims.keys() {
            reporter.emit(
                &Event::new(EventKind::Waiting, Some(node))
                    .with("checking whether an earlier run is still active"),
            );
        }
        claim::ensure_abandoned(&self.options.client, &self.claims).await
    }

    /// Writes what a confirmation accepts, and returns the question.
    pub fn question(&self, page: &mut Page) -> String {
        let strictest = Consent {
            fail_on: Severity::DataLoss,
            ..self.options.consent.clone()
        };
        prompt::write_control_plane(page, &self.plan.forecast.schedule.control_plane_nodes);
        prompt::write_handovers(page, &self.plan.handovers);
        let findings = strictest.obstacles(&self.plan.forecast);
        prompt::write_findings(page, &findings);
        let accepted = if findings.is_empty() {
            String::new()
        } else {
            format!(", and accept {}", counted(findings.len(), "finding"))
        };
        format!(
            "Drain {} of {}{accepted}?",
            counted(self.plan.nodes.len(), "node"),
            self.options.cluster_name
        )
    }

    fn write_nodes(&self, page: &mut Page) {
        let DrainPlan {
            forecast, nodes, ..
        } = &self.plan;
        let (cordons, excluded) = match self.options.exec {
            Some(_) => (
                "Each node is uncordoned after --exec.",
                ", without the maintenance",
            ),
            None => ("All are cordoned first, and remain cordoned.", ""),
        };
        page.paragraph(
            0,
            &format!("Nodes, in order: {}. {cordons}", list_at_most(nodes, 50)),
        );
        let Some(seconds) = forecast.estimated_seconds.filter(|_| nodes.len() > 1) else {
            return;
        };
        let limit = counted(self.parallel, "node");
        page.paragraph(
            0,
            &format!(
                "With at most {limit} at a time, the run takes about {}{excluded}.",
                duration(seconds)
            ),
        );
        if let Some((parallel, faster)) = forecast.schedule.faster {
            page.paragraph(
                0,
                &format!(
                    "--parallel {parallel} is as safe, and saves about {}.",
                    duration(seconds - faster)
                ),
            );
        }
    }
}

impl HumanReadable for Proposal {
    fn write(&self, page: &mut Page) {
        let DrainPlan {
            forecast,
            nodes,
            handovers,
            skipped,
            ..
        } = &self.plan;
        if nodes.is_empty() {
            return page.paragraph(0, "No node remains to be drained.");
        }
        write_for_drain(page, forecast);
        if !handovers.is_empty() {
            page.gap();
            page.heading("Handovers", "");
            page.paragraph(2, "Each of these pods keeps running until its replacement is available. A name is repeated if that replacement moves again.");
            let rows = handovers.iter().map(|one| {
                let by = if one.by_webhook {
                    "installed Belay"
                } else {
                    "this command"
                };
                Row::new([
                    &*one.node,
                    &one.pod,
                    by,
                    if one.has_service { "yes" } else { "no" },
                ])
            });
            page.table(
                &["NODE", "POD", "BY", "SERVICE"],
                "",
                &rows.collect::<Vec<_>>(),
            );
        }
        if !skipped.is_empty() {
            page.gap();
            page.heading("Not handed over", "");
            for one in skipped {
                page.bullet(&format!("{}: {}", one.workload, one.why));
            }
        }
        page.gap();
        self.write_nodes(page);
    }
}
