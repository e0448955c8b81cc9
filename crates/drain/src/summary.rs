//! The result of a run: what went wrong, and the state of the nodes.

#[cfg(test)]
mod tests;

use belay_core::wording::{counted, list_at_most};
use belay_forecast::{WorkloadId, duration};
use belay_report::page::{HumanReadable, Page, Row};
use serde::Serialize;

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Summary {
    pub(crate) finished: Vec<String>,
    pub(crate) remaining: Vec<String>,
    /// The nodes that `--skip-blocked` left as they are.
    pub(crate) skipped: Vec<String>,
    /// The selected nodes that are cordoned.
    pub(crate) cordoned: Vec<String>,
    /// The nodes that another client deleted before they were finished.
    pub(crate) deleted: Vec<String>,
    /// The finished nodes that are not Ready, or that lack an agent.
    pub(crate) unhealthy: Vec<String>,
    /// The nodes whose `--exec` was terminated.
    pub(crate) interrupted_commands: Vec<String>,
    /// The finished nodes whose boot ID did not change.
    pub(crate) not_rebooted: Vec<String>,
    pub(crate) workloads: Vec<Downtime>,
    pub(crate) jobs: Vec<InterruptedJob>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(crate) struct Downtime {
    pub(crate) workload: WorkloadId,
    pub(crate) observed_seconds: u64,
    /// The time in which a StatefulSet of three or more members had no ready majority.
    pub(crate) below_majority_seconds: u64,
    /// The workload still has no ready pod.
    pub(crate) ongoing: bool,
    pub(crate) still_below_majority: bool,
    /// `None` if the forecast expected no recovery.
    pub(crate) forecast_seconds: Option<u64>,
    /// The outage lasts until a node returns, so the forecast lacks the time of `--exec`.
    #[serde(skip)]
    pub(crate) includes_maintenance: bool,
    /// The outage began in an earlier attempt, so the forecast does not have it.
    #[serde(skip)]
    pub(crate) began_earlier: bool,
    #[serde(skip)]
    pub(crate) has_moved: bool,
}

impl Downtime {
    fn describe_forecast(&self) -> String {
        match self.forecast_seconds {
            _ if self.began_earlier => "began in an earlier run".to_owned(),
            None => "indefinite".to_owned(),
            Some(seconds) if self.includes_maintenance => {
                format!("{} + maintenance", duration(seconds))
            }
            Some(seconds) => duration(seconds),
        }
    }
}

/// A Job that lost a running pod.
#[derive(Serialize)]
pub(crate) struct InterruptedJob {
    pub(crate) workload: WorkloadId,
    /// An Event reports that the Job has failed.
    pub(crate) failed: bool,
}

impl Summary {
    fn write_problems(&self, page: &mut Page) {
        for node in &self.interrupted_commands {
            page.problem(&format!(
                "The command of --exec was interrupted on node {node}. Check that it has ended, and what it has done."
            ));
        }
        if !self.unhealthy.is_empty() {
            page.problem(&format!(
                "These nodes are missing or not healthy after --exec: {}.",
                list_at_most(&self.unhealthy, 10)
            ));
        }

        for one in &self.workloads {
            let time = duration(one.below_majority_seconds);
            if one.ongoing {
                page.problem(&format!("{} is still down.", one.workload));
            } else if one.still_below_majority {
                page.problem(&format!(
                    "{} has had no ready majority for {time}.",
                    one.workload
                ));
            } else if one.below_majority_seconds > 0 {
                page.problem(&format!(
                    "{} had no ready majority for {time}.",
                    one.workload
                ));
            }
        }
        for InterruptedJob { workload, failed } in &self.jobs {
            let result = if *failed {
                "has failed"
            } else {
                "may fail or repeat its work"
            };
            page.problem(&format!("{workload} lost a running pod, and {result}."));
        }

        let outages = self.workloads.iter().filter(|one| one.observed_seconds > 0);
        let rows = outages.map(|one| {
            let observed = format!(
                "{}{}",
                duration(one.observed_seconds),
                if one.ongoing { " so far" } else { "" }
            );
            Row::new([one.workload.to_string(), observed, one.describe_forecast()])
        });
        let rows: Vec<Row> = rows.collect();
        if !rows.is_empty() {
            page.heading("Time without a ready pod", "");
            page.table(&["WORKLOAD", "OBSERVED", "FORECAST"], "", &rows);
        }
    }
}

impl HumanReadable for Summary {
    fn write(&self, page: &mut Page) {
        self.write_problems(page);
        if !page.text().is_empty() {
            page.gap();
        }
        let total = counted(
            self.finished.len() + self.remaining.len() + self.skipped.len() + self.deleted.len(),
            "node",
        );
        page.heading(&format!("Finished {} of {total}.", self.finished.len()), "");
        let unaffected = self
            .workloads
            .iter()
            .filter(|one| one.has_moved && one.observed_seconds + one.below_majority_seconds == 0)
            .count();
        if unaffected > 0 {
            page.paragraph(
                0,
                &format!(
                    "{} moved, and always had a ready pod.",
                    counted(unaffected, "workload")
                ),
            );
        }
        for (title, nodes) in [
            ("Cordoned", &self.cordoned),
            ("Skipped", &self.skipped),
            ("Deleted by another client", &self.deleted),
            ("Not rebooted", &self.not_rebooted),
            ("Remaining", &self.remaining),
        ] {
            if !nodes.is_empty() {
                page.verbatim(0, &format!("{title}: {}", nodes.join(" ")));
            }
        }
        if !self.unhealthy.is_empty() {
            page.paragraph(
                0,
                "Repair the unhealthy nodes, and then run the same command.",
            );
        } else if !self.remaining.is_empty() && self.finished.len() + self.cordoned.len() > 0 {
            page.paragraph(0, "To continue, run the same command.");
        }
    }
}
