//! Discovery, watches and live reads for kinds from other projects' CRDs, such as the owners that busy rules read.
//!
//! Such a CRD can be installed after Belay, change its version, or be removed. So each kind is looked up periodically,
//! and its watch runs while the API server serves it. A kind that is not served has no objects, and is not an error.

mod documents;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use belay_kube_rules::object::GroupKind;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::APIResource;
use kube::api::DynamicObject;
use kube::core::{ApiResource, GroupVersionKind};
use kube::runtime::watcher;
use kube::{Api, Client, Resource};
use parking_lot::RwLock;
use tokio_util::sync::CancellationToken;

pub use self::documents::Documents;
use super::{Health, Sink, Watches};
use crate::watch;

/// Lookup interval for a kind that is not served, which bounds how soon a new CRD is found. Lookups are cheap.
const MISSING_KIND_INTERVAL: Duration = Duration::from_secs(30);

/// Lookup interval for a served kind. Versions are removed over months, and a failing watch triggers an earlier lookup.
const SERVED_KIND_INTERVAL: Duration = Duration::from_mins(5);

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// A kind as the API server currently serves it.
#[derive(Clone, Debug, PartialEq)]
pub struct ServedKind {
    resource: ApiResource,
    namespaced: bool,
}

impl ServedKind {
    /// Describes a built-in, namespaced kind.
    pub fn built_in<K>() -> Self
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        Self {
            resource: ApiResource::erase::<K>(&()),
            namespaced: true,
        }
    }

    /// Returns the API for all namespaces.
    pub fn all(&self, client: &Client) -> Api<DynamicObject> {
        Api::all_with(client.clone(), &self.resource)
    }

    /// Returns the path of the kind's OpenAPI v3 document, which every user can read (ClusterRole `system:discovery`).
    pub fn schema_path(&self) -> String {
        let apis = if self.resource.group.is_empty() {
            "api"
        } else {
            "apis"
        };
        format!("/openapi/v3/{apis}/{}", self.resource.api_version)
    }

    pub fn is_namespaced(&self) -> bool {
        self.namespaced
    }

    /// Returns the API for a namespace. Ignores `namespace` if the kind is cluster-scoped.
    pub fn api(&self, client: &Client, namespace: &str) -> Api<DynamicObject> {
        if self.namespaced && !namespace.is_empty() {
            Api::namespaced_with(client.clone(), namespace, &self.resource)
        } else {
            Api::all_with(client.clone(), &self.resource)
        }
    }
}

#[cfg(any(test, feature = "testing"))]
impl ServedKind {
    /// Describes a namespaced kind with this version and plural.
    pub fn new(kind: &GroupKind, version: &str, plural: &str) -> Self {
        let gvk = GroupVersionKind::gvk(&kind.group, version, &kind.kind);
        Self {
            resource: ApiResource::from_gvk_with_plural(&gvk, plural),
            namespaced: true,
        }
    }
}

/// The kinds that discovery has found. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Resources(Arc<RwLock<HashMap<GroupKind, ServedKind>>>);

impl Resources {
    /// Returns the kind, if it is served.
    pub fn get(&self, kind: &GroupKind) -> Option<ServedKind> {
        self.0.read().get(kind).cloned()
    }

    /// Returns whether the kind is served.
    pub fn has(&self, kind: &GroupKind) -> bool {
        self.0.read().contains_key(kind)
    }

    /// Records how the kind is served, or that it is not.
    pub fn set(&self, kind: &GroupKind, served: Option<ServedKind>) {
        let mut kinds = self.0.write();
        match served {
            Some(served) => kinds.insert(kind.clone(), served),
            None => kinds.remove(kind),
        };
    }
}

/// A kind to discover and watch.
#[derive(Clone, Debug)]
pub struct WatchedKind {
    kind: GroupKind,
    purpose: Option<&'static str>,
    config: watcher::Config,
}

impl WatchedKind {
    /// Sets a purpose that distinguishes this watch from others of the same kind.
    #[must_use]
    pub fn with_purpose(self, purpose: &'static str) -> Self {
        Self {
            purpose: Some(purpose),
            ..self
        }
    }

