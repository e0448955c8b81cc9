//! Dry runs of the writes that start a handover. They use the patches of the real writes, but neither their rate limit
//! nor their metrics.

use belay_holds::action::{Action, Detachment, HoldLabels};
use belay_holds::view::{ObjectRef, ScalerKind};
use kube::api::Patch;

use super::patches::template_patch;
use super::pods::try_held_pod;
use super::surges::surge_patch;
use super::{Applier, describe_pod, scaler_display_name};
use belay_cache::held_pod;
use belay_client::call::{ApplyError, FIELD_MANAGER, patch_params_for, with_timeout};

impl Applier {
    /// Sends an action from [`belay_holds::handover::dry_run`] through authorization and admission, without storing
    /// it. An action other than `PatchTemplate`, `Surge` or `MarkPod` is rejected without a request.
    pub async fn dry_run(&self, action: &Action) -> Result<(), ApplyError> {
        let result = match action {
            Action::PatchTemplate {
                deployment,
                slot,
                records,
                raise_min_ready_from,
                field_manager,
            } => {
                let patch =
                    template_patch(deployment, slot.as_deref(), records, *raise_min_ready_from);
                let manager = field_manager.as_deref();
                self.try_scaler_patch(ScalerKind::Deployment, deployment, patch, manager)
                    .await
            }
            Action::Surge {
                scaler_kind,
                object,
                number,
                record,
                field_manager,
            } => {
                let patch = surge_patch(*scaler_kind, object, *number, record.as_ref());
                let manager = field_manager.as_deref();
                self.try_scaler_patch(*scaler_kind, object, patch, manager)
                    .await
            }
            Action::MarkPod {
                pod,
                labels,
                detach,
            } => self.try_mark(pod, *labels, detach.as_ref()).await,
            _ => Err(ApplyError::Refused {
                object: "a handover".to_owned(),
                message: "this write has no dry run".to_owned(),
            }),
        };
        result.map_err(|error| self.allow_for_upgrade(error))
    }

    async fn try_scaler_patch(
        &self,
        scaler_kind: ScalerKind,
        object: &ObjectRef,
        patch: serde_json::Value,
        manager: Option<&str>,
    ) -> Result<(), ApplyError> {
        let display_name = scaler_display_name(scaler_kind, object);
        let resource = self.served_scaler(scaler_kind, &display_name)?;
        let api = resource.api(&self.client, &object.namespace);

        let params = patch_params_for(manager.unwrap_or(FIELD_MANAGER)).dry_run();
        let patch = Patch::Merge(patch);
        let trial = api.patch_metadata(&object.name, &params, &patch);
        with_timeout(display_name, trial).await?;
        Ok(())
    }

    async fn try_mark(
        &self,
        pod: &ObjectRef,
        labels: HoldLabels,
        detach: Option<&Detachment>,
    ) -> Result<(), ApplyError> {
        let trial = try_held_pod(&self.client, pod, |meta| {
            held_pod::mark(meta, labels, detach)
        });
        with_timeout(describe_pod(pod), trial).await
    }
}
