//! One test's part of the cluster: a namespace, the nodes reserved for its pods, and operations on them.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{
    Namespace as NamespaceObject, Node, Pod, PodSpec, Service, Toleration,
};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{ApiResource, DeleteParams, DynamicObject, ListParams, PostParams, TypeMeta};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::time::Instant;

use super::cluster::Cluster;
use super::waiting;
use super::workload::{Web, merge};
use crate::audit::Write;
use crate::load::Load;
use crate::node_agent::SIMULATED;
use crate::service_proxy::SERVICE_NAME;
use crate::tools::{Running, Tool};

/// Key of the label and taint on a test's nodes. The test's pods select the label, and the taint excludes other pods.
pub(super) const OWNER: &str = "test.belay.dev/namespace";

/// Timeout for new nodes to become Ready, which takes under a second unless the machine is busy.
const NODES_WITHIN: Duration = Duration::from_secs(30);

/// How long to wait for a finished test's namespace to be deleted before its nodes are removed anyway.
const CLEAN_UP_WITHIN: Duration = Duration::from_mins(1);

/// Polling interval for a terminating namespace. No test waits for it.
const CLEAN_UP_POLL: Duration = Duration::from_millis(500);

/// A test's namespace, with dedicated simulated nodes.
pub struct Namespace {
    cluster: Cluster,
    name: String,
    node_count: AtomicUsize,
}

