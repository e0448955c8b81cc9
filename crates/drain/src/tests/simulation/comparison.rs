//! Compares a run without faults with its forecast. That keeps the rules equal that both have.

use anyhow::{Context as _, ensure};
use belay_forecast::{FindingReason, Forecast};

use super::Simulation;
use crate::tests::scenario::Seconds;

impl Simulation {
    pub(super) fn compare_with(&mut self, forecast: &Forecast) -> anyhow::Result<()> {
        for name in self.referee.interrupted_workloads() {
            let is_forecast = forecast.findings.iter().any(|finding| {
                let is_outage = matches!(
                    finding.reason,
                    FindingReason::NoReplicaLeft | FindingReason::WebhookLosesBackends
                );
                is_outage && finding.workload.ends_with(&format!("/{name}"))
            });
            ensure!(is_forecast, "forecast: it lacks the outage of {name}");
        }

        // No object shows how long a Job runs.
        if self.model.apps.iter().any(|app| app.workload.is_task()) {
            return Ok(());
        }
        let estimate = forecast
            .estimated_seconds
            .context("forecast: it is blocked")? as Seconds;
        let duration = self.model.now;
        self.model.log(format!(
            "the run took {duration} s, and its forecast {estimate} s"
        ));
        ensure!(
            duration <= 2 * estimate && estimate <= 2 * duration,
            "forecast: the run took {duration} s instead of {estimate} s"
        );
        Ok(())
    }
}
