//! Responds to an explanation's read requests from a dump, so that dumps and clusters are read by the same code.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::ready;

use belay_cluster::clock::Clock;
use belay_decide::probe::EVICTION_ENTRY;
use belay_forecast::BelayState;
use belay_objects::Kind;
use belay_snapshot::{Cluster, RelatedKind};
use http::{Request, Response, StatusCode};
use kube::Client;
use kube::client::Body;
use kube::core::{ApiResource, GroupVersionKind};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::forecast::installation::Installation;
use crate::forecast::warnings;

/// The objects of one kind, as JSON by namespace and name.
struct Collection {
    resource: ApiResource,
    objects: BTreeMap<(String, String), String>,
}

/// The collections by their plural names.
struct Dump {
    collections: BTreeMap<String, Collection>,
    is_installed: bool,
}

#[derive(Deserialize)]
struct Named {
    metadata: belay_objects::Meta,
}

/// Returns what an explanation reads from a cluster, but not from this dump.
pub(super) fn omissions(cluster: &Cluster, installation: &Installation) -> Vec<String> {
    let always = "holds in progress, Belay's health and records, what preStop hooks run, the healthy pod counts of \
                  budgets, and annotations for the descheduler and CAST AI: --from omits them";
    let objects = [Kind::Namespace, Kind::PodDisruptionBudget].into_iter().filter(|kind| !cluster.info.has_read(*kind));
    let related = [
        RelatedKind::Deployment,
        RelatedKind::ReplicaSet,
        RelatedKind::HorizontalPodAutoscaler,
        RelatedKind::HandoverPolicy,
    ];
    let related = related.into_iter().filter(|kind| !cluster.related.has_read(*kind));
    let kinds: Vec<&str> = objects.map(Kind::name).chain(related.map(RelatedKind::name)).collect();
    let kinds = (!kinds.is_empty()).then(|| format!("{}: not in the input", kinds.join(", ")));
    let warnings = warnings::missing_input(&cluster.related, installation)
        .into_iter()
        .chain(warnings::anonymised(&cluster.info))
        .chain(installation.warnings.clone())
        .chain(cluster.info.input_warnings());
    [always.to_owned()].into_iter().chain(kinds).chain(warnings.map(|warning| warning.message)).collect()
}

/// Returns a client that opens no connection, and adds the dump's namespaces to `installation`.
pub(super) fn client(cluster: &Cluster, installation: &mut Installation) -> anyhow::Result<Client> {
    let is_installed = installation.state != BelayState::NotInstalled;
    let mut dump = Dump { collections: BTreeMap::new(), is_installed };
    for (api_version, kind, json) in cluster.json_objects() {
        let (group, version) = api_version.split_once('/').unwrap_or(("", &api_version));
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind));
        let Named { metadata } = serde_json::from_str(&json)?;
        if kind == "Namespace" {
            installation.add_namespace(&metadata);
        }
        let collection = dump
            .collections
            .entry(resource.plural.clone())
            .or_insert(Collection { resource, objects: BTreeMap::new() });
        collection.objects.insert(
            (metadata.namespace, metadata.name),
            match kind {
                "PodDisruptionBudget" => without_undated_conditions(serde_json::from_str(&json)?),
                "Deployment" | "Rollout" => assume_hooks_sleep(serde_json::from_str(&json)?),
                _ => json.into_owned(),
            },
        );
    }
    let service = tower::service_fn(move |request: Request<Body>| {
        let (status, body) = dump
            .get(request.uri().path())
            .map_or_else(|status| (status, failure(status)), |body| (StatusCode::OK, body));
        let mut response = Response::new(Body::from(body.into_bytes()));
        *response.status_mut() = status;
        ready(Ok::<_, Infallible>(response))
    });
    Ok(Client::new(service, "default"))
}

fn failure(status: StatusCode) -> String {
    let reason = if status == StatusCode::NOT_FOUND { "NotFound" } else { "Gone" };
    json!({"status": "Failure", "code": status.as_u16(), "reason": reason, "message": "not in the input"}).to_string()
}

