//! Reads a snapshot from a live cluster with the caller's permissions: paginated lists and Karpenter's metrics.

#[cfg(test)]
mod tests;

use belay_decide::view::GroupKind;
use belay_objects::Kind;
use belay_snapshot::{
    AUTOSCALER_STATUS, Cluster, ForecastHeader, Header, List, Lists, NOMINATED, PART_OF_LABEL,
    Progress, ReadError, RelatedKind, Unread, karpenter_metrics,
};
use futures::future::join_all;
use jiff::Timestamp;
use kube::api::{DynamicObject, ListParams};
use kube::core::{ApiResource, GroupVersionKind, Request};
use kube::{Api, Client};

use super::karpenter_metrics::scrape;
use crate::client::describe;
use crate::paging::read_pages;
use crate::watch::discovery::{Documents, look_up_with};

/// Maximum number of namespaces, other than kube-system, that are searched for Cluster Autoscaler's status.
const MAX_AUTOSCALER_NAMESPACES: usize = 3;

/// The kinds that only configure a cluster. No drain changes them, so reads with the same [`Documents`] list them once.
const SETTINGS: [&str; 9] = [
    Kind::StorageClass.name(),
    Kind::CsiDriver.name(),
    Kind::PriorityClass.name(),
    Kind::RuntimeClass.name(),
    Kind::DeviceClass.name(),
    Kind::ResourceClaimTemplate.name(),
    Kind::LimitRange.name(),
    RelatedKind::ValidatingWebhookConfiguration.name(),
    RelatedKind::MutatingWebhookConfiguration.name(),
];

/// Reads the cluster and the Belay configuration in `belay_namespace`. A kind that cannot be read is recorded in the
/// [header](Header::unread), and the other kinds are still read. The responses are counted in `progress`.
///
/// # Errors
/// Fails if the API server is unreachable or no kind can be read.
pub async fn read(
    client: &Client,
    belay_namespace: &str,
    now: Timestamp,
    progress: &Progress,
) -> kube::Result<Cluster> {
    let discovery = &Documents::new(client);
    let (header, mut lists) = read_lists(discovery, belay_namespace, now, progress).await?;
    let kind = RelatedKind::StatefulSet;
    let sets = list_kind(
        discovery,
        kind.group(),
        kind.name(),
        &ListParams::default(),
        progress,
    )
    .await;
    if let Err(error) = sets.and_then(|list| lists.add(list).map_err(invalid_response)) {
        lists.set_stateful_sets_error(describe(&error));
    }
    Ok(lists.finish(header))
}

/// Like [`read`], but reads all related kinds, not only StatefulSets. Failing to read one of those is not an error.
///
/// # Errors
/// Fails if [`read`] would.
pub async fn read_with_related(
    discovery: &Documents<'_>,
    belay_namespace: &str,
    now: Timestamp,
    progress: &Progress,
) -> kube::Result<Cluster> {
    let (mut header, mut lists) = read_lists(discovery, belay_namespace, now, progress).await?;
    let params = ListParams::default();
    let requests = RelatedKind::ALL
        .iter()
        .map(|kind| list_kind(discovery, kind.group(), kind.name(), &params, progress));
    let results = join_all(requests).await;
    let mut forecast = ForecastHeader {
        has_security_contexts: true,
        ..ForecastHeader::default()
    };
    for (kind, result) in RelatedKind::ALL.into_iter().zip(results) {
        let kind = kind.name().to_owned();
        match result.and_then(|list| lists.add(list).map_err(invalid_response)) {
            Ok(()) => {
                forecast.read.insert(kind);
            }
            Err(error) => forecast.unread.push(Unread {
                kind,
                message: describe(&error),
            }),
        }
    }
    header.forecast = Some(Box::new(forecast));
    Ok(lists.finish(header))
}

async fn read_lists(
    discovery: &Documents<'_>,
    belay_namespace: &str,
    now: Timestamp,
    progress: &Progress,
) -> kube::Result<(Header, Lists)> {
    let client = discovery.client;
    let mut header = Header::new(Some(now));
    header.server_version = Some(client.apiserver_version().await?.git_version);
    let mut all_lists = Lists::default();
    let lists = join_all(
        Kind::ALL
            .iter()
            .map(async |kind| (kind.name(), list(discovery, *kind, progress).await)),
    )
    .await;
    let labels = ListParams::default().labels(&format!("{}={}", PART_OF_LABEL.0, PART_OF_LABEL.1));
    let configuration = list_config_maps(client, belay_namespace, &labels, progress).await;
    let mut first_error = None;
    for (kind, result) in lists.into_iter().chain([("ConfigMap", configuration)]) {
        match result.and_then(|list| all_lists.add(list).map_err(invalid_response)) {
            Ok(()) => header.read.push(kind.to_owned()),
            Err(error) => {
                header.unread.push(Unread {
                    kind: kind.to_owned(),
                    message: describe(&error),
                });
                first_error.get_or_insert(error);
            }
        }
    }
    if let Some(error) = first_error.filter(|_| header.read.is_empty()) {
        return Err(error);
    }
    add_autoscaler_status(client, &mut all_lists, progress).await;
    Ok((header, all_lists))
}

