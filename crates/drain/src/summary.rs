//! The result of a run: each workload's time without a ready pod, and the state of the nodes.

use belay_core::wording::counted;
use belay_forecast::duration;
use belay_report::page::{HumanReadable, Page, Row};
use serde::Serialize;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Summary {
    pub(crate) finished: Vec<String>,
    pub(crate) remaining: Vec<String>,
    /// The selected nodes that are cordoned.
    pub(crate) cordoned: Vec<String>,
    pub(crate) workloads: Vec<Downtime>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Downtime {
    pub(crate) workload: String,
    pub(crate) observed_seconds: u64,
    /// The workload still has no ready pod.
    pub(crate) ongoing: bool,
    /// `None` if the forecast expected no recovery.
    pub(crate) forecast_seconds: Option<u64>,
}

impl HumanReadable for Summary {
    fn write(&self, page: &mut Page) {
        let total = counted(self.finished.len() + self.remaining.len(), "node");
        page.heading(&format!("Finished {} of {total}.", self.finished.len()), "");
        for (title, nodes) in [("Cordoned", &self.cordoned), ("Remaining", &self.remaining)] {
            if !nodes.is_empty() {
                page.verbatim(0, &format!("{title}: {}", nodes.join(" ")));
            }
        }
        if !self.finished.is_empty() && !self.remaining.is_empty() {
            page.paragraph(
                0,
                "The same command would repeat the finished nodes. To continue, name only the remaining ones.",
            );
        }
        let rows = self.workloads.iter().map(|one| {
            let observed = format!("{}{}", duration(one.observed_seconds), if one.ongoing { " so far" } else { "" });
            Row::new([one.workload.clone(), observed, one.forecast_seconds.map_or("indefinite".to_owned(), duration)])
        });
        if !self.workloads.is_empty() {
            page.gap();
            page.heading("Time without a ready pod", "");
            page.table(&["WORKLOAD", "OBSERVED", "FORECAST"], "", &rows.collect::<Vec<_>>());
        }
    }
}
