//! Reads and writes one node, and reads what is on it. These reads bypass the cache, because they decide when a node is empty.

use std::collections::BTreeSet;
use std::time::Duration;

use belay_cluster::apply::{ApplyError, belay_patch_params, with_custom_timeout, with_timeout};
use belay_cluster::client::nodes;
use belay_cluster::live::commands::read;
use belay_core::labels::EXCLUDE_FROM_LOAD_BALANCERS;
use belay_objects::{Node, Pod};
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{ApiResource, DynamicObject, ListParams, Patch};
use kube::{Api, Client, Resource};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};

/// The namespace of the Leases that kubelets renew.
pub(crate) const LEASE_NAMESPACE: &str = "kube-node-lease";

/// The annotation of a Node that `belay drain` is working on.
pub(crate) const CLAIM_ANNOTATION: &str = "belay.dev/drain";

/// The annotation that records how far the maintenance of a Node has advanced.
pub(crate) const PROGRESS_ANNOTATION: &str = "belay.dev/drain-progress";

/// The value of [`EXCLUDE_FROM_LOAD_BALANCERS`], which shows that `belay drain` has set it.
const EXCLUDED_BY_DRAIN: &str = "belay-drain";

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

pub(crate) async fn metadata(
    client: &Client,
    name: &str,
) -> Result<Option<ObjectMeta>, ApplyError> {
    Ok(
        with_timeout(format!("Node {name}"), nodes(client).get_metadata_opt(name))
            .await?
            .map(|node| node.metadata),
    )
}

pub(crate) async fn get(client: &Client, name: &str) -> Result<Option<Node>, ApplyError> {
    Ok(with_boot_id(client, name).await?.map(|(node, _)| node))
}

/// Returns a node with `status.nodeInfo.bootID`, if the kubelet reports one.
pub(crate) async fn with_boot_id(
    client: &Client,
    name: &str,
) -> Result<Option<(Node, Option<String>)>, ApplyError> {
    #[derive(Deserialize)]
    struct NodeInfo {
        #[serde(rename = "bootID")]
        boot_id: String,
    }
    let request = async {
        let Some(object) = nodes(client).get_opt(name).await? else {
            return Ok(None);
        };
        let info = NodeInfo::deserialize(&object.data["status"]["nodeInfo"]).ok();
        Ok(Some((
            read(&object)?,
            info.map(|info| info.boot_id).filter(|id| !id.is_empty()),
        )))
    };
    with_timeout(format!("Node {name}"), request).await
}

/// Applies a merge patch. Returns `None` if the node was deleted.
pub(crate) async fn patch(
    client: &Client,
    name: &str,
    patch: &Value,
) -> Result<Option<ObjectMeta>, ApplyError> {
    let (api, params) = (nodes(client), belay_patch_params());
    match with_timeout(
        format!("Node {name}"),
        api.patch_metadata(name, &params, &Patch::Merge(patch)),
    )
    .await
    {
        Err(ApplyError::Gone { .. }) => Ok(None),
        result => result.map(|node| Some(node.metadata)),
    }
}

/// Adds a cordon, or its removal, to a merge patch.
pub(crate) fn with_cordon(mut changes: Value, is_cordoned: bool) -> Value {
    changes["spec"] = json!({"unschedulable": is_cordoned.then_some(true)});
    changes
}

/// Cordons or uncordons a node. Returns whether it exists.
pub(crate) async fn set_cordon(
    client: &Client,
    name: &str,
    is_cordoned: bool,
) -> Result<bool, ApplyError> {
    Ok(patch(client, name, &with_cordon(json!({}), is_cordoned))
        .await?
        .is_some())
}

/// Returns when the node's kubelet last renewed its Lease, by the kubelet's clock.
pub(crate) async fn heartbeat(
    client: &Client,
    name: &str,
) -> Result<Option<Timestamp>, ApplyError> {
    let api = Api::<Lease>::namespaced(client.clone(), LEASE_NAMESPACE);
    let lease = with_timeout(format!("Lease {LEASE_NAMESPACE}/{name}"), api.get_opt(name)).await?;
    Ok(lease
        .and_then(|lease| lease.spec?.renew_time)
        .map(|time| time.0))
}