    /// Sets a field selector, a page size, and a purpose that distinguishes this watch from others of the same kind.
    #[must_use]
    pub fn with_list_options(self, purpose: &'static str, fields: Option<&str>, page: u32) -> Self {
        let config = watcher::Config {
            field_selector: fields.map(str::to_owned),
            ..self.config
        }
        .page_size(page);
        Self {
            purpose: Some(purpose),
            config,
            ..self
        }
    }
}

impl From<GroupKind> for WatchedKind {
    /// Uses the API server's preferred version, or another one if the preferred version lacks the kind.
    fn from(kind: GroupKind) -> Self {
        Self {
            kind,
            purpose: None,
            config: watcher::Config::default(),
        }
    }
}

/// Discovers a kind and watches it while it is served. Ready once the kind is listed or is known not to be served.
pub fn follow<V: Send + 'static>(
    watches: &Watches,
    resources: Resources,
    kind: impl Into<WatchedKind>,
    project: impl Fn(&DynamicObject) -> V + Clone + Send + Sync + 'static,
    sink: impl Sink<V> + Clone + Sync + 'static,
) -> Health {
    let discovery = KindDiscovery::new(watches, resources, kind.into());
    let health = discovery.health.clone();
    watches
        .tasks
        .spawn("custom resource watch", discovery.follow(project, sink));
    health
}

/// The periodic discovery of one kind.
struct KindDiscovery {
    client: Client,
    resources: Resources,
    kind: GroupKind,
    config: watcher::Config,
    health: Health,
    stop: CancellationToken,
}

impl KindDiscovery {
    fn new(watches: &Watches, resources: Resources, target: WatchedKind) -> Self {
        let purpose = target
            .purpose
            .map(|purpose| format!(" for {purpose}"))
            .unwrap_or_default();
        let what: Arc<str> = format!("{}{purpose}", target.kind).into();

        Self {
            client: watches.client.clone(),
            resources,
            kind: target.kind,
            config: target.config,
            health: Health::new(Arc::clone(&what), watches.metrics.failing(what)),
            stop: watches.stop.clone(),
        }
    }

    async fn follow<V, P, S>(self, project: P, mut sink: S)
    where
        V: Send + 'static,
        P: Fn(&DynamicObject) -> V + Clone + Send + Sync + 'static,
        S: Sink<V> + Clone + 'static,
    {
        let mut served: Option<ServedKind> = None;
        let mut pauses = watch::backoff();
        while !self.stop.is_cancelled() {
            let pause = match self.look_up().await {
                Ok(Some(discovered)) if served.as_ref() != Some(&discovered) => {
                    tracing::info!(kind = %self.kind, version = %discovered.resource.version, "watching discovered kind");
                    self.resources.set(&self.kind, Some(discovered.clone()));
                    served = Some(discovered);
                    Duration::ZERO
                }
                Ok(Some(_)) => SERVED_KIND_INTERVAL,
                Ok(None) => {
                    if served.take().is_some() {
                        tracing::warn!(
                            kind = %self.kind,
                            "the API server no longer serves this kind; treating its objects as deleted until its CRD \
                             is reinstalled"
                        );
                        self.resources.set(&self.kind, None);
                    }
                    sink.replace(Vec::new());
                    self.health.mark_absent();
                    MISSING_KIND_INTERVAL
                }
                Err(problem) => {
                    self.report_failed_lookup(&problem);
                    pauses.next().unwrap_or(MISSING_KIND_INTERVAL)
                }
            };

            match &served {
                Some(current) => {
                    pauses = watch::backoff();
                    self.watch_until_changed(current, project.clone(), sink.clone())
                        .await;
                }
                None => self.sleep(pause).await,
            }
        }
    }

    /// Watches the kind until shutdown, or until it is no longer served in this way.
    async fn watch_until_changed<V>(
        &self,
        served: &ServedKind,
        project: impl Fn(&DynamicObject) -> V + Send,
        sink: impl Sink<V>,
    ) {
        let stop = self.stop.child_token();
        let watching = watch::run(
            served.all(&self.client),
            self.config.clone(),
            move |object: &DynamicObject| Some(project(object)),
            sink,
            self.health.clone(),
            stop.clone(),
        );

        tokio::select! {
            () = watching => {}
            // Discovery continues alongside the watch, which restarts only if the result changes.
            () = self.changed(served) => {}
        }
        stop.cancel();
    }