/// Adds Cluster Autoscaler's status from the namespace of its pod, or from its default namespace. Ignores errors,
/// because the status is optional and many users cannot read ConfigMaps in these namespaces.
async fn add_autoscaler_status(client: &Client, lists: &mut Lists, progress: &Progress) {
    const DEFAULT_NAMESPACE: &str = "kube-system";
    let namespaces = lists.namespaces_of_pods("cluster-autoscaler");
    let others = namespaces
        .iter()
        .map(String::as_str)
        .filter(|namespace| *namespace != DEFAULT_NAMESPACE);
    let candidates: Vec<&str> = others
        .take(MAX_AUTOSCALER_NAMESPACES)
        .chain([DEFAULT_NAMESPACE])
        .collect();
    let params = ListParams::default().fields(&format!("metadata.name={AUTOSCALER_STATUS}"));
    for namespace in candidates {
        let list = list_config_maps(client, namespace, &params, progress).await;
        if list.is_ok_and(|list| lists.add(list).is_ok()) && lists.has_autoscaler_status() {
            let params = ListParams::default().fields(&format!(
                "metadata.name={}",
                belay_snapshot::priorities::CONFIG_MAP
            ));
            // `fit` warns if it needs the priorities and they are missing.
            if let Ok(list) = list_config_maps(client, namespace, &params, progress).await {
                let _ = lists.add(list);
            }
            return;
        }
    }
}

async fn list_config_maps(
    client: &Client,
    namespace: &str,
    params: &ListParams,
    progress: &Progress,
) -> kube::Result<List> {
    let api: Api<DynamicObject> =
        Api::namespaced_with(client.clone(), namespace, &core_resource("ConfigMap"));
    list_paginated(client, None, api.resource_url(), params, progress).await
}

/// Adds Karpenter's metrics if the cluster has NodePools. Records the error if the scrape fails.
pub async fn add_karpenter_metrics(cluster: &mut Cluster, client: &Client) {
    let Some(header) = cluster
        .info
        .header
        .as_mut()
        .filter(|_| cluster.info.kinds.contains(&Kind::NodePool))
    else {
        return;
    };
    match scrape(client).await {
        Ok(metrics) => header.karpenter_metrics = metrics,
        Err(message) => header.unread.push(Unread {
            kind: karpenter_metrics::KIND.to_owned(),
            message,
        }),
    }
}

/// Returns the API resource for a kind in the core group, which has only one version.
fn core_resource(kind: &str) -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk("", "v1", kind))
}

/// Lists the objects of a kind that the planner reads.
async fn list(discovery: &Documents<'_>, kind: Kind, progress: &Progress) -> kube::Result<List> {
    let mut params = ListParams::default();
    if kind == Kind::Event {
        params = params.fields(&format!("reason={NOMINATED}"));
    }
    list_kind(discovery, kind.group(), kind.name(), &params, progress).await
}

/// Lists the objects of a kind in all namespaces. Returns an empty list if the kind is not served.
async fn list_kind(
    discovery: &Documents<'_>,
    group: &str,
    kind: &str,
    params: &ListParams,
    progress: &Progress,
) -> kube::Result<List> {
    let client = discovery.client;
    let api: Api<DynamicObject> = if group.is_empty() {
        Api::all_with(client.clone(), &core_resource(kind))
    } else {
        match look_up_with(discovery, &GroupKind::new(group, kind), None).await? {
            Some(served) => served.all(client),
            None => return Ok(List::default()),
        }
    };
    let shared = SETTINGS.contains(&kind).then_some(discovery);
    list_paginated(client, shared, api.resource_url(), params, progress).await
}

async fn list_paginated(
    client: &Client,
    shared: Option<&Documents<'_>>,
    path: &str,
    params: &ListParams,
    progress: &Progress,
) -> kube::Result<List> {
    let request = |page| async move {
        let request = Request::new(path)
            .list(&page)
            .map_err(kube::Error::BuildRequest)?;
        match shared {
            Some(documents) => documents.text(request).await,
            None => client.request_text(request).await,
        }
    };
    read_pages(params, request, |objects: &mut List, text: String| {
        progress.add(text.len() as u64);
        objects.add_page(&text).map_err(invalid_response)
    })
    .await
}

/// Wraps an error from parsing a response.
fn invalid_response(error: ReadError) -> kube::Error {
    kube::Error::Service(error.into())
}
