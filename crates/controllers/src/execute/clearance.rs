//! Observes what can stop a command after its evictions have started: budgets, and pods without a node.

use belay_cluster::apply::ApplyError;
use belay_cluster::clock::Clock;
use belay_cluster::live::commands::unscheduled_pods;
use belay_decide::consolidation::{Clearance, Execution, ObservedState, Step};
use belay_objects::{Kind, Options};
use belay_plan_types::PlanOptions;
use belay_planner::{disregard_taint, eviction_pause};
use belay_simulate::builder::Builder;
use jiff::Timestamp;

use super::Controller;
use super::observe::read_cache;
use super::replacements::unreplaced_workload;
use super::validate::withdrawal;
use crate::plan::Planner;

/// The times in a command's [`ObservedState`]. A new leader starts them again.
#[derive(Default)]
pub(super) struct Progress {
    paused_since: Option<Timestamp>,
}

impl Controller {
    /// Adds the pods without a node. If Belay has evicted pods from a node that it has not deleted, adds the clearance.
    pub(super) async fn observe_evictions(&mut self, observed: &mut ObservedState) -> Result<(), ApplyError> {
        let is_reversible = |execution: &&Execution| {
            execution.evicting_since.is_some()
                && execution.step != Step::Withdrawing
                && execution.sources.iter().any(|source| observed.is_live(source))
        };
        let Some(execution) = observed.execution.as_ref().filter(is_reversible) else {
            observed.pods.extend(self.unscheduled.list().unwrap_or_default());
            return Ok(());
        };
        observed.unreplaced = unreplaced_workload(&self.shared.client, &self.planner, execution, &observed.pods).await;
        let has_moved = execution.remaining(&observed.pods).next().is_none() && observed.unreplaced.is_none();
        // The deletion of the nodes must not depend on a watch, which can lag or fail.
        observed.pods.extend(match self.unscheduled.list().filter(|_| !has_moved) {
            Some(pods) => pods,
            None => unscheduled_pods(&self.shared.client).await?,
        });
        observed.clearance = clearance(&self.planner, &self.options, execution).await;
        let progress = self.evicting.entry(execution.id().to_owned()).or_default();
        if let (None, Clearance::Paused(why)) = (progress.paused_since, &observed.clearance) {
            tracing::info!(nodes = ?execution.nodes(), why, "pausing the evictions of a consolidation");
        }
        let is_paused = matches!(observed.clearance, Clearance::Paused(_));
        progress.paused_since = is_paused.then(|| progress.paused_since.unwrap_or_else(Clock::wall));
        observed.paused_since = progress.paused_since;
        Ok(())
    }
}

/// Builds a model without pods. It does not use the planner's thread, on which a search could delay it.
pub(super) async fn clearance(planner: &Planner, options: &PlanOptions, execution: &Execution) -> Clearance {
    let (planner, options, nodes) = (planner.clone(), options.clone(), execution.nodes());
    let read = move || {
        let mut builder = Builder::default();
        // The NodePools are read last, so that their budgets are as recent as possible.
        for kind in [Kind::Node, Kind::NodeClaim, Kind::NodePool] {
            let objects = planner.objects(kind);
            // A starting API server can briefly deny a kind, or not serve it.
            objects.first()?;
            builder.mark_read(kind);
            for mut object in objects {
                disregard_taint(&mut object, &nodes);
                builder.add_object(object);
            }
        }
        planner
            .is_synced()
            .then(|| eviction_pause(&builder.finish(Clock::wall(), Options::default()), &options, &nodes))
    };
    match read_cache(read).await {
        Some(Ok(pause)) => pause.map_or(Clearance::Granted, Clearance::Paused),
        Some(Err(invalid)) => Clearance::Revoked(withdrawal(invalid)),
        None => {
            Clearance::Paused("Belay cannot read the NodePools and their nodes; check its controller logs".to_owned())
        }
    }
}