    /// Waits for `pause`, or until shutdown.
    async fn sleep(&self, pause: Duration) {
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = self.stop.cancelled() => {}
        }
    }

    fn report_failed_lookup(&self, problem: &str) {
        self.health
            .report_error(&format!("API discovery failed: {problem}"), false);
    }

    /// Waits until discovery returns a result other than `served`. Ignores failed lookups and an unconfirmed absence.
    async fn changed(&self, served: &ServedKind) {
        let mut waited = Duration::ZERO;
        loop {
            tokio::time::sleep(MISSING_KIND_INTERVAL).await;
            waited += MISSING_KIND_INTERVAL;
            // If the watch is failing, the kind may have been removed, so check early.
            if waited < SERVED_KIND_INTERVAL && !self.health.is_failing() {
                continue;
            }
            waited = Duration::ZERO;

            match self.look_up().await {
                Ok(Some(discovered)) if discovered == *served => {}
                Ok(Some(_)) => return,
                // Confirm with a second lookup. An API server that is starting or upgrading can briefly omit the
                // kind, which can make a pod's state unknown if its busy rule reads that kind.
                Ok(None) => {
                    tokio::time::sleep(MISSING_KIND_INTERVAL).await;
                    if matches!(self.look_up().await, Ok(None)) {
                        return;
                    }
                }
                Err(problem) => {
                    tracing::debug!(kind = %self.kind, %problem, "API discovery failed; keeping the watch");
                }
            }
        }
    }

    async fn look_up(&self) -> Result<Option<ServedKind>, String> {
        let lookup = look_up(&self.client, &self.kind);
        match tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await {
            Ok(Ok(served)) => Ok(served),
            Ok(Err(error)) => Err(crate::connection::describe(&error)),
            Err(_) => Err(format!(
                "the API server did not respond within {}s",
                LOOKUP_TIMEOUT.as_secs()
            )),
        }
    }
}

/// Looks up a kind in its group's versions, starting with the preferred version.
pub async fn look_up(client: &Client, kind: &GroupKind) -> kube::Result<Option<ServedKind>> {
    look_up_with(&Documents::new(client), kind).await
}

/// Like [`look_up`], with discovery documents that several lookups can share.
pub async fn look_up_with(
    documents: &Documents<'_>,
    kind: &GroupKind,
) -> kube::Result<Option<ServedKind>> {
    for version in group_versions(documents, kind).await? {
        let gvk = GroupVersionKind::gvk(&kind.group, &version, &kind.kind);
        let resources = if kind.group.is_empty() {
            documents.client.list_core_api_resources(&version).await
        } else {
            documents.resources(&gvk.api_version()).await
        };
        let resources = match resources {
            Ok(resources) => resources.resources,
            // The version was removed after the group was read.
            Err(kube::Error::Api(status)) if status.code == 404 => continue,
            Err(error) => return Err(error),
        };

        if let Some(found) = resources
            .iter()
            .find(|resource| is_main_resource(resource, kind))
        {
            return Ok(Some(ServedKind {
                resource: ApiResource::from_gvk_with_plural(&gvk, &found.name),
                namespaced: found.namespaced,
            }));
        }
    }
    Ok(None)
}

/// Returns the versions of a kind's group, starting with the preferred one. Empty if the group is not served.
async fn group_versions(documents: &Documents<'_>, kind: &GroupKind) -> kube::Result<Vec<String>> {
    if kind.group.is_empty() {
        let core = documents.client.list_core_api_versions().await?;
        return Ok(core.versions);
    }

    let groups = documents.groups().await?.groups;
    let Some(group) = groups.into_iter().find(|group| *group.name == *kind.group) else {
        return Ok(Vec::new());
    };

    let versions = group.preferred_version.into_iter().chain(group.versions);
    Ok(versions.map(|version| version.version).collect())
}

/// Returns whether a resource is that of a kind. A subresource, such as `pods/status`, can have the same kind.
fn is_main_resource(resource: &APIResource, kind: &GroupKind) -> bool {
    *resource.kind == *kind.kind && !resource.name.contains('/')
}
