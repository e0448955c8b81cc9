//! Deletes Nodes whose machine is gone, as a cloud controller manager does. The kwok provider does not.
//!
//! Karpenter relies on this if a NodeClaim is deleted after launch but before its node has registered
//! (`pkg/controllers/nodeclaim/lifecycle/controller.go`, `finalize`).

use std::time::Duration;

use k8s_openapi::api::core::v1::Node;
use kube::api::{DeleteParams, DynamicObject, ListParams};
use kube::{Api, Client, ResourceExt as _};

use super::pool::{POOL_LABEL, node_claims};

/// Shorter than a cloud controller manager's five seconds, because tests wait for it.
const PERIOD: Duration = Duration::from_secs(2);

/// Deletes orphaned Nodes periodically until the future is dropped.
pub(super) async fn delete_nodes_without_machine(client: Client) {
    loop {
        // Errors are expected, because tests stop the API server. A test that needs a deletion fails without it.
        drop(sweep(&client).await);
        tokio::time::sleep(PERIOD).await;
    }
}

async fn sweep(client: &Client) -> kube::Result<()> {
    let nodes: Api<Node> = Api::all(client.clone());
    let claims: Api<DynamicObject> = Api::all_with(client.clone(), &node_claims());
    // List the nodes first, because each is created after its NodeClaim.
    let launched = nodes
        .list_metadata(&ListParams::default().labels(POOL_LABEL))
        .await?;
    let claims = claims.list_metadata(&ListParams::default()).await?;
    for node in launched {
        // Match by the name `kwok-CLAIM-…`, because a NodeClaim refers to its node only after registration.
        let name = node.name_any();
        let is_orphan = |rest: &str| {
            !claims
                .iter()
                .any(|claim| rest.starts_with(&format!("{}-", claim.name_any())))
        };
        if name.strip_prefix("kwok-").is_some_and(is_orphan) {
            nodes.delete(&name, &DeleteParams::default()).await?;
        }
    }
    Ok(())
}
