//! A running Job delays only its own node. The expected exit code of a scenario checks the other waits.

use anyhow::{bail, ensure};

use super::Referee;
use crate::tests::model::Model;
use crate::tests::scenario::Seconds;
use crate::tests::workload::Kind;

/// In a healthy cluster, only a Job or a command keeps a run silent for this long.
const SILENCE: Seconds = 150;

impl Referee {
    pub(super) fn check_job_delays_only_its_node(&self, model: &Model) -> anyhow::Result<()> {
        let is_silent = model.now - self.attempt.latest_event_at.max(self.disturbed_at) == SILENCE;
        if !is_silent || !self.attempt.in_maintenance.is_empty() || !self.is_cluster_healthy(model)
        {
            return Ok(());
        }
        let tasks: Vec<_> = model
            .pods
            .iter()
            .filter(|pod| pod.workload.is_task() && pod.is_active())
            .collect();
        let [job] = tasks[..] else {
            return Ok(());
        };
        if job.workload.kind != Kind::Job
            || !self.selected.contains(&job.node)
            || self.has_passed(&job.node)
        {
            return Ok(());
        }

        ensure!(
            !self.flags.accepts(job.workload.name),
            "the run waits for the accepted Job of {}",
            job.name
        );
        ensure!(
            self.cordons.contains_key(&job.node),
            "{} is not cordoned while it waits for a Job",
            job.node
        );

        let can_overtake = self.flags.nodes.is_empty() && !self.flags.until;
        let has_capacity = model.nodes.iter().all(|node| node.name != "small");
        let waiting = self
            .selected
            .iter()
            .find(|name| !job.is_on(name) && !self.has_passed(name));
        if can_overtake
            && has_capacity
            && let Some(name) = waiting
        {
            bail!("the Job on {} delays {name}", job.node);
        }
        Ok(())
    }

    /// Returns whether nothing else has been a reason to wait.
    fn is_cluster_healthy(&self, model: &Model) -> bool {
        let since = model.now - SILENCE / 2;
        let mut pods = model.pods.iter().filter(|pod| !pod.is_terminal());
        self.selected.iter().all(|name| model.node(name).is_some())
            && model
                .nodes
                .iter()
                .all(|node| node.is_ready() && node.readiness_changed_at < since)
            && pods.all(|pod| pod.is_serving() && pod.readiness_changed_at < since)
            && model.apps.iter().all(|app| app.budget_closed_until < since)
    }
}
