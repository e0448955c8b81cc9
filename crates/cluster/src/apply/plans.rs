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
    if let Some(existing) = with_timeout(OBJECT.to_owned(), api.get_opt(NAME)).await? {
        return Ok(existing);
    }
    let empty_plan = ConsolidationPlan::empty();
    let params = PostParams {
        field_manager: Some(FIELD_MANAGER.to_owned()),
        ..PostParams::default()
    };
    match applier
        .write(
            ConsolidationPlan::KIND,
            OBJECT.to_owned(),
            api.create(&params, &empty_plan),
        )
        .await
    {
        Err(ApplyError::Conflict { .. }) => with_timeout(OBJECT.to_owned(), api.get(NAME)).await,
        created => created,
    }
}