impl Namespace {
    pub(super) fn new(cluster: Cluster, name: String) -> Self {
        Self {
            cluster,
            name,
            node_count: AtomicUsize::new(0),
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns a cluster admin client.
    pub fn client(&self) -> kube::Client {
        self.cluster.client()
    }

    /// Returns a typed API for this namespace.
    pub fn api<K>(&self) -> Api<K>
    where
        K: kube::Resource<Scope = NamespaceResourceScope>,
        K::DynamicType: Default,
    {
        Api::namespaced(self.client(), &self.name)
    }

    /// Adds simulated nodes that are reserved for this test's pods. Returns their names once they are Ready.
    ///
    /// # Errors
    /// When they do not become Ready.
    pub async fn nodes(&self, count: usize) -> anyhow::Result<Vec<String>> {
        self.nodes_with(count, &json!({})).await
    }

    /// Like [`Namespace::nodes`], but merges `overrides`, such as labels or a capacity, into each Node.
    ///
    /// # Errors
    /// When they do not become Ready.
    pub async fn nodes_with(&self, count: usize, overrides: &Value) -> anyhow::Result<Vec<String>> {
        let first = self.node_count.fetch_add(count, Ordering::Relaxed);
        let names: Vec<String> = (first + 1..=first + count)
            .map(|number| format!("{}-node-{number}", self.name))
            .collect();
        let mut node = json!({
            "metadata": { "labels": { OWNER: self.name } },
            "spec": { "taints": [{ "key": OWNER, "value": self.name, "effect": "NoSchedule" }] },
        });
        merge(&mut node, overrides);
        add_nodes(&self.cluster, &names, &node).await?;
        Ok(names)
    }

    /// Adds the node selector and toleration that schedule a pod to this test's nodes.
    pub fn pin(&self, pod: &mut PodSpec) {
        let selector = pod.node_selector.get_or_insert_default();
        selector.insert(OWNER.into(), self.name.clone());
        pod.tolerations.get_or_insert_default().push(Toleration {
            key: Some(OWNER.into()),
            operator: Some("Equal".into()),
            value: Some(self.name.clone()),
            effect: Some("NoSchedule".into()),
            ..Toleration::default()
        });
    }

    /// Returns a builder for a web server's Deployment and Service.
    pub fn web(&self, name: &str) -> Web<'_> {
        Web::new(self, name)
    }

    /// Runs `kubectl apply -f -` in this namespace.
    ///
    /// # Errors
    /// If kubectl fails. The error includes its output.
    pub async fn apply(&self, yaml: &str) -> anyhow::Result<()> {
        self.kubectl(["apply", "-f", "-"])
            .stdin(yaml)
            .ok()
            .await
            .map(drop)
    }

    /// Returns what `kubectl get RESOURCE NAME -o json` prints.
    ///
    /// # Errors
    /// When there is no such object.
    pub async fn get(&self, resource: &str, name: &str) -> anyhow::Result<Value> {
        let (api, _) = self
            .cluster
            .resources()
            .api(&self.cluster, &self.name, resource)
            .await?;
        let mut object = api
            .get(name)
            .await
            .with_context(|| format!("cannot get {resource} {name}"))?;
        object.metadata.managed_fields = None;
        Ok(serde_json::to_value(object)?)
    }

    /// Returns the items that `kubectl get RESOURCE[,RESOURCE…] -o json` prints.
    ///
    /// # Errors
    /// When there is no such resource.
    pub async fn list(&self, resources: &str) -> anyhow::Result<Vec<Value>> {
        let mut items = Vec::new();
        for resource in resources.split(',') {
            items.append(&mut self.list_one(resource).await?);
        }
        Ok(items)
    }

    async fn list_one(&self, resource: &str) -> anyhow::Result<Vec<Value>> {
        let (
            api,
            ApiResource {
                api_version, kind, ..
            },
        ) = self
            .cluster
            .resources()
            .api(&self.cluster, &self.name, resource)
            .await?;
        let list = api
            .list(&ListParams::default())
            .await
            .with_context(|| format!("cannot list {resource}"))?;
        let as_json = |mut object: DynamicObject| {
            object.types = Some(TypeMeta {
                api_version: api_version.clone(),
                kind: kind.clone(),
            });
            object.metadata.managed_fields = None;
            Ok(serde_json::to_value(object)?)
        };
        list.into_iter().map(as_json).collect()
    }

    /// Prepares a kubectl command for this namespace.
    pub fn kubectl<S: AsRef<str>>(&self, args: impl IntoIterator<Item = S>) -> Tool {
        let args = args.into_iter().map(|arg| arg.as_ref().to_owned());
        let namespace_args = ["--namespace".to_owned(), self.name.clone()];
        self.cluster.kubectl(namespace_args.into_iter().chain(args))
    }

    /// Runs `kubectl cordon`.
    ///
    /// # Errors
    /// When kubectl fails.
    pub async fn cordon(&self, node: &str) -> anyhow::Result<()> {
        self.kubectl(["cordon", node]).ok().await.map(drop)
    }

    /// Runs `kubectl uncordon`.
    ///
    /// # Errors
    /// When kubectl fails.
    pub async fn uncordon(&self, node: &str) -> anyhow::Result<()> {
        self.kubectl(["uncordon", node]).ok().await.map(drop)
    }

    /// Starts a real `kubectl drain` with `--ignore-daemonsets --delete-emptydir-data` and these arguments.
    ///
    /// # Errors
    /// When it cannot be started.
    pub async fn drain(&self, node: &str, args: &[&str]) -> anyhow::Result<Running> {
        let fixed = [
            "drain",
            node,
            "--ignore-daemonsets",
            "--delete-emptydir-data",
        ];
        self.cluster.kubectl(fixed.iter().chain(args)).start().await
    }

    /// Starts sending requests to a Service in this namespace.
    ///
    /// # Errors
    /// See [`Load::start`].
    pub async fn load(&self, service: &str, per_second: u32) -> anyhow::Result<Load> {
        let network = self.cluster.network().clone();
        Load::start(self.client(), network, &self.name, service, per_second).await
    }

    /// Polls until `condition` returns `Ok`. An error from it explains why the condition does not hold yet.
    ///
    /// # Errors
    /// If the condition does not hold `within` the timeout.
    pub async fn eventually<T>(
        &self,
        what: &str,
        within: Duration,
        condition: impl AsyncFnMut() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        waiting::eventually(what, within, condition).await
    }

    /// Checks that `condition` keeps returning `Ok` for the whole duration. The last check starts after the duration.
    ///
    /// This does not show that Belay ran in that time. See [`Namespace::throughout_and_after_reconcile`].
    ///
    /// # Errors
    /// As soon as the condition fails.
    pub async fn throughout(
        &self,
        what: &str,
        during: Duration,
        condition: impl AsyncFnMut() -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        waiting::throughout(what, during, condition).await
    }

    /// Returns the writes in this namespace by users whose name has this prefix, oldest first. Omits dry runs.
    ///
    /// # Errors
    /// If the audit log cannot be read.
    pub fn writes_by(&self, user_prefix: &str) -> anyhow::Result<Vec<Write>> {
        let mut writes = self.cluster.writes_by(user_prefix)?;
        writes.retain(|write| write.namespace == self.name && !write.dry_run);
        Ok(writes)
    }

    /// Creates a Service with this port whose only endpoint is the returned listener. Use it for a server that the test
    /// runs itself and that the API server reaches by Service name.
    ///
    /// # Errors
    /// If the API server rejects an object, or the listener cannot be bound.
    pub async fn endpoint(&self, service: &str, port: u16) -> anyhow::Result<TcpListener> {
        // The address stays allocated for the life of the cluster.
        let address = self.cluster.network().allocate()?;
        let listener = TcpListener::bind((self.cluster.network().local(address), 0)).await?;
        let object: Service = serde_json::from_value(json!({
            "metadata": { "name": service },
            "spec": { "ports": [{ "port": port }] },
        }))?;
        self.api().create(&PostParams::default(), &object).await?;
        let slice: EndpointSlice = serde_json::from_value(json!({
            "metadata": { "name": service, "labels": { SERVICE_NAME: service } },
            "addressType": "IPv4",
            "ports": [{ "name": "", "port": listener.local_addr()?.port() }],
            "endpoints": [{ "addresses": [address.to_string()], "conditions": { "ready": true } }],
        }))?;
        let slice = self.api().create(&PostParams::default(), &slice).await?;
        self.eventually(
            "the proxy routes to the endpoint",
            Duration::from_mins(1),
            async || {
                anyhow::ensure!(
                    self.cluster.proxy().has_synced(&slice),
                    "the EndpointSlice is not synced"
                );
                Ok(())
            },
        )
        .await?;
        Ok(listener)
    }

    /// Deletes the objects of these resources, and then all pods and nodes. This uses less CPU time than
    /// [`Namespace::clean_up`], for which kube-controller-manager requests every resource type.
    ///
    /// # Errors
    /// If a request fails.
    pub async fn clear(&self, resources: &[&str]) -> anyhow::Result<()> {
        let immediately = DeleteParams::default().grace_period(0);
        for resource in resources.iter().chain(&["pods"]) {
            let (api, _) = self
                .cluster
                .resources()
                .api(&self.cluster, &self.name, resource)
                .await?;
            api.delete_collection(&immediately, &ListParams::default())
                .await?;
        }
        let owned = ListParams::default().labels(&format!("{OWNER}={}", self.name));
        Api::<Node>::all(self.client())
            .delete_collection(&immediately, &owned)
            .await?;
        Ok(())
    }

    /// Deletes the namespace and its nodes in the background, so that the next test does not have to wait.
    pub async fn clean_up(&self) {
        let namespaces: Api<NamespaceObject> = Api::all(self.client());
        let _ = namespaces
            .delete(&self.name, &DeleteParams::default())
            .await;
        // The namespace now rejects new pods. The remaining pods need no grace period.
        let pods: Api<Pod> = self.api();
        let _ = pods
            .delete_collection(
                &DeleteParams::default().grace_period(0),
                &ListParams::default(),
            )
            .await;
        let nodes = Api::all(self.client());
        self.cluster
            .runtime()
            .spawn(remove_nodes_after(namespaces, nodes, self.name.clone()));
    }
}

/// Removes a test's nodes after its namespace is deleted or a timeout expires. Pods need their node to terminate.
async fn remove_nodes_after(namespaces: Api<NamespaceObject>, nodes: Api<Node>, name: String) {
    let started = Instant::now();
    while started.elapsed() < CLEAN_UP_WITHIN
        && !matches!(namespaces.get_opt(&name).await, Ok(None))
    {
        tokio::time::sleep(CLEAN_UP_POLL).await;
    }
    let owned = ListParams::default().labels(&format!("{OWNER}={name}"));
    let _ = nodes
        .delete_collection(&DeleteParams::default(), &owned)
        .await;
}

/// Adds simulated nodes with `overrides` merged into each, and waits until they are schedulable.
pub(super) async fn add_nodes(
    cluster: &Cluster,
    names: &[String],
    overrides: &Value,
) -> anyhow::Result<()> {
    let nodes: Api<Node> = Api::all(cluster.client());
    for (index, name) in names.iter().enumerate() {
        let zone = ["zone-a", "zone-b", "zone-c"][index % 3];
        let mut node = json!({
            "metadata": {
                "name": name,
                "labels": {
                    SIMULATED: "true",
                    "kubernetes.io/hostname": name,
                    "kubernetes.io/os": "linux",
                    "kubernetes.io/arch": "amd64",
                    "topology.kubernetes.io/zone": zone,
                },
            },
        });
        merge(&mut node, overrides);
        nodes
            .create(&PostParams::default(), &serde_json::from_value(node)?)
            .await
            .with_context(|| format!("cannot create the node {name}"))?;
    }
    waiting::eventually("new nodes to be Ready", NODES_WITHIN, async || {
        for name in names {
            ensure_schedulable(&nodes.get(name).await?)?;
        }
        Ok(())
    })
    .await
}

fn ensure_schedulable(node: &Node) -> anyhow::Result<()> {
    let conditions = node
        .status
        .as_ref()
        .and_then(|status| status.conditions.as_deref());
    let ready = conditions
        .unwrap_or_default()
        .iter()
        .any(|condition| condition.type_ == "Ready" && condition.status == "True");
    ensure!(ready, "the node {} is not Ready", node.name_any());
    let taints = node.spec.as_ref().and_then(|spec| spec.taints.as_deref());
    let tainted = taints
        .unwrap_or_default()
        .iter()
        .find(|taint| taint.key.starts_with("node.kubernetes.io/"));
    ensure!(
        tainted.is_none(),
        "the node {} has the taint {tainted:?}",
        node.name_any()
    );
    Ok(())
}
