//! The planner's cache of Kubernetes objects and of the instance types that can be launched.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::objects::{Entry, Objects};
use belay_client::call::with_timeout;
use belay_client::watch::discovery::{Resources, WatchedKind, follow};
use belay_client::watch::{Health, Sink, Watches};
use belay_holds::view::GroupKind;
use belay_input::{Header, InputInfo, UnreadKind, karpenter_metrics};
use belay_objects::{InstanceType, KarpenterMetrics, Kind};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::DynamicObject;
use kube::runtime::watcher;
use kube::{Api, Client};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::autoscaler_status;

/// The kind under which the `consolidation.instanceTypes` ConfigMap appears in `unread`.
pub(super) const INSTANCE_TYPES: &str = "InstanceTypes";

/// Page size for lists. A page holds complete objects until it is processed, and a pod can take 50 kB.
const PAGE_SIZE: u32 = 100;

/// Refresh interval for the inputs that are polled. Karpenter's prices change about hourly.
pub(super) const REFRESH_INTERVAL: Duration = Duration::from_mins(5);

/// How long the last prices are used if scrapes fail, such as while Karpenter restarts.
const MAX_PRICE_AGE: Duration = Duration::from_hours(1);

type Scrape = Result<Option<KarpenterMetrics>, String>;

/// The last successful scrape of Karpenter's metrics.
#[derive(Default)]
struct LastPrices(Option<(Instant, KarpenterMetrics)>);

impl LastPrices {
    /// Returns the scrape if it has prices, and otherwise the last prices unless they have expired.
    fn update(&mut self, scrape: Scrape, now: Instant) -> Scrape {
        if let Ok(Some(metrics)) = &scrape {
            self.0 = Some((now, metrics.clone()));
        }
        self.0
            .take_if(|(at, _)| now.duration_since(*at) > MAX_PRICE_AGE);

        match &self.0 {
            Some((_, metrics)) => Ok(Some(metrics.clone())),
            None => scrape,
        }
    }
}

/// The instance types in a ConfigMap, or the reason they cannot be read.
type InstanceTypesResult = Result<Vec<InstanceType>, String>;

/// Inputs that cannot be watched and are polled instead.
#[derive(Clone, Debug, PartialEq)]
struct PolledInputs {
    server_version: String,
    /// `None` if Karpenter's metrics were not needed.
    karpenter: Option<Scrape>,
    autoscaler_status: Option<String>,
}

/// The planner's cache. Its watches update it until they are stopped.
pub(super) struct Cache {
    pub(super) objects: Objects,
    client: Client,
    kinds: Vec<(Kind, Health)>,
    types: Option<(TypesSink, Health)>,
    polled: tokio::sync::Mutex<Option<(Instant, PolledInputs)>>,
    prices: parking_lot::Mutex<LastPrices>,
}

/// Information about the cluster other than its objects.
pub(super) struct ClusterInfo {
    pub(super) info: InputInfo,
    pub(super) types: Vec<InstanceType>,
}

impl Cache {
    /// Starts the watches. `types_config_map` names the instance types ConfigMap in `namespace`, or is empty.
    pub(super) fn start(
        watches: &Watches,
        namespace: &str,
        types_config_map: &str,
        changes: watch::Sender<u64>,
    ) -> Self {
        let objects = Objects::new(changes);
        let kinds = Kind::for_plans()
            .map(|kind| (kind, watch_kind(watches, &objects, kind)))
            .collect();
        let types = (!types_config_map.is_empty())
            .then(|| watch_instance_types(watches, &objects, namespace, types_config_map));

        Self {
            objects,
            client: watches.client.clone(),
            kinds,
            types,
            polled: tokio::sync::Mutex::default(),
            prices: parking_lot::Mutex::default(),
        }
    }

    /// Returns the health of each watch.
    pub(super) fn health(&self) -> impl Iterator<Item = &Health> {
        self.kinds
            .iter()
            .map(|(_, health)| health)
            .chain(self.types.iter().map(|(_, health)| health))
    }

