//! Shows a proposal, its refusal and its question.

use std::collections::BTreeSet;

use belay_core::wording::{counted, list_at_most};
use belay_forecast::{Course, Finding, FindingReason, Forecast, Severity, duration};
use belay_inspect::drain_plan::DrainPlan;
use belay_report::forecast::write_for_drain;
use belay_report::page::{HumanReadable, Page, Row};
use serde_json::json;

use super::{Mode, Proposal, awaits_pods};
use crate::consent::{self, Consent, outlasts_run};
use crate::event::{Event, EventKind};
use crate::prompt;
use crate::reporter::Reporter;

impl Proposal {
    /// Reports the forecast and the handovers.
    pub fn show(&self, reporter: &Reporter) {
        let DrainPlan {
            forecast,
            handovers,
            skipped,
            ..
        } = &self.plan;
        let fields = json!({
            "forecast": forecast,
            "handovers": handovers,
            "skippedHandovers": skipped,
            "prePulls": forecast.handovers.pre_pulled,
        });
        reporter.document(EventKind::Forecast, &fields, self);
        for warning in &self.plan.warnings {
            reporter.emit(&Event::new(EventKind::Warning, None).with(warning));
        }
        for job in self.awaited_jobs() {
            let message = format!(
                "Belay waits up to --timeout for {} before it drains {}; to interrupt it instead, add --accept {}",
                job.workload,
                list_at_most(&job.nodes, 3),
                consent::argument(&job.workload)
            );
            reporter.emit(&Event::new(EventKind::Warning, None).with(message));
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
        for (node, record) in self.unfinished() {
            if self.cordoned.contains(node) && !record.stranded.is_empty() {
                let message = format!(
                    "the evicted pods of {} are down until this node returns",
                    list_at_most(&record.stranded, 5)
                );
                reporter.emit(&Event::new(EventKind::Warning, Some(node)).with(message));
            }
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
            consent::list(&findings)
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

    /// Writes what a confirmation accepts, and returns the question.
    pub fn question(&self, page: &mut Page) -> String {
        let strictest = Consent {
            fail_on: Severity::DataLoss,
            ..self.options.consent.clone()
        };
        prompt::write_control_plane(page, &self.plan.forecast.schedule.control_plane_nodes);
        prompt::write_handovers(page, &self.plan.handovers);
        prompt::write_pre_pulls(page, &self.plan.forecast.handovers.pre_pulled);
        let awaited_jobs = self.awaited_jobs();
        prompt::write_jobs(page, &awaited_jobs);

        let findings = self.plan.forecast.findings.iter();
        let findings: Vec<&Finding> = findings
            .filter(|one| !strictest.accepts(one) && !awaited_jobs.contains(one))
            .collect();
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
        if nodes.len() <= 1 {
            return;
        }
        let (Some(seconds), Some(length)) =
            (forecast.estimated_seconds, forecast.estimated_length())
        else {
            return;
        };
        let limit = counted(self.parallel, "node");
        page.paragraph(
            0,
            &format!("With at most {limit} at a time, the run takes {length}{excluded}."),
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
            for name in prompt::handover_names(handovers, |one| one.keeps_data) {
                page.bullet(&format!(
                    "{name} keeps data, which two copies would split. See --skip-handover."
                ));
            }
        }
        if !skipped.is_empty() {
            page.gap();
            page.heading("Not handed over", "");
            for one in skipped {
                page.bullet(&format!("{}: {}", one.workload, one.why));
            }
        }
        write_applications(page, forecast);
        if !forecast.handovers.pre_pulled.is_empty() {
            page.gap();
            page.heading("Pre-pulls", "");
            page.paragraph(2, "Before these workloads restart, a temporary pod pulls their images on the next node. To prevent that, add --skip-pre-pull.");
            for workload in &forecast.handovers.pre_pulled {
                page.bullet(workload);
            }
        }
        page.gap();
        self.write_nodes(page);
    }
}

/// Lists the applications that lose pods, because the findings of their StatefulSets do not show that they take turns.
fn write_applications(page: &mut Page, forecast: &Forecast) {
    let pods = forecast.nodes.iter().flat_map(|node| &node.pods);
    let moved: BTreeSet<_> = pods.map(|pod| &pod.workload).collect();
    let mut applications = forecast.schedule.applications.clone();
    applications.retain(|sets| sets.iter().any(|set| moved.contains(set)));
    if applications.is_empty() {
        return;
    }

    page.gap();
    page.heading("Applications", "");
    page.paragraph(2, "These StatefulSets share a Service. Each waits for the others to recover, unless their pods need the same node.");
    for sets in &applications {
        page.bullet(&list_at_most(sets, 5));
    }
}
