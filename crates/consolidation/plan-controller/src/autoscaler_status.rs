//! Reads Cluster Autoscaler's status ConfigMap, which has the minimum and maximum size of each node group.

#[cfg(test)]
mod tests;

use belay_client::call::{ApplyError, with_timeout};
use belay_objects::AutoscalerGroup;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Api, Client};

const NAMESPACE: &str = "kube-system";
const NAME: &str = "cluster-autoscaler-status";

/// Reads the status. Returns `None` if it does not exist or access is denied, and `previous` on any other error.
///
/// The result has only the node groups' names and sizes, because Cluster Autoscaler rewrites the timestamps in its
/// status every 10 seconds.
pub(super) async fn read(client: &Client, previous: Option<String>) -> Option<String> {
    let api: Api<ConfigMap> = Api::namespaced(client.clone(), NAMESPACE);
    match with_timeout(format!("ConfigMap {NAMESPACE}/{NAME}"), api.get_opt(NAME)).await {
        Ok(config_map) => {
            let data = config_map?.data?;
            let groups = AutoscalerGroup::from_status(data.get("status")?);
            Some(AutoscalerGroup::to_status(&groups))
        }
        Err(error) => {
            tracing::debug!(%error, "cannot read Cluster Autoscaler's status");
            match error {
                ApplyError::Forbidden { .. } => None,
                _ => previous,
            }
        }
    }
}
