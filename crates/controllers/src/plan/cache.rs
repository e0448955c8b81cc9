//! All that a plan is made from, kept current: the planner's kinds, and what could be launched.

use std::sync::Arc;
use std::time::{Duration, Instant};

use belay_decide::view::GroupKind;
use belay_simulate::objects::Kind;
use belay_simulate::{InstanceType, KarpenterMetrics};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::DynamicObject;
use kube::runtime::watcher;
use kube::{Api, Client};
use parking_lot::Mutex;
use serde::de::DeserializeSeed as _;
use tokio::sync::watch;

use belay_cluster::apply::with_timeout;
use belay_cluster::cache::objects::{Entry, Objects};
use belay_cluster::watch::discovery::{Followed, Resources, follow};
use belay_cluster::watch::{Health, Sink, Watches};
use belay_snapshot::{Header, Read, Unread, instance_types, karpenter_metrics};

/// What `unread` calls the ConfigMap of `consolidation.instanceTypes`.
pub(super) const INSTANCE_TYPES: &str = "InstanceTypes";

/// Objects in one page of a list. Each is there whole until its page is read, and a pod may have 50 kB then.
const PAGE: u32 = 100;

/// How often Karpenter's metrics and the API server's version are asked for: prices change by the hour.
pub(super) const ASK_AGAIN: Duration = Duration::from_mins(5);

/// The types of a ConfigMap, or why it has none.
type Types = Result<Vec<InstanceType>, String>;

/// What no watch tells.
#[derive(Clone, Debug, PartialEq)]
struct Asked {
    server_version: String,
    /// Absent where there was no reason to ask.
    karpenter: Option<Result<Option<KarpenterMetrics>, String>>,
}

/// The cache, which its watches fill until they are stopped.
pub(super) struct Cache {
    pub(super) objects: Objects,
    client: Client,
    kinds: Vec<(Kind, Health)>,
    types: Option<(TypesSink, Health)>,
    asked: tokio::sync::Mutex<Option<(Instant, Asked)>>,
}

/// What is known of the cluster besides its objects.
pub(super) struct ClusterInfo {
    pub(super) about: Read,
    pub(super) types: Vec<InstanceType>,
}

impl Cache {
    /// Begins to watch. `types` names a ConfigMap in `namespace`, or is empty.
    pub(super) fn start(watches: &Watches, namespace: &str, types: &str, changes: watch::Sender<u64>) -> Self {
        let objects = Objects::new(changes);
        let kinds = Kind::ALL.iter().map(|&kind| {
            let fields = (kind == Kind::Event).then_some("reason=Nominated");
            let followed = Followed::from(GroupKind::new(kind.group(), kind.name())).listed("plans", fields, PAGE);
            let cache = objects.clone();
            let project = move |object: &DynamicObject| entry(&cache, kind, object);
            (kind, follow(watches, Resources::default(), followed, project, objects.sink(kind)))
        });
        let kinds = kinds.collect();
        let types = (!types.is_empty()).then(|| {
            let name = format!("the ConfigMap {namespace}/{types}");
            let sink = TypesSink { objects: objects.clone(), name: name.clone(), found: Arc::default() };
            let api: Api<ConfigMap> = Api::namespaced(watches.client.clone(), namespace);
            let config = watcher::Config::default().fields(&format!("metadata.name={types}"));
            let project = move |map: &ConfigMap| Some(types_of(&name, map));
            (sink.clone(), watches.start("instance types", api, config, project, sink))
        });
        Self { objects, client: watches.client.clone(), kinds, types, asked: tokio::sync::Mutex::default() }
    }

    /// The watches.
    pub(super) fn health(&self) -> impl Iterator<Item = &Health> {
        self.kinds.iter().map(|(_, health)| health).chain(self.types.iter().map(|(_, health)| health))
    }

    /// Which kinds may not be read, and why. `Err` with one line while any other is behind the cluster.
    pub(super) fn refusals(&self) -> Result<Vec<Unread>, String> {
        let kinds = self.kinds.iter().map(|(kind, health)| (kind.name(), health));
        let mut unread = Vec::new();
        for (kind, health) in kinds.chain(self.types.iter().map(|(_, health)| (INSTANCE_TYPES, health))) {
            match health.refusal() {
                Some(why) if [Kind::Node.name(), Kind::Pod.name()].contains(&kind) => {
                    return Err(format!("nothing can be told without the nodes and the pods of all namespaces: {why}"));
                }
                Some(message) => unread.push(Unread { kind: kind.to_owned(), message }),
                None if health.is_current() => {}
                None => return Err(format!("the cache of {} is not current", health.what)),
            }
        }
        Ok(unread)
    }