/// The API's type requires the time of each condition.
fn without_undated_conditions(mut budget: Value) -> String {
    if let Some(Value::Array(conditions)) = budget.pointer_mut("/status/conditions") {
        conditions.retain(|condition| condition["lastTransitionTime"].is_string());
    }
    budget.to_string()
}

/// Only the presence of a `preStop` hook is retained. Like a forecast, an explanation warns only if there is none.
fn assume_hooks_sleep(mut workload: Value) -> String {
    if let Some(Value::Array(containers)) = workload.pointer_mut("/spec/template/spec/containers")
        && containers.iter().any(|container| container["lifecycle"]["preStop"].is_object())
    {
        for container in containers.iter_mut().filter_map(Value::as_object_mut) {
            container.insert("lifecycle".to_owned(), json!({"preStop": {"sleep": {"seconds": 1}}}));
        }
    }
    workload.to_string()
}

impl Dump {
    fn get(&self, path: &str) -> Result<String, StatusCode> {
        let segments: Vec<&str> = path.trim_matches('/').split('/').collect();
        match segments[..] {
            ["apis"] => {
                let groups = self.collections.values().map(|Collection { resource, .. }| {
                    let version = json!({"groupVersion": resource.api_version, "version": resource.version});
                    json!({"name": resource.group, "versions": [version]})
                });
                Ok(json!({"groups": groups.collect::<Value>()}).to_string())
            }
            ["apis", group, _] => {
                let resources = self.collections.values().filter(|one| one.resource.group == group).map(|one| {
                    let is_namespaced = one.objects.keys().any(|(namespace, _)| !namespace.is_empty());
                    json!({"name": one.resource.plural, "kind": one.resource.kind, "namespaced": is_namespaced})
                });
                Ok(json!({"resources": resources.collect::<Value>()}).to_string())
            }
            ["api", _, ref rest @ ..] | ["apis", _, _, ref rest @ ..] => match *rest {
                ["validatingwebhookconfigurations", _] if self.is_installed => {
                    Ok(json!({"webhooks": [{"name": EVICTION_ENTRY}]}).to_string())
                }
                ["validatingwebhookconfigurations", _] => Err(StatusCode::NOT_FOUND),
                // A dump does not show whether the controller runs, so no outage is reported.
                [_, _, "leases", _] => {
                    let renewed = format!("{:.6}", Clock::wall());
                    Ok(json!({"spec": {"holderIdentity": "unknown", "leaseDurationSeconds": i32::MAX, "renewTime": renewed}}).to_string())
                }
                [plural] => Ok(self.list(plural, None)),
                [plural, name] => self.object(plural, "", name),
                [_, namespace, plural] => Ok(self.list(plural, Some(namespace))),
                [_, namespace, plural, name] => self.object(plural, namespace, name),
                _ => Err(StatusCode::NOT_FOUND),
            },
            _ => Err(StatusCode::NOT_FOUND),
        }
    }

    /// EvictionHolds are omitted, because only their names are retained.
    fn list(&self, plural: &str, namespace: Option<&str>) -> String {
        let objects =
            self.collections.get(plural).filter(|_| plural != "evictionholds").into_iter().flat_map(|one| &one.objects);
        let items: Vec<&str> = objects
            .filter(|((its, _), _)| namespace.is_none_or(|wanted| wanted == its))
            .map(|(_, json)| &**json)
            .collect();
        format!(r#"{{"metadata":{{}},"items":[{}]}}"#, items.join(","))
    }

    /// A dump can be partial, so the error does not claim that the object is missing in the cluster. Namespaces and Belay's
    /// Deployment are optional.
    fn object(&self, plural: &str, namespace: &str, name: &str) -> Result<String, StatusCode> {
        let object =
            self.collections.get(plural).and_then(|one| one.objects.get(&(namespace.to_owned(), name.to_owned())));
        let is_optional = matches!(plural, "namespaces" | "deployments");
        object.cloned().ok_or(if is_optional { StatusCode::NOT_FOUND } else { StatusCode::GONE })
    }
}
