//! Live reads of what constrains a pod's node: its selector, its affinity and its volumes.

use belay_objects::{HandoverSpec, NodeConstraint, PersistentVolumeSpec};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::ListParams;
use kube::{Api, Client, Resource};
use serde::Deserialize;

use crate::subset::NodeSubset;

/// A Pod, with the fields that constrain its node.
#[derive(Resource, Deserialize, Clone, Debug)]
#[resource(inherit = Pod)]
pub(super) struct PodPlacement {
    pub(super) metadata: ObjectMeta,
    #[serde(default)]
    pub(super) spec: HandoverSpec,
}

/// A PersistentVolume, with its node affinity.
#[derive(Resource, Deserialize, Clone, Debug)]
#[resource(inherit = PersistentVolume)]
struct VolumePlacement {
    metadata: ObjectMeta,
    #[serde(default)]
    spec: PersistentVolumeSpec,
}

/// Returns whether `node` is the only one that an unscheduled pod can use.
pub(super) async fn member_needs_node(
    client: &Client,
    namespace: &str,
    name: &str,
    node: &str,
) -> kube::Result<bool> {
    let pods = Api::<PodPlacement>::namespaced(client.clone(), namespace);
    let Some(pod) = pods.get_opt(name).await? else {
        return Ok(false);
    };
    needs_node(client, namespace, &pod.spec, node).await
}

/// Returns whether the [`NodeConstraint`] of the pod and its bound volumes specifies `node`, or matches only `node`.
pub(super) async fn needs_node(
    client: &Client,
    namespace: &str,
    pod: &HandoverSpec,
    node: &str,
) -> kube::Result<bool> {
    // `claims` omits generic ephemeral volumes. They are deleted with the pod, so they do not constrain a replacement.
    let reads: Vec<_> = pod
        .claims()
        .map(|claim| bound_volume(client, namespace, claim))
        .collect();
    let volumes = try_join_all(reads).await?;

    let own = NodeConstraint::new(&pod.node_selector, &pod.affinity);
    let constraint = volumes
        .iter()
        .flatten()
        .map(|volume| &volume.spec)
        .fold(own, NodeConstraint::with_volume);
    if constraint.specifies(node) {
        return Ok(true);
    }

    // A second node is enough to show that the pod is not limited to one.
    let params = ListParams::default()
        .labels(&constraint.label_selector())
        .limit(2);
    let api = Api::<NodeSubset>::all(client.clone());
    let nodes = api.list_metadata(&params).await?.items;
    Ok(matches!(&nodes[..], [only] if only.metadata.name.as_deref() == Some(node)))
}

/// Reads the volume of a claim. Returns `None` if the claim is unbound, or if either does not exist.
async fn bound_volume(
    client: &Client,
    namespace: &str,
    claim: &str,
) -> kube::Result<Option<VolumePlacement>> {
    let claims = Api::<PersistentVolumeClaim>::namespaced(client.clone(), namespace);
    let claim = claims.get_opt(claim).await?;

    match claim.and_then(|claim| claim.spec?.volume_name) {
        Some(name) if !name.is_empty() => Api::all(client.clone()).get_opt(&name).await,
        _ => Ok(None),
    }
}