    /// Returns the kinds that have an [access error](Health::access_error), with the reasons.
    ///
    /// Fails if nodes or pods have one, or if the cache of a kind that has none is out of sync.
    pub(super) fn denied_kinds(&self) -> Result<Vec<UnreadKind>, String> {
        let kinds = self
            .kinds
            .iter()
            .map(|(kind, health)| (kind.name(), health));
        let types = self
            .types
            .iter()
            .map(|(_, health)| (INSTANCE_TYPES, health));

        let mut unread = Vec::new();
        for (kind, health) in kinds.chain(types) {
            match health.access_error() {
                Some(why) if [Kind::Node.name(), Kind::Pod.name()].contains(&kind) => {
                    return Err(format!(
                        "planning requires access to nodes and to pods in all namespaces: {why}"
                    ));
                }
                Some(message) => unread.push(UnreadKind {
                    kind: kind.to_owned(),
                    message,
                }),
                None if health.is_current() => {}
                None => {
                    return Err(format!(
                        "the cache of {} is not in sync with the API server",
                        health.what
                    ));
                }
            }
        }
        Ok(unread)
    }

    /// Returns the inputs other than objects. Fails with a one-line reason if a plan cannot be computed now.
    pub(super) async fn cluster_info(&self) -> Result<ClusterInfo, String> {
        self.denied_kinds()?;
        let polled = self.poll_inputs().await?;

        let mut header = Header::new(None);
        header.server_version = Some(polled.server_version);
        header.unread = self.denied_kinds()?;
        header.read = Kind::for_plans()
            .map(Kind::name)
            .filter(|kind| header.unread.iter().all(|unread| unread.kind != *kind))
            .map(String::from)
            .collect();

        let mut add_unread = |kind: &str, message| {
            header.unread.push(UnreadKind {
                kind: kind.to_owned(),
                message,
            });
        };
        let mut types = Vec::new();
        match self.types.as_ref().map(|(sink, _)| sink.types()) {
            Some(Ok(parsed)) => types = parsed,
            Some(Err(why)) => add_unread(INSTANCE_TYPES, why),
            None => {}
        }
        match polled.karpenter {
            Some(Ok(metrics)) => header.karpenter_metrics = metrics,
            Some(Err(why)) => add_unread(karpenter_metrics::KIND, why),
            None => {}
        }

        Ok(ClusterInfo {
            info: InputInfo {
                header: Some(header),
                autoscaler_status: polled.autoscaler_status,
                ..InputInfo::default()
            },
            types,
        })
    }

    /// Fetches the inputs that are not watched. Reuses a recent result, unless the need for Karpenter's metrics has
    /// changed.
    async fn poll_inputs(&self) -> Result<PolledInputs, String> {
        let mut last = self.polled.lock().await;
        let needs_metrics = self.types.is_none() && self.objects.has(Kind::NodePool);
        if let Some((polled_at, inputs)) = &*last
            && polled_at.elapsed() < REFRESH_INTERVAL
            && inputs.karpenter.is_some() == needs_metrics
        {
            return Ok(inputs.clone());
        }

        let version = with_timeout(String::new(), self.client.apiserver_version())
            .await
            .map_err(|_| "failed to get the API server's version".to_owned())?;
        let previous = last.take().map(|(_, inputs)| inputs);
        let karpenter = if needs_metrics {
            let scrape = belay_scheduler_input::karpenter_metrics::scrape(&self.client).await;
            Some(self.prices.lock().update(scrape, Instant::now()))
        } else {
            None
        };
        let previous_status = previous
            .as_ref()
            .and_then(|inputs| inputs.autoscaler_status.clone());
        let autoscaler_status = autoscaler_status::read(&self.client, previous_status).await;

        let inputs = PolledInputs {
            server_version: version.git_version,
            karpenter,
            autoscaler_status,
        };
        if previous.is_some_and(|previous| previous != inputs) {
            self.objects.mark_changed();
        }
        *last = Some((Instant::now(), inputs.clone()));
        Ok(inputs)
    }
}

