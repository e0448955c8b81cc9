//! The demo's cluster: a local control plane, or an existing cluster that the user specifies. Both use the real kubectl
//! and Helm. They differ in how pods run and how requests reach them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use belay_e2e::process::Spawner;
use belay_e2e::programs::{Programs, which};
use belay_e2e::tools::{Running, Tool};
use belay_e2e::world::{Belay, Cluster, Namespace, Options, PodInfo, Workload, eventually};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{DynamicObject, ListParams};
use kube::core::{ApiResource, GroupVersionKind};
use kube::{Api, Client, Config};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::requests::{Proxied, RATE, Requests};
use super::{DemoArgs, WORKLOAD};

/// Seconds until the demo's web server is ready. This is typical of a small service.
const STARTS_IN: u32 = 4;

/// Seconds that a terminating pod keeps serving, so that clients stop using it first. Every rollout needs this, with or
/// without Belay.
const PRE_STOP: u32 = 3;

/// Allows time for an existing cluster to pull images.
const AVAILABLE_WITHIN: Duration = Duration::from_mins(5);

const BELAY_NAMESPACE: &str = "belay-system";

/// The cluster, namespace and tools that the demo uses.
pub(super) struct Environment {
    namespace: String,
    client: Client,
    tools: Tools,
    kind: ClusterKind,
}

enum ClusterKind {
    Local { cluster: Cluster, namespace: Namespace },
    Existing { runtime: Runtime, image: Option<String>, web_image: String, web_port: u16 },
}

/// kubectl and Helm for a cluster.
struct Tools {
    spawner: Arc<Spawner>,
    kubectl: PathBuf,
    helm: PathBuf,
    kubeconfig: PathBuf,
}

/// The state of the demo's workload at one moment.
pub(super) struct WorkloadState {
    pub(super) pods: Vec<PodInfo>,
    pub(super) holds: Vec<Value>,
    pub(super) restart_annotation: Value,
}

impl WorkloadState {
    /// Returns whether exactly one pod exists, it is ready, and all holds are completed.
    pub(super) fn is_settled(&self) -> bool {
        let completed = self.holds.iter().all(|hold| hold["status"]["phase"] == "Completed");
        completed && self.pods.len() == 1 && self.pods.iter().all(|pod| pod.ready && !pod.terminating)
    }
}

impl Environment {
    /// Starts or connects to the cluster, and creates the demo's namespace.
    pub(super) fn set_up(args: &DemoArgs) -> anyhow::Result<Self> {
        match &args.kubeconfig {
            None => Self::start_local(),
            Some(kubeconfig) => Self::connect(args, kubeconfig),
        }
    }

    fn start_local() -> anyhow::Result<Self> {
        let started = Instant::now();
        println!("Starting a control plane: etcd, kube-apiserver, kube-controller-manager, kube-scheduler.");
        let cluster = Cluster::start_with(Programs::ready_made()?, Options::default())?;
        let namespace = cluster.block_on(async {
            let namespace = cluster.namespace("demo").await?;
            namespace.nodes(2).await?;
            anyhow::Ok(namespace)
        })?;
        let version = cluster.block_on(cluster.client().apiserver_version())?.git_version;
        println!("Ready in {:.1?}: Kubernetes {version}, two simulated nodes.", started.elapsed());
        let tools = Tools {
            spawner: cluster.control_plane().spawner().clone(),
            kubectl: cluster.programs().kubectl.clone(),
            helm: cluster.programs().helm.clone(),
            kubeconfig: cluster.kubeconfig(),
        };
        let client = cluster.client();
        let name = namespace.name().to_owned();
        Ok(Self { namespace: name, client, tools, kind: ClusterKind::Local { cluster, namespace } })
    }

