//! Observes what can stop a command after its evictions have started: budgets, excluded namespaces, and pods without a
//! node.

mod evaluation;

use crate::live::unscheduled_pods;
use belay_client::call::ApplyError;
use belay_client::clock::Clock;
use belay_execute_steps::{Clearance, Execution, ObservedState, PodView, Reason, Step, Withdrawal};
use belay_kube_rules::labels::is_ignored;
use belay_objects::Kind;
use belay_plan::PlanOptions;
use belay_plan_controller::exclusions::namespace_exclusions;
use jiff::Timestamp;

pub use self::evaluation::Evaluation;
use super::Controller;
use super::observe::read_cache;
use super::replacements::unreplaced_workload;
use super::validate::withdrawal;
use belay_controllers::Shared;
use belay_plan_controller::Planner;

/// What the leader remembers about a command's evictions. A new leader starts without it.
#[derive(Default)]
pub(super) struct EvictionProgress {
    paused_since: Option<Timestamp>,
    evaluation: Option<Evaluation>,
}

impl EvictionProgress {
    /// Records the start or the end of a pause, and logs the start.
    fn record_clearance(&mut self, execution: &Execution, clearance: &Clearance) {
        let Clearance::Paused(why) = clearance else {
            self.paused_since = None;
            return;
        };
        if self.paused_since.is_none() {
            tracing::info!(nodes = ?execution.nodes(), why, "pausing the evictions of a consolidation");
            self.paused_since = Some(Clock::wall());
        }
    }
}

impl Controller {
    /// While the command has reversible evictions, adds its clearance, the first workload that lacks replacement pods,
    /// and the pods without a node. Otherwise adds only the pods without a node, and only if they are cached.
    pub(super) async fn observe_evictions(
        &mut self,
        observed: &mut ObservedState,
    ) -> Result<(), ApplyError> {
        let execution = match &observed.execution {
            Some(execution) if has_reversible_evictions(execution, observed) => execution,
            _ => {
                let unscheduled = self.unscheduled.list().unwrap_or_default();
                observed.pods.extend(unscheduled);
                return Ok(());
            }
        };

        observed.unreplaced = unreplaced_workload(
            &self.shared.client,
            &self.planner,
            execution,
            &observed.pods,
        )
        .await;

        let have_all_pods_moved =
            execution.remaining(&observed.pods).next().is_none() && observed.unreplaced.is_none();
        // Once all pods have moved, a lagging or failing watch could hide a pod that must delay the nodes' deletion.
        let unscheduled = match self.unscheduled.list() {
            Some(cached) if !have_all_pods_moved => cached,
            _ => unscheduled_pods(&self.shared.client).await?,
        };
        observed.pods.extend(unscheduled);

        let progress = self.evicting.entry(execution.id().to_owned()).or_default();
        observed.clearance = clearance(
            &self.shared,
            &self.planner,
            &self.options,
            execution,
            &observed.pods,
            &mut progress.evaluation,
        )
        .await;
        progress.record_clearance(execution, &observed.clearance);
        observed.paused_since = progress.paused_since;
        Ok(())
    }
}

/// Returns whether the command's evictions have started, and it could still be withdrawn to keep one of its nodes.
fn has_reversible_evictions(execution: &Execution, observed: &ObservedState) -> bool {
    execution.evicting_since.is_some()
        && execution.step != Step::Withdrawing
        && execution
            .sources
            .iter()
            .any(|source| observed.is_live(source))
}

/// Returns a withdrawal if the user has excluded the namespace of a pod that the command has yet to evict.
fn excluded_pod(
    shared: &Shared,
    planner: &Planner,
    execution: &Execution,
    pods: &[PodView],
) -> Option<Withdrawal> {
    let exclusions = namespace_exclusions(&shared.settings.load());
    for (_, pod) in execution.remaining(pods) {
        let namespace = &pod.object.namespace;
        let has_ignore_label = planner
            .object(Kind::Namespace, namespace)
            .is_some_and(|object| is_ignored(&object.metadata().labels));

        if !pod.is_terminating
            && let Some(exclusion) = exclusions.of(namespace, has_ignore_label)
        {
            let message = exclusion.explain(&format!("{namespace}/{}", pod.object.name));
            return Some(Reason::NoCandidate.because(message));
        }
    }
    None
}

/// Returns whether the namespaces and the NodePools allow the command now, and updates the command's `last` evaluation.
/// The evaluation does not run on the planner's thread, where a search could delay it.
pub(super) async fn clearance(
    shared: &Shared,
    planner: &Planner,
    options: &PlanOptions,
    execution: &Execution,
    pods: &[PodView],
    last: &mut Option<Evaluation>,
) -> Clearance {
    if let Some(withdrawal) = excluded_pod(shared, planner, execution, pods) {
        return Clearance::Revoked(withdrawal);
    }

    let planner = planner.clone();
    let options = options.clone();
    let nodes = execution.nodes();
    let previous = last.take();
    let read = move || {
        let entries = |kind| planner.entries(kind);
        let evaluation = Evaluation::current(previous, &entries, &Clock::wall, &options, nodes)?;
        planner.is_synced().then_some(evaluation)
    };
    *last = read_cache(read).await;

    let Some(evaluation) = last else {
        return Clearance::Paused(
            "Belay cannot read the NodePools and their nodes; check its controller logs".to_owned(),
        );
    };
    match evaluation.pause.clone() {
        Ok(None) => Clearance::Granted,
        Ok(Some(why)) => Clearance::Paused(why),
        Err(invalid) => Clearance::Revoked(withdrawal(invalid)),
    }
}
