//! Reads and writes one node, and reads what is on it. These reads bypass the cache, because they decide when a node is empty.

use std::collections::BTreeSet;
use std::time::Duration;

use belay_cluster::apply::{ApplyError, belay_patch_params, with_custom_timeout, with_timeout};
use belay_cluster::client::nodes;
use belay_cluster::live::commands::read;
use belay_objects::{Node, PersistentVolumeClaim, Pod, VolumeAttachment};
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::{core, storage};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{ApiResource, DynamicObject, ListParams, Patch};
use kube::{Api, Client, Resource};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// The namespace of the Leases that kubelets renew.
pub(crate) const LEASE_NAMESPACE: &str = "kube-node-lease";

/// The API server's own default limit for a request.
const LIST_TIMEOUT: Duration = Duration::from_mins(1);

pub(crate) async fn list(client: &Client) -> Result<Vec<ObjectMeta>, ApplyError> {
    let listed = nodes(client).list_metadata(&ListParams::default()).await;
    Ok(listed
        .map_err(|error| ApplyError::from_kube(error, "the nodes".to_owned()))?
        .into_iter()
        .map(|node| node.metadata)
        .collect())
}

pub(crate) async fn metadata(client: &Client, name: &str) -> Result<Option<ObjectMeta>, ApplyError> {
    Ok(with_timeout(format!("Node {name}"), nodes(client).get_metadata_opt(name)).await?.map(|node| node.metadata))
}

pub(crate) async fn get(client: &Client, name: &str) -> Result<Option<Node>, ApplyError> {
    with_timeout(format!("Node {name}"), async { nodes(client).get_opt(name).await?.as_ref().map(read).transpose() })
        .await
}

/// Applies a merge patch. Returns `None` if the node was deleted.
pub(crate) async fn patch(client: &Client, name: &str, patch: &Value) -> Result<Option<ObjectMeta>, ApplyError> {
    let (api, params) = (nodes(client), belay_patch_params());
    match with_timeout(format!("Node {name}"), api.patch_metadata(name, &params, &Patch::Merge(patch))).await {
        Err(ApplyError::Gone { .. }) => Ok(None),
        result => result.map(|node| Some(node.metadata)),
    }
}

/// Cordons or uncordons a node. Returns whether it exists.
pub(crate) async fn set_cordon(client: &Client, name: &str, is_cordoned: bool) -> Result<bool, ApplyError> {
    Ok(patch(client, name, &json!({"spec": {"unschedulable": is_cordoned.then_some(true)}})).await?.is_some())
}

/// Returns when the node's kubelet last renewed its Lease, by the kubelet's clock.
pub(crate) async fn heartbeat(client: &Client, name: &str) -> Result<Option<Timestamp>, ApplyError> {
    let api = Api::<Lease>::namespaced(client.clone(), LEASE_NAMESPACE);
    let lease = with_timeout(format!("Lease {LEASE_NAMESPACE}/{name}"), api.get_opt(name)).await?;
    Ok(lease.and_then(|lease| lease.spec?.renew_time).map(|time| time.0))
}

/// Lists the objects of kind `K` that match a field selector, in all namespaces.
async fn select<K: Resource<DynamicType = ()>, T: DeserializeOwned>(
    client: &Client,
    fields: &str,
) -> Result<Vec<T>, ApplyError> {
    let api = Api::<DynamicObject>::all_with(client.clone(), &ApiResource::erase::<K>(&()));
    let list = async { api.list(&ListParams::default().fields(fields)).await?.iter().map(read).collect() };
    with_custom_timeout(LIST_TIMEOUT, format!("the {}", K::plural(&())), list).await
}

pub(crate) async fn pods(client: &Client, name: &str) -> Result<Vec<Pod>, ApplyError> {
    select::<core::v1::Pod, _>(client, &format!("spec.nodeName={name}")).await
}

pub(crate) async fn cordoned(client: &Client) -> Result<BTreeSet<String>, ApplyError> {
    let nodes: Vec<Node> = select::<core::v1::Node, _>(client, "spec.unschedulable=true").await?;
    Ok(nodes.into_iter().map(|node| node.metadata.name).collect())
}

/// Returns the VolumeAttachments of a node that none of its pods uses.
pub(crate) async fn unused_attachments(client: &Client, name: &str) -> Result<Vec<String>, ApplyError> {
    let mut attachments: Vec<VolumeAttachment> = select::<storage::v1::VolumeAttachment, _>(client, "").await?;
    attachments.retain(|attachment| attachment.spec.node_name == name);
    let remaining = if attachments.is_empty() { Vec::new() } else { pods(client, name).await? };
    for Pod { metadata, spec, .. } in &remaining {
        for claim in spec.volumes.iter().filter_map(|volume| volume.claim_name(metadata)) {
            let fields = format!("metadata.namespace={},metadata.name={claim}", metadata.namespace);
            for claim in select::<core::v1::PersistentVolumeClaim, PersistentVolumeClaim>(client, &fields).await? {
                attachments
                    .retain(|attachment| attachment.spec.source.persistent_volume_name != claim.spec.volume_name);
            }
        }
    }
    Ok(attachments.into_iter().map(|attachment| attachment.metadata.name).collect())
}
