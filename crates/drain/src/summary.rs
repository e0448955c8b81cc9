//! The result of a run: what went wrong, and the state of the nodes.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;

use belay_core::wording::counted;
use belay_forecast::{WorkloadId, duration};
use belay_report::page::{HumanReadable, Page, Row};
use k8s_openapi::api::core::v1::Event;
use serde::{Deserialize, Serialize};

use crate::node;
use crate::session::{Session, Stop};
use crate::state::State;

/// How long the summary's requests are retried.
const READ_SECONDS: u64 = 30;

/// The reasons of the Events with which the Job controller reports a failed Job (`k8s.io/api/batch/v1/types.go`).
const JOB_FAILURES: [&str; 5] = [
    "BackoffLimitExceeded",
    "DeadlineExceeded",
    "PodFailurePolicy",
    "MaxFailedIndexesExceeded",
    "FailedIndexes",
];

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Summary {
    finished: Vec<String>,
    remaining: Vec<String>,
    /// The nodes that `--skip-blocked` left as they are.
    skipped: Vec<String>,
    /// The selected nodes that are cordoned.
    cordoned: Vec<String>,
    workloads: Vec<Downtime>,
    jobs: Vec<InterruptedJob>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Downtime {
    workload: WorkloadId,
    observed_seconds: u64,
    /// The time in which a StatefulSet of three or more members had no ready majority.
    below_majority_seconds: u64,
    /// The workload still has no ready pod.
    ongoing: bool,
    still_below_majority: bool,
    /// `None` if the forecast expected no recovery.
    forecast_seconds: Option<u64>,
}

/// A Job that lost a running pod.
#[derive(Serialize)]
struct InterruptedJob {
    workload: WorkloadId,
    /// An Event reports that the Job has failed.
    failed: bool,
}

impl Summary {
    pub(crate) async fn read(session: &Session<'_>, state: &State<'_>) -> Self {
        let plan = state.recheck.accepted;
        let mut outages = session.cache.availability.outages();
        // A workload that was deleted or scaled to zero after its move is not down.
        outages.retain(|workload, _| match session.cache.scale(workload) {
            Some(scale) => scale.replicas > 0,
            None => !matches!(workload.kind(), "Deployment" | "StatefulSet"),
        });
        let workloads = outages.into_iter().map(|(workload, outages)| Downtime {
            observed_seconds: outages.without_pod.seconds(),
            below_majority_seconds: outages.below_majority.seconds(),
            ongoing: outages.without_pod.since.is_some(),
            still_below_majority: outages.below_majority.since.is_some(),
            forecast_seconds: plan.downtime.get(&workload).copied().unwrap_or(Some(0)),
            workload,
        });
        let mut workloads: Vec<Downtime> = workloads.collect();
        workloads.sort_by_key(|one| {
            Reverse((
                one.ongoing,
                one.observed_seconds,
                one.below_majority_seconds,
            ))
        });
        let jobs = session
            .shared
            .jobs
            .take()
            .into_iter()
            .map(|workload| InterruptedJob {
                workload,
                failed: false,
            });
        let mut summary = Self {
            finished: state.nodes().finished.clone(),
            remaining: state.nodes().queued.clone(),
            skipped: state.nodes().skipped.clone(),
            cordoned: Vec::new(),
            workloads,
            jobs: jobs.collect(),
        };
        if let Err(stop) = summary
            .read_cluster(&mut session.protected(READ_SECONDS), &plan.nodes)
            .await
        {
            session
                .warn(format!("the summary omits cordoned nodes and failed Jobs, because they cannot be read: {stop}"));
        }
        summary
    }

    async fn read_cluster(
        &mut self,
        session: &mut Session<'_>,
        selected: &[String],
    ) -> Result<(), Stop> {
        #[derive(Deserialize)]
        struct Reason {
            #[serde(default)]
            reason: String,
        }
        let cordoned = session
            .retry(async |client, _| node::cordoned(client).await)
            .await?;
        self.cordoned = selected
            .iter()
            .filter(|name| cordoned.contains(*name))
            .cloned()
            .collect();
        for job in &mut self.jobs {
            let (namespace, name) = job.workload.path().split_once('/').unwrap_or_default();
            let fields = format!(
                "involvedObject.kind=Job,involvedObject.namespace={namespace},involvedObject.name={name}"
            );
            let events = session
                .retry(async |client, _| node::select::<Event, Reason>(client, &fields).await)
                .await?;
            job.failed = events
                .iter()
                .any(|event| JOB_FAILURES.contains(&&*event.reason));
        }
        Ok(())
    }

    fn write_problems(&self, page: &mut Page) {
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
            Row::new([
                one.workload.to_string(),
                observed,
                one.forecast_seconds
                    .map_or("indefinite".to_owned(), duration),
            ])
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
            self.finished.len() + self.remaining.len() + self.skipped.len(),
            "node",
        );
        page.heading(&format!("Finished {} of {total}.", self.finished.len()), "");
        let unaffected = self
            .workloads
            .iter()
            .filter(|one| one.observed_seconds + one.below_majority_seconds == 0)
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
            ("Remaining", &self.remaining),
        ] {
            if !nodes.is_empty() {
                page.verbatim(0, &format!("{title}: {}", nodes.join(" ")));
            }
        }
        if !self.remaining.is_empty() && self.finished.len() + self.cordoned.len() > 0 {
            page.paragraph(0, "To continue, run the same command.");
        }
    }
}