fn watch_kind(watches: &Watches, objects: &Objects, kind: Kind) -> Health {
    let fields = (kind == Kind::Event).then_some("reason=Nominated");
    let watched_kind = WatchedKind::from(GroupKind::new(kind.group(), kind.name()))
        .with_list_options("plans", fields, PAGE_SIZE);
    let cache = objects.clone();
    let project = move |object: &DynamicObject| entry(&cache, kind, object);
    follow(
        watches,
        Resources::default(),
        watched_kind,
        project,
        objects.sink(kind),
    )
}

fn watch_instance_types(
    watches: &Watches,
    objects: &Objects,
    namespace: &str,
    config_map: &str,
) -> (TypesSink, Health) {
    let name = format!("ConfigMap {namespace}/{config_map}");
    let sink = TypesSink {
        objects: objects.clone(),
        name: name.clone(),
        parsed: Arc::default(),
    };

    let api: Api<ConfigMap> = Api::namespaced(watches.client.clone(), namespace);
    let config = watcher::Config::default().fields(&format!("metadata.name={config_map}"));
    let project = move |map: &ConfigMap| Some(parse_instance_types(&name, map));
    let health = watches.start("instance types", api, config, project, sink.clone());
    (sink, health)
}

/// Converts a watched object to a cache entry. If the object cannot be parsed, the entry has the error.
fn entry(objects: &Objects, kind: Kind, object: &DynamicObject) -> Entry {
    // Convert through a string, whose deserializers are already compiled in. Those for `Value` would add megabytes.
    let parsed = serde_json::to_string(object).and_then(|json| kind.read_json(&json));
    let error = match parsed {
        Ok(parsed) => return objects.entry(parsed),
        Err(error) => error,
    };

    // The position is useless to a user, and changes with fields that do not affect the plan.
    let message = error.to_string();
    let position = format!(" at line {} column {}", error.line(), error.column());
    let reason = message.trim_end_matches(&position);

    let namespace = object.metadata.namespace.as_deref().unwrap_or_default();
    let name = object.metadata.name.as_deref().unwrap_or_default();
    Entry::unreadable(kind, namespace, name, reason)
}

fn parse_instance_types(name: &str, map: &ConfigMap) -> InstanceTypesResult {
    let texts: Vec<&String> = map.data.iter().flat_map(|data| data.values()).collect();
    if texts.is_empty() && map.binary_data.is_some() {
        return Err(format!(
            "{name} has only binaryData, so its source file was probably not UTF-8; save the file as UTF-8 and recreate \
             the ConfigMap"
        ));
    }
    let [text] = texts[..] else {
        return Err(format!(
            "{name} has {} keys in data; it needs exactly one, listing instance types",
            texts.len()
        ));
    };

    let types = belay_prices::from_text(name, text).map_err(|error| error.to_string())?;
    Ok(types.into_iter().map(Into::into).collect())
}

/// A sink for the instance types ConfigMap.
#[derive(Clone)]
struct TypesSink {
    objects: Objects,
    name: String,
    parsed: Arc<Mutex<Option<InstanceTypesResult>>>,
}

impl TypesSink {
    fn types(&self) -> InstanceTypesResult {
        let missing = || {
            Err(format!(
                "{} does not exist; create it or change consolidation.instanceTypes",
                self.name
            ))
        };
        self.parsed.lock().clone().unwrap_or_else(missing)
    }

    fn set(&self, types: Option<InstanceTypesResult>) {
        let mut parsed = self.parsed.lock();
        if *parsed != types {
            *parsed = types;
            self.objects.mark_changed();
        }
    }
}

impl Sink<InstanceTypesResult> for TypesSink {
    fn replace(&mut self, mut objects: Vec<InstanceTypesResult>) {
        self.set(objects.pop());
    }

    fn apply(&mut self, object: InstanceTypesResult) {
        self.set(Some(object));
    }

    fn delete(&mut self, _: InstanceTypesResult) {
        self.set(None);
    }
}
