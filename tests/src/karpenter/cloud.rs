//! What a cloud's controller manager does and the kwok provider does not: a Node whose machine is gone is deleted.
//!
//! Karpenter leaves that to it where a NodeClaim is deleted after its launch and before its node is registered
//! (`pkg/controllers/nodeclaim/lifecycle/controller.go`, `finalize`).

use std::time::Duration;

use k8s_openapi::api::core::v1::Node;
use kube::api::{DeleteParams, DynamicObject, ListParams};
use kube::{Api, Client, ResourceExt as _};

use super::pool::{POOL_LABEL, node_claims};

/// A cloud's looks every five seconds; tests wait for this one.
const PERIOD: Duration = Duration::from_secs(2);

/// Runs until it is dropped.
pub(super) async fn delete_nodes_without_machine(client: Client) {
    loop {
        // Tests take the API server away; one that misses a deletion says so itself.
        drop(sweep(&client).await);
        tokio::time::sleep(PERIOD).await;
    }
}

async fn sweep(client: &Client) -> kube::Result<()> {
    let nodes: Api<Node> = Api::all(client.clone());
    let claims: Api<DynamicObject> = Api::all_with(client.clone(), &node_claims());
    // The nodes first: each is younger than its NodeClaim.
    let launched = nodes.list_metadata(&ListParams::default().labels(POOL_LABEL)).await?;
    let claims = claims.list_metadata(&ListParams::default()).await?;
    for node in launched {
        // The provider's names are `kwok-CLAIM-…`; a NodeClaim names its node only once that is registered.
        let name = node.name_any();
        let is_orphan = |rest: &str| !claims.iter().any(|claim| rest.starts_with(&format!("{}-", claim.name_any())));
        if name.strip_prefix("kwok-").is_some_and(is_orphan) {
            nodes.delete(&name, &DeleteParams::default()).await?;
        }
    }
    Ok(())
}