    /// What is known besides the objects. `Err` with one line while no plan may be made.
    pub(super) async fn cluster_info(&self) -> Result<ClusterInfo, String> {
        self.refusals()?;
        let Asked { server_version, karpenter } = self.ask().await?;
        let mut header = Header::new(None);
        (header.server_version, header.unread) = (Some(server_version), self.refusals()?);
        let read = Kind::ALL.iter().map(|kind| kind.name());
        header.read = read.filter(|kind| header.unread.iter().all(|one| one.kind != *kind)).map(String::from).collect();
        let mut unread = |kind: &str, message| header.unread.push(Unread { kind: kind.to_owned(), message });
        let types = self.types.as_ref().map(|(sink, _)| sink.types());
        let types = types.and_then(|types| types.map_err(|why| unread(INSTANCE_TYPES, why)).ok());
        let metrics = karpenter.and_then(|metrics| metrics.map_err(|why| unread(karpenter_metrics::KIND, why)).ok());
        header.karpenter_metrics = metrics.flatten();
        Ok(ClusterInfo { about: Read { header: Some(header), ..Read::default() }, types: types.unwrap_or_default() })
    }

    /// Asks for what no watch tells, unless that was done lately.
    async fn ask(&self) -> Result<Asked, String> {
        let mut last = self.asked.lock().await;
        let needs_metrics = self.types.is_none() && self.objects.has(Kind::NodePool);
        if let Some((at, asked)) = &*last
            && at.elapsed() < ASK_AGAIN
            && asked.karpenter.is_some() == needs_metrics
        {
            return Ok(asked.clone());
        }
        let version = with_timeout(String::new(), self.client.apiserver_version()).await;
        let version = version.map_err(|_| "the API server does not tell its version".to_owned())?;
        let before = last.take().map(|(_, asked)| asked);
        let known = before.as_ref().and_then(|asked| asked.karpenter.clone()?.ok()?);
        // Prices of a while ago are better than none, while Karpenter restarts.
        let karpenter = match (needs_metrics, known) {
            (false, _) => None,
            (true, None) => Some(belay_cluster::live::karpenter_metrics::scrape(&self.client).await),
            (true, known) => {
                Some(Ok(belay_cluster::live::karpenter_metrics::scrape(&self.client).await.ok().flatten().or(known)))
            }
        };
        let asked = Asked { server_version: version.git_version, karpenter };
        if before.is_some_and(|before| before != asked) {
            self.objects.mark_changed();
        }
        *last = Some((Instant::now(), asked.clone()));
        Ok(asked)
    }
}

fn entry(objects: &Objects, kind: Kind, object: &DynamicObject) -> Entry {
    // By way of text, for which the readers of all kinds are compiled already: those for values would add megabytes.
    let json = serde_json::to_string(object);
    json.and_then(|json| kind.deserialize(&mut serde_json::Deserializer::from_str(&json))).map_or_else(
        |error| {
            let [namespace, name] = [&object.metadata.namespace, &object.metadata.name].map(Option::as_deref);
            Entry::unreadable(kind, namespace.unwrap_or_default(), name.unwrap_or_default(), &error.to_string())
        },
        |object| objects.entry(object),
    )
}

fn types_of(name: &str, map: &ConfigMap) -> Types {
    let texts: Vec<&String> = map.data.iter().flat_map(|data| data.values()).collect();
    if texts.is_empty() && map.binary_data.is_some() {
        return Err(format!(
            "{name} has binaryData alone, as of a file that is not UTF-8; save it so, and create it anew"
        ));
    }
    let [text] = texts[..] else {
        return Err(format!("{name} has {} keys in its data; give it one, with the types", texts.len()));
    };
    let types = instance_types::of_text(name, text).map_err(|error| error.to_string())?;
    Ok(types.into_iter().map(Into::into).collect())
}

/// Takes in the ConfigMap.
#[derive(Clone)]
struct TypesSink {
    objects: Objects,
    name: String,
    found: Arc<Mutex<Option<Types>>>,
}

impl TypesSink {
    fn types(&self) -> Types {
        let missing = || Err(format!("{} is not there; create it, or change consolidation.instanceTypes", self.name));
        self.found.lock().clone().unwrap_or_else(missing)
    }

    fn set(&self, types: Option<Types>) {
        let mut found = self.found.lock();
        if *found != types {
            *found = types;
            self.objects.mark_changed();
        }
    }
}

impl Sink<Types> for TypesSink {
    fn replace(&mut self, mut objects: Vec<Types>) {
        self.set(objects.pop());
    }

    fn apply(&mut self, object: Types) {
        self.set(Some(object));
    }

    fn delete(&mut self, _: Types) {
        self.set(None);
    }
}