    fn connect(args: &DemoArgs, kubeconfig: &Path) -> anyhow::Result<Self> {
        let runtime = Runtime::new().context("cannot start a runtime")?;
        let (kubectl, helm) = match (which("kubectl"), which("helm")) {
            (Some(kubectl), Some(helm)) => (kubectl, helm),
            _ => {
                let programs = Programs::ready_made()?;
                (programs.kubectl, programs.helm)
            }
        };
        let kubeconfig =
            kubeconfig.canonicalize().with_context(|| format!("no kubeconfig at {}", kubeconfig.display()))?;
        let tools = Tools { spawner: Arc::new(Spawner::new(runtime.handle().clone())?), kubectl, helm, kubeconfig };
        let namespace = "belay-demo".to_owned();
        let client = runtime.block_on(async {
            let parsed = kube::config::Kubeconfig::read_from(&tools.kubeconfig)?;
            let mut config =
                Config::from_custom_kubeconfig(parsed, &kube::config::KubeConfigOptions::default()).await?;
            config.default_retry = false;
            let client = Client::try_from(config)?;
            let nodes: Api<Node> = Api::all(client.clone());
            let node_list = nodes.list(&ListParams::default()).await.context("cannot list the cluster's nodes")?;
            let schedulable = node_list.iter().filter(|node| {
                node.spec.as_ref().is_some_and(|spec| {
                    spec.unschedulable != Some(true)
                        && spec.taints.iter().flatten().all(|taint| taint.effect != "NoSchedule")
                })
            });
            ensure!(schedulable.count() >= 2, "the demo needs at least two schedulable nodes");
            anyhow::Ok(client)
        })?;
        let kind = ClusterKind::Existing {
            runtime,
            image: args.image.clone(),
            web_image: args.web_image.clone(),
            web_port: args.web_port,
        };
        let environment = Self { namespace, client, tools, kind };
        environment.block_on(async {
            environment
                .apply(&json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": environment.namespace}}))
                .await
        })?;
        Ok(environment)
    }

    pub(super) fn block_on<F: Future>(&self, future: F) -> F::Output {
        match &self.kind {
            ClusterKind::Local { cluster, .. } => cluster.block_on(future),
            ClusterKind::Existing { runtime, .. } => runtime.block_on(future),
        }
    }

    fn kubectl(&self, args: &[&str]) -> Tool {
        match &self.kind {
            ClusterKind::Local { cluster, .. } => cluster.kubectl(args),
            ClusterKind::Existing { .. } => self.tools.tool(&self.tools.kubectl, args),
        }
    }

    async fn apply(&self, object: &Value) -> anyhow::Result<()> {
        self.kubectl(&["--namespace", &self.namespace, "apply", "-f", "-"])
            .stdin(&object.to_string())
            .ok()
            .await
            .map(drop)
    }

    /// Creates the Deployment and its Service, and waits until the Deployment is available.
    pub(super) async fn create_workload(&self) -> anyhow::Result<()> {
        println!("Creating a single-replica Deployment: ready after {STARTS_IN} s, preStop sleep of {PRE_STOP} s.");
        match &self.kind {
            ClusterKind::Local { namespace, .. } => {
                let startup_time = Duration::from_secs(u64::from(STARTS_IN));
                let web =
                    namespace.web(WORKLOAD).ready_after(startup_time).pre_stop(i64::from(PRE_STOP)).create().await?;
                web.available(AVAILABLE_WITHIN).await?;
            }
            ClusterKind::Existing { web_image, web_port, .. } => {
                self.apply(&workload_manifest(web_image, *web_port)).await?;
                let deployments: Api<Deployment> = Api::namespaced(self.client.clone(), &self.namespace);
                eventually("the web server to be available", AVAILABLE_WITHIN, async || {
                    let status = deployments.get(WORKLOAD).await?.status.unwrap_or_default();
                    ensure!(status.available_replicas == Some(1), "its status is {status:?}");
                    Ok(())
                })
                .await?;
            }
        }
        Ok(())
    }

    /// Installs Belay with Helm, unless the user's cluster has it.
    pub(super) async fn install_belay(&self) -> anyhow::Result<()> {
        let started = Instant::now();
        match &self.kind {
            ClusterKind::Local { cluster, .. } => {
                println!(
                    "Building Belay (slow the first time), then: helm install belay charts/belay -n {BELAY_NAMESPACE}"
                );
                cluster.belay().await?;
            }
            ClusterKind::Existing { image, .. } => {
                let get_crd = self
                    .tools
                    .tool(&self.tools.kubectl, &["get", "crd", "handoverpolicies.belay.dev"])
                    .output()
                    .await?;
                if get_crd.success() && image.is_none() {
                    println!("Belay is already installed in this cluster.");
                    return Ok(());
                }
                let Some(image) = image else {
                    bail!(
                        "Belay is not installed in this cluster; pass --image with an image that the cluster can pull"
                    )
                };
                let (values, chart) = (xtask::manifest::image_values(image)?, Belay::chart()?);
                println!("Installing Belay: helm upgrade --install belay charts/belay --namespace {BELAY_NAMESPACE}");
                let mut args = vec!["upgrade", "--install", "belay", &chart, "--namespace", BELAY_NAMESPACE];
                args.extend(["--create-namespace", "--wait"].into_iter().chain(values.iter().map(String::as_str)));
                self.tools.tool(&self.tools.helm, &args).ok().await?;
            }
        }
        println!("Ready in {:.1?}: two webhook replicas, two controllers.", started.elapsed());
        Ok(())
    }

    /// Creates a HandoverPolicy, and waits for its `Protected` condition.
    pub(super) async fn protect(&self) -> anyhow::Result<()> {
        println!("Creating a HandoverPolicy to protect the Deployment.");
        self.apply(&json!({
            "apiVersion": "belay.dev/v1alpha1",
            "kind": "HandoverPolicy",
            "metadata": {"name": WORKLOAD},
            "spec": {"targetRef": {"name": WORKLOAD}},
        }))
        .await?;
        let policies = self.objects("HandoverPolicy", "handoverpolicies");
        eventually("Belay to protect the Deployment", AVAILABLE_WITHIN, async || {
            let policy = policies.get(WORKLOAD).await?;
            let conditions = policy.data["status"]["conditions"].as_array().cloned().unwrap_or_default();
            let protected =
                conditions.iter().any(|condition| condition["type"] == "Protected" && condition["status"] == "True");
            ensure!(protected, "its status is {}", policy.data["status"]);
            Ok(())
        })
        .await
    }

    /// Returns the Deployment's ready pod.
    pub(super) async fn ready_pod(&self) -> anyhow::Result<PodInfo> {
        let state = self.observe().await?;
        let mut serving = state.pods.into_iter().filter(|pod| pod.ready && !pod.terminating);
        serving.next().context("the Deployment has no ready pod")
    }

    pub(super) async fn requests(&self) -> anyhow::Result<Requests> {
        Ok(match &self.kind {
            ClusterKind::Local { namespace, .. } => Requests::Endpoints(namespace.load(WORKLOAD, RATE).await?),
            ClusterKind::Existing { .. } => {
                Requests::Proxy(Proxied::start(self.client.clone(), &self.namespace, WORKLOAD))
            }
        })
    }

    /// Starts `kubectl drain`. On an existing cluster, it evicts only the demo's pods.
    pub(super) async fn drain(&self, node: &str) -> anyhow::Result<Running> {
        let mut args = vec!["drain", node, "--ignore-daemonsets", "--delete-emptydir-data"];
        if matches!(self.kind, ClusterKind::Existing { .. }) {
            args.push("--pod-selector=app=web");
        }
        self.kubectl(&args).start().await
    }

    pub(super) async fn uncordon(&self, node: &str) -> anyhow::Result<()> {
        self.kubectl(&["uncordon", node]).ok().await.map(drop)
    }

    /// Reads the current state of the workload.
    pub(super) async fn observe(&self) -> anyhow::Result<WorkloadState> {
        let pods = match &self.kind {
            ClusterKind::Local { namespace, .. } => Workload::named(namespace, WORKLOAD).pods().await?,
            ClusterKind::Existing { .. } => {
                let api: Api<Pod> = Api::namespaced(self.client.clone(), &self.namespace);
                let mut pods: Vec<_> = api.list(&ListParams::default()).await?.into_iter().map(PodInfo::from).collect();
                pods.sort_by(|a, b| a.name.cmp(&b.name));
                pods
            }
        };
        let holds = match self.objects("EvictionHold", "evictionholds").list(&ListParams::default()).await {
            Ok(list) => list.items.iter().map(serde_json::to_value).collect::<Result<_, _>>()?,
            // The CRD does not exist until Belay is installed.
            Err(kube::Error::Api(status)) if status.code == 404 => Vec::new(),
            Err(error) => return Err(error.into()),
        };
        let deployments: Api<Deployment> = Api::namespaced(self.client.clone(), &self.namespace);
        let deployment = serde_json::to_value(deployments.get(WORKLOAD).await?)?;
        let restart_annotation = deployment["spec"]["template"]["metadata"]["annotations"]["belay.dev/restart"].clone();
        Ok(WorkloadState { pods, holds, restart_annotation })
    }

    fn objects(&self, kind: &str, plural: &str) -> Api<DynamicObject> {
        let kind = GroupVersionKind::gvk("belay.dev", "v1alpha1", kind);
        let resource = ApiResource::from_gvk_with_plural(&kind, plural);
        Api::namespaced_with(self.client.clone(), &self.namespace, &resource)
    }

    /// Prints commands to try, and waits for Ctrl-C.
    pub(super) fn wait_for_user(&self) {
        let kubectl =
            which("kubectl").map_or_else(|| self.tools.kubectl.display().to_string(), |_| "kubectl".to_owned());
        let node = self.block_on(self.ready_pod()).map_or_else(|_| "NODE".to_owned(), |pod| pod.node);
        let namespace = &self.namespace;
        println!("\nThe cluster is still running. To drain the node again and watch, use two other terminals:\n");
        println!("  export KUBECONFIG={}", self.tools.kubeconfig.display());
        println!("  {kubectl} get evictionholds -A -o wide --watch\n");
        println!("  export KUBECONFIG={}", self.tools.kubeconfig.display());
        println!("  {kubectl} drain {node} --ignore-daemonsets --delete-emptydir-data");
        println!("  {kubectl} uncordon {node}          # so that the next replacement pod can be scheduled");
        println!("  {kubectl} describe handoverpolicy {WORKLOAD} -n {namespace}");
        println!("  {kubectl} get events -n {namespace}\n");
        println!("Press Ctrl-C to stop.");
        if let Err(error) = self.block_on(tokio::signal::ctrl_c()) {
            println!("cannot wait for Ctrl-C: {error}");
        }
    }

    /// Removes what the demo created. A local cluster stops when the process exits.
    pub(super) fn clean_up(self) {
        if let ClusterKind::Existing { image, .. } = &self.kind {
            let result = self.block_on(async {
                self.kubectl(&["delete", "namespace", &self.namespace]).ok().await?;
                if image.is_some() {
                    let args = ["uninstall", "belay", "--namespace", BELAY_NAMESPACE, "--wait"];
                    self.tools.tool(&self.tools.helm, &args).ok().await?;
                }
                anyhow::Ok(())
            });
            if let Err(error) = result {
                println!("cleanup failed: {error:#}");
            }
        }
    }
}

impl Tools {
    fn tool(&self, program: &Path, args: &[&str]) -> Tool {
        Tool::new(self.spawner.clone(), program, args).env("KUBECONFIG", &self.kubeconfig)
    }
}

fn workload_manifest(image: &str, port: u16) -> Value {
    let labels = json!({"app": WORKLOAD});
    let container = json!({
        "name": "web",
        "image": image,
        "ports": [{"containerPort": port}],
        "readinessProbe": {"httpGet": {"path": "/", "port": port}, "initialDelaySeconds": STARTS_IN, "periodSeconds": 1},
        "lifecycle": {"preStop": {"sleep": {"seconds": PRE_STOP}}},
    });
    json!({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": WORKLOAD}, "spec": {
            "replicas": 1, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}}}},
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": WORKLOAD}, "spec": {
            "selector": labels, "ports": [{"port": 80, "targetPort": port}]}},
    ]})
}
