//! Dry runs of the writes that start a handover. They use the patches of the real writes, but neither their rate limit
//! nor their metrics.

use belay_holds::action::Action;

use super::patches::ScalerPatch;
use super::pods::try_held_pod;
use super::{Applier, describe_pod};
use belay_cache::held_pod;
use belay_client::call::{ApplyError, with_timeout};

impl Applier {
    /// Sends an action from [`belay_holds::handover::dry_run`] through authorization and admission, without storing it.
    pub async fn dry_run(&self, manager: Option<&str>, action: &Action) -> Result<(), ApplyError> {
        let result = if let Action::MarkPod {
            pod,
            labels,
            detach,
        } = action
        {
            let trial = try_held_pod(&self.client, pod, |meta| {
                held_pod::mark(meta, *labels, detach.as_ref())
            });
            with_timeout(describe_pod(pod), trial).await
        } else {
            let patch = ScalerPatch::of(action)?;
            let api = self.scaler_api(&patch)?;
            let trial = patch.send(&api, manager, true);
            with_timeout(patch.display_name(), trial).await.map(drop)
        };
        result.map_err(|error| self.allow_for_upgrade(error))
    }
}
