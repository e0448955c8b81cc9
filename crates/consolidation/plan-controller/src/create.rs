//! Creates the ConsolidationPlan.

use crate::resource::{ConsolidationPlan, NAME, OBJECT};
use k8s_openapi::Resource as _;
use kube::{Api, Client};

use belay_client::call::{ApplyError, belay_post_params, with_timeout};
use belay_writes::Applier;

/// Returns the ConsolidationPlan, and creates it first if it does not exist.
pub async fn ensure(client: &Client, applier: &Applier) -> Result<ConsolidationPlan, ApplyError> {
    let api: Api<ConsolidationPlan> = Api::all(client.clone());
    if let Some(existing) = with_timeout(OBJECT.to_owned(), api.get_opt(NAME)).await? {
        return Ok(existing);
    }

    let empty_plan = ConsolidationPlan::empty();
    let params = belay_post_params();
    let write = api.create(&params, &empty_plan);
    let result = applier
        .write(ConsolidationPlan::KIND, OBJECT.to_owned(), write)
        .await;
    match result {
        Err(ApplyError::Conflict { .. }) => with_timeout(OBJECT.to_owned(), api.get(NAME)).await,
        created => created,
    }
}
