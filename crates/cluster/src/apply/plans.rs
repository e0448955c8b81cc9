//! Creates the ConsolidationPlan.

use belay_api::ConsolidationPlan;
use belay_api::consolidation_plan::{NAME, OBJECT};
use k8s_openapi::Resource as _;
use kube::api::PostParams;
use kube::{Api, Client};

use super::{Applier, ApplyError, FIELD_MANAGER, with_timeout};

/// Returns the ConsolidationPlan, and creates it first if it does not exist.
pub async fn ensure(client: &Client, applier: &Applier) -> Result<ConsolidationPlan, ApplyError> {
    let api: Api<ConsolidationPlan> = Api::all(client.clone());
    if let Some(found) = with_timeout(OBJECT.to_owned(), api.get_opt(NAME)).await? {
        return Ok(found);
    }
    let new = ConsolidationPlan::empty();
    let params = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
    match applier.write(ConsolidationPlan::KIND, OBJECT.to_owned(), api.create(&params, &new)).await {
        Err(ApplyError::Conflict { .. }) => with_timeout(OBJECT.to_owned(), api.get(NAME)).await,
        created => created,
    }
}