/// Lists the objects of kind `K` that match a field selector, in all namespaces.
pub(crate) async fn select<K: Resource<DynamicType = ()>, T: DeserializeOwned>(
    client: &Client,
    fields: &str,
) -> Result<Vec<T>, ApplyError> {
    let api = Api::<DynamicObject>::all_with(client.clone(), &ApiResource::erase::<K>(&()));
    let list = async {
        api.list(&ListParams::default().fields(fields))
            .await?
            .iter()
            .map(read)
            .collect()
    };
    with_custom_timeout(LIST_TIMEOUT, format!("the {}", K::plural(&())), list).await
}

pub(crate) async fn pods(client: &Client, name: &str) -> Result<Vec<Pod>, ApplyError> {
    select::<core::v1::Pod, _>(client, &format!("spec.nodeName={name}")).await
}

pub(crate) async fn cordoned(client: &Client) -> Result<BTreeSet<String>, ApplyError> {
    let nodes: Vec<Node> = select::<core::v1::Node, _>(client, "spec.unschedulable=true").await?;
    Ok(nodes.into_iter().map(|node| node.metadata.name).collect())
}

/// Returns whether an object of kind `K` matches a field selector.
pub(crate) async fn exists<K: Resource<DynamicType = ()>>(
    client: &Client,
    fields: &str,
) -> Result<bool, ApplyError> {
    Ok(!select::<K, IgnoredAny>(client, fields).await?.is_empty())
}

/// Returns whether a Service has the type `LoadBalancer`. A field selector would need Kubernetes 1.31, and users drain
/// older clusters to upgrade them.
pub(crate) async fn has_load_balancer(client: &Client) -> Result<bool, ApplyError> {
    #[derive(Deserialize)]
    struct Service {
        spec: ServiceSpec,
    }
    #[derive(Deserialize)]
    struct ServiceSpec {
        #[serde(rename = "type", default)]
        type_: String,
    }
    Ok(select::<core::v1::Service, Service>(client, "")
        .await?
        .iter()
        .any(|service| service.spec.type_ == "LoadBalancer"))
}

fn exclusion(node: &ObjectMeta) -> Option<&str> {
    Some(node.labels.as_ref()?.get(EXCLUDE_FROM_LOAD_BALANCERS)?)
}

/// Applies a merge patch, and with it sets or removes the label that takes a node out of external load balancers. Another
/// client's label is not modified. Returns whether the node had or has Belay's label, or `None` if it was deleted.
pub(crate) async fn set_exclusion(
    client: &Client,
    name: &str,
    is_excluded: bool,
    mut changes: Value,
) -> Result<Option<bool>, ApplyError> {
    let Some(node) = metadata(client, name).await? else {
        return Ok(None);
    };
    let is_own = is_excluded_by_drain(&node) || (is_excluded && exclusion(&node).is_none());
    if is_own {
        changes["metadata"]["resourceVersion"] = json!(node.resource_version);
        changes["metadata"]["labels"] =
            json!({EXCLUDE_FROM_LOAD_BALANCERS: is_excluded.then_some(EXCLUDED_BY_DRAIN)});
    }
    Ok(patch(client, name, &changes).await?.map(|_| is_own))
}

pub(crate) fn is_excluded_by_drain(node: &ObjectMeta) -> bool {
    exclusion(node) == Some(EXCLUDED_BY_DRAIN)
}

/// Returns the keys that `belay drain` has left on a node, and the merge patch that removes them.
pub fn leftovers(node: &ObjectMeta) -> (Vec<&'static str>, Value) {
    let mut keys = vec![CLAIM_ANNOTATION, PROGRESS_ANNOTATION];
    keys.retain(|key| {
        node.annotations
            .as_ref()
            .is_some_and(|annotations| annotations.contains_key(*key))
    });
    let mut metadata = json!({"annotations": {CLAIM_ANNOTATION: null, PROGRESS_ANNOTATION: null}});
    if is_excluded_by_drain(node) {
        keys.push(EXCLUDE_FROM_LOAD_BALANCERS);
        metadata["labels"] = json!({EXCLUDE_FROM_LOAD_BALANCERS: null});
    }
    (keys, json!({"metadata": metadata}))
}

/// Returns whether these keys of a node are its [`leftovers`]. The label is never set without an annotation.
pub fn has_left(keys: &[impl AsRef<str>]) -> bool {
    keys.iter()
        .any(|key| [CLAIM_ANNOTATION, PROGRESS_ANNOTATION].contains(&key.as_ref()))
}
