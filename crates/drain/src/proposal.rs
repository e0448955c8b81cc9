//! What a run will do, as the user sees it before the first write.

use anyhow::{Context as _, ensure};
use belay_cluster::clock::Clock;
use belay_core::wording::{counted, list_at_most};
use belay_forecast::{FindingReason, NodeSelection, Severity};
use belay_inspect::drain_plan::DrainPlan;
use belay_report::forecast::write_for_drain;
use belay_report::page::{HumanReadable, Page, Row};
use serde_json::json;

use crate::claim::{self, Claims};
use crate::event::{Event, EventKind};
use crate::options::Options;
use crate::reporter::Reporter;
use crate::{command, node, permissions, planning};

/// The forecast and the handovers of a run that has not changed anything yet.
pub struct Proposal {
    pub(crate) options: Options,
    pub(crate) plan: DrainPlan,
    /// The claims of other runs on the selected nodes.
    pub(crate) claims: Claims,
    /// The nodes on which a crashed run has already executed the same command.
    finished: Vec<String>,
}

impl Proposal {
    /// Reads the cluster and forecasts the drains.
    pub async fn new(options: Options) -> anyhow::Result<Self> {
        options.exec.as_deref().map(command::check).transpose().context("cannot run the command of --exec")?;
        let mut claims = claim::list(&options.client).await?;
        let (mut selection, mut finished) = (options.query.nodes.clone(), Vec::new());
        let is_resumable = |node: &String| claims.get(node).is_some_and(|one| one.continues(&options, Clock::wall()));
        if claims.keys().any(is_resumable) {
            finished = match selection {
                NodeSelection::Named(names) => names,
                other => planning::plan(&options, other, &[]).await?.nodes,
            };
            selection = NodeSelection::Named(finished.split_off(finished.iter().rposition(is_resumable).unwrap_or(0)));
        }
        let mut plan = planning::plan(&options, selection, &[]).await?;
        ensure!(!plan.nodes.is_empty(), "no node is selected");
        let unknown = plan.unknown_skips.join(", ");
        ensure!(unknown.is_empty(), "--skip-handover {unknown} matches no Deployment; pass its NAMESPACE/NAME");
        for (node, _) in claims.extract_if(.., |node, _| !plan.nodes.contains(node) && !finished.contains(node)) {
            plan.warnings.push(format!(
                "another `belay drain` is working on node {node}, or crashed there; concurrent runs can evict all pods \
                 of a workload without a budget"
            ));
        }
        if options.exec.is_some() {
            let mut cordoned = node::cordoned(&options.client).await?;
            cordoned.retain(|node| plan.nodes.contains(node));
            if !cordoned.is_empty() {
                let nodes = list_at_most(cordoned, 10);
                plan.warnings
                    .push(format!("nodes that are already cordoned are also uncordoned after --exec: {nodes}"));
            }
            plan.warnings.extend(
                claims.keys().map(|node| format!("--exec of an earlier run may still be running for node {node}")),
            );
        }
        Ok(Self { options, plan, claims, finished })
    }

    /// Reports the forecast and the handovers.
    pub fn show(&self, reporter: &mut Reporter) {
        let DrainPlan { forecast, handovers, skipped, .. } = &self.plan;
        let fields = json!({"forecast": forecast, "handovers": handovers, "skippedHandovers": skipped});
        reporter.document(EventKind::Forecast, &fields, self);
        for warning in &self.plan.warnings {
            reporter.emit(&Event::new(EventKind::Warning, None).with(warning));
        }
        if !self.finished.is_empty() {
            let nodes = list_at_most(&self.finished, 3);
            let message = format!("an earlier run has finished {nodes}; to start again, run `belay cleanup`");
            reporter.emit(&Event::new(EventKind::Resumed, None).with(message));
        }
    }

    /// Returns why the run must not start. A user who `confirms` the run accepts every finding except a blocked drain.
    pub fn refusal(&self, confirms: bool, reporter: &mut Reporter) -> Option<String> {
        let fail_on = if confirms { Severity::Blocked } else { self.options.fail_on };
        let findings = planning::obstacles(&self.plan.forecast, fail_on);
        let lacks_nodes = findings.iter().any(|one| one.reason == FindingReason::NoNodeForReplacement);
        let advice = match findings.first()?.severity {
            _ if lacks_nodes && self.options.exec.is_none() && self.plan.nodes.len() > 1 => {
                "All selected nodes would remain cordoned. Add nodes, select fewer, or use --exec to uncordon each one."
            }
            Severity::Blocked => "A blocked drain cannot be accepted, so fix its cause first.",
            Severity::Downtime => {
                "Fix the findings, or accept them with --fail-on blocked, --baseline or the annotation belay.dev/accept-findings."
            }
            _ => {
                "Fix the findings, or accept them with --fail-on downtime, --baseline or the annotation belay.dev/accept-findings."
            }
        };
        let mut message =
            format!("Refusing to drain because of {}. Nothing was changed. {advice}", planning::list(&findings));
        if !self.claims.is_empty() {
            message.push_str(" If an earlier run crashed, run `belay cleanup` to return its detached pods.");
        }
        reporter.record(&Event::new(EventKind::Refused, None).with(&message));
        Some(message)
    }

    /// Checks that the user has every permission, and that no other run is draining one of the nodes.
    pub async fn check(&self, reporter: &mut Reporter) -> anyhow::Result<()> {
        permissions::check(&self.options.client, self.options.exec.is_some()).await?;
        for node in self.claims.keys() {
            reporter.emit(
                &Event::new(EventKind::Waiting, Some(node)).with("checking whether an earlier run is still active"),
            );
        }
        claim::ensure_abandoned(&self.options.client, &self.claims).await
    }

    /// Returns the question that confirms the run.
    pub fn question(&self) -> String {
        let findings = planning::obstacles(&self.plan.forecast, Severity::DataLoss).len();
        let accepted =
            if findings == 0 { String::new() } else { format!(", and accept {}", counted(findings, "finding")) };
        format!("Drain {} of {}{accepted}?", counted(self.plan.nodes.len(), "node"), self.options.cluster_name)
    }
}

impl HumanReadable for Proposal {
    fn write(&self, page: &mut Page) {
        let DrainPlan { forecast, nodes, handovers, skipped, .. } = &self.plan;
        write_for_drain(page, forecast);
        if !handovers.is_empty() {
            page.gap();
            page.heading("Handovers", "");
            page.paragraph(2, "Each of these pods keeps running until its replacement is available. A name is repeated if that replacement moves again.");
            let rows = handovers.iter().map(|one| {
                Row::new([&*one.node, &one.pod, if one.by_webhook { "installed Belay" } else { "this command" }])
            });
            page.table(&["NODE", "POD", "BY"], "", &rows.collect::<Vec<_>>());
        }
        if !skipped.is_empty() {
            page.gap();
            page.heading("Not handed over", "");
            for one in skipped {
                page.bullet(&format!("{}: {}", one.workload, one.why));
            }
        }
        let cordons = match self.options.exec {
            Some(_) => "Each node is uncordoned after --exec.",
            None => "All are cordoned first, and remain cordoned.",
        };
        page.gap();
        page.paragraph(0, &format!("Nodes, in order: {}. {cordons}", list_at_most(nodes, 50)));
    }
}
