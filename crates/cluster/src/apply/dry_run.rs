//! Dry runs of the writes that start a handover. They use the patches of the real writes, but neither their rate limit
//! nor their metrics.

use belay_decide::action::Action;
use belay_decide::view::ScalerKind;
use kube::api::Patch;

use super::call::patch_params_for;
use super::patches::template_patch;
use super::pods::try_held_pod;
use super::surges::surge_patch;
use super::{Applier, ApplyError, FIELD_MANAGER, describe_pod, scaler_display_name, with_timeout};
use crate::held_pod;

impl Applier {
    /// Sends an action from [`belay_decide::policy_status::trial`] through authorization and admission, without storing
    /// it. Any other action is rejected without a request.
    pub async fn dry_run(&self, action: &Action) -> Result<(), ApplyError> {
        let scaler = |kind, object| {
            let name = scaler_display_name(kind, object);
            self.served_scaler(kind, &name).map(|served| (served, name))
        };
        let ((kind, name), object, patch, manager) = match action {
            Action::PatchTemplate {
                deployment,
                slot,
                records,
                raise_min_ready_from,
                field_manager,
            } => {
                let patch =
                    template_patch(deployment, slot.as_deref(), records, *raise_min_ready_from);
                (
                    scaler(ScalerKind::Deployment, deployment)?,
                    deployment,
                    patch,
                    field_manager.as_deref(),
                )
            }
            Action::Surge {
                scaler_kind,
                object,
                number,
                record,
                field_manager,
            } => {
                let patch = surge_patch(*scaler_kind, object, *number, record.as_ref());
                (
                    scaler(*scaler_kind, object)?,
                    object,
                    patch,
                    field_manager.as_deref(),
                )
            }
            Action::MarkPod { pod, detach } => {
                let trial = try_held_pod(&self.client, pod, |meta| {
                    held_pod::mark(meta, detach.as_ref())
                });
                return with_timeout(describe_pod(pod), trial)
                    .await
                    .map_err(|error| self.allow_for_upgrade(error));
            }
            _ => {
                let message = "this write has no dry run".to_owned();
                return Err(ApplyError::Refused {
                    object: "a handover".to_owned(),
                    message,
                });
            }
        };
        let api = kind.api(&self.client, &object.namespace);
        let params = patch_params_for(manager.unwrap_or(FIELD_MANAGER)).dry_run();
        let result = with_timeout(
            name,
            api.patch_metadata(&object.name, &params, &Patch::Merge(patch)),
        )
        .await;
        result
            .map(drop)
            .map_err(|error| self.allow_for_upgrade(error))
    }
}
