//! A complete test cluster with its own runtime: the control plane, simulated nodes and network, and tools.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use k8s_openapi::api::core::v1::{Namespace as NamespaceObject, ServiceAccount};
use kube::Api;
use kube::api::PostParams;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{OnceCell, oneshot};

use super::belay::{self, Belay};
use super::namespace::{self, Namespace};
use super::resources::Resources;
use super::{report, waiting};
use crate::audit;
use crate::control_plane::{ControlPlane, Identity, Options};
use crate::network::Network;
use crate::node_agent::NodeAgent;
use crate::process::Spawner;
use crate::programs::Programs;
use crate::service_proxy::ServiceProxy;
use crate::tools::Tool;

/// Timeout for tasks to stop when the runtime shuts down. They wait only on sockets and timers.
const SHUTDOWN_WITHIN: Duration = Duration::from_secs(5);

/// Timeout for the controller-manager to create a new namespace's default ServiceAccount.
const NAMESPACE_WITHIN: Duration = Duration::from_secs(30);

/// A handle to a running cluster. The cluster stops when the last clone is dropped.
#[derive(Clone)]
pub struct Cluster(Arc<Inner>);

struct Inner {
    runtime: Handle,
    parts: Arc<Parts>,
    namespace_count: AtomicUsize,
    /// Set once the shared Belay is installed.
    belay: OnceCell<()>,
    /// The YAML of the CRDs that tests have installed.
    installed_crds: tokio::sync::Mutex<BTreeSet<String>>,
    resources: Resources,
    shutdown: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

struct Parts {
    programs: Programs,
    network: Arc<Network>,
    agent: NodeAgent,
    proxy: ServiceProxy,
    control_plane: ControlPlane,
}

impl Cluster {
    /// Returns the cluster that the tests of a suite share. The first caller starts it. Blocks.
    ///
    /// # Panics
    /// If the cluster cannot be started.
    #[expect(
        clippy::panic,
        reason = "without a cluster every test of the suite fails, for the same reason"
    )]
    pub fn shared(suite: &'static str) -> Self {
        static SHARED: Mutex<BTreeMap<&str, Result<Cluster, String>>> = Mutex::new(BTreeMap::new());
        let start = || Self::start(Options::default()).map_err(|error| format!("{error:#}"));
        let shared = SHARED.lock().entry(suite).or_insert_with(start).clone();
        match shared {
            Ok(cluster) => cluster,
            Err(error) => panic!("no test cluster: {error}"),
        }
    }

    /// Starts a cluster. Blocks for about ten seconds, or for minutes if its binaries must be built first.
    ///
    /// # Errors
    /// If missing binaries cannot be built, or a component does not start.
    pub fn start(options: Options) -> anyhow::Result<Self> {
        let programs = Programs::ensure()?;
        let (started_tx, started) = std::sync::mpsc::channel();
        let (shutdown, shutdown_rx) = oneshot::channel();
        let thread = std::thread::Builder::new()
            .name("test-cluster".into())
            .spawn(move || run(programs, options, &started_tx, shutdown_rx))
            .context("cannot start a thread")?;
        let (runtime, parts) = started
            .recv()
            .context("the thread of the test cluster ended")??;
        Ok(Self(Arc::new(Inner {
            runtime,
            parts,
            namespace_count: AtomicUsize::new(0),
            belay: OnceCell::new(),
            installed_crds: tokio::sync::Mutex::default(),
            resources: Resources::default(),
            shutdown: Some(shutdown),
            thread: Some(thread),
        })))
    }

    /// Runs a future on this thread, with the cluster's runtime for its timers, sockets and tasks.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        self.0.runtime.block_on(future)
    }

    /// Returns the cluster's runtime, for tasks that outlive a test.
    pub fn runtime(&self) -> &Handle {
        &self.0.runtime
    }

    /// Returns a cluster admin client that does not retry.
    pub fn client(&self) -> kube::Client {
        self.control_plane().client()
    }

    /// Returns the path of the admin's kubeconfig.
    pub fn kubeconfig(&self) -> PathBuf {
        self.control_plane().kubeconfig(Identity::Admin)
    }

    /// Returns the control plane, whose components a test can stop, kill and start.
    pub fn control_plane(&self) -> &ControlPlane {
        &self.0.parts.control_plane
    }

    pub fn node_agent(&self) -> &NodeAgent {
        &self.0.parts.agent
    }

    /// Returns the pod network, which maps pod addresses to real sockets.
    pub fn network(&self) -> &Arc<Network> {
        &self.0.parts.network
    }

    /// Returns how many connections the API server has requested to a Service, such as a webhook's.
    pub fn connections_to(&self, namespace: &str, service: &str) -> u64 {
        self.0.parts.proxy.connections_to(namespace, service)
    }

    pub(super) fn proxy(&self) -> &ServiceProxy {
        &self.0.parts.proxy
    }

    /// Returns the binaries that the cluster was started from.
    pub fn programs(&self) -> &Programs {
        &self.0.parts.programs
    }

    /// Prepares a kubectl command that runs as a cluster admin.
    pub fn kubectl<S: AsRef<str>>(&self, args: impl IntoIterator<Item = S>) -> Tool {
        self.tool(&self.0.parts.programs.kubectl, args)
    }

    /// Prepares a Helm command that runs as a cluster admin.
    pub fn helm<S: AsRef<str>>(&self, args: impl IntoIterator<Item = S>) -> Tool {
        self.tool(&self.0.parts.programs.helm, args)
    }

    /// Returns the path of the `belay` binary. Belay does not need to be installed in the cluster.
    ///
    /// # Errors
    /// If the binary cannot be built.
    pub async fn belay_binary(&self) -> anyhow::Result<PathBuf> {
        belay::program().await
    }

    /// Prepares any command to run as a cluster admin.
    pub fn tool<S: AsRef<str>>(&self, program: &Path, args: impl IntoIterator<Item = S>) -> Tool {
        // Keep caches and settings in the work directory, so that the user's files are neither read nor changed.
        let home = self.control_plane().work_dir().join("home");
        Tool::new(self.control_plane().spawner().clone(), program, args)
            .env("KUBECONFIG", self.kubeconfig())
            .env("HELM_CACHE_HOME", home.join("helm/cache"))
            .env("HELM_CONFIG_HOME", home.join("helm/config"))
            .env("HELM_DATA_HOME", home.join("helm/data"))
            .env("KUBECACHEDIR", home.join("kube"))
            .env("HOME", home)
    }

    /// Creates a namespace called `name` plus a number.
    ///
    /// # Errors
    /// If the API server rejects it or its default ServiceAccount is not created.
    pub async fn namespace(&self, name: &str) -> anyhow::Result<Namespace> {
        let number = self.0.namespace_count.fetch_add(1, Ordering::Relaxed) + 1;
        self.namespace_named(format!("{name}-{number}")).await
    }

    /// Creates a namespace with exactly this name.
    ///
    /// # Errors
    /// See [`Cluster::namespace`].
    pub async fn namespace_named(&self, name: String) -> anyhow::Result<Namespace> {
        let object: NamespaceObject =
            serde_json::from_value(json!({ "metadata": { "name": name } }))?;
        Api::all(self.client())
            .create(&PostParams::default(), &object)
            .await
            .with_context(|| format!("cannot create the namespace {name}"))?;
        let accounts: Api<ServiceAccount> = Api::namespaced(self.client(), &name);
        waiting::eventually(
            &format!("a ServiceAccount in the namespace {name}"),
            NAMESPACE_WITHIN,
            async || Ok(accounts.get("default").await.map(drop)?),
        )
        .await?;
        Ok(Namespace::new(self.clone(), name))
    }

    /// Adds simulated nodes that accept any pod.
    ///
    /// # Errors
    /// When they do not become Ready.
    pub async fn add_nodes(&self, names: &[String]) -> anyhow::Result<()> {
        namespace::add_nodes(self, names, &json!({})).await
    }

    /// Installs the chart with these values on dedicated simulated nodes, or upgrades an existing Helm release.
    ///
    /// # Errors
    /// If the binary cannot be built or Helm fails. The error includes Helm's output and the logs of Belay's pods.
    pub async fn install_belay(&self, values: Value) -> anyhow::Result<Belay> {
        Belay::install(self, values).await
    }

    /// Returns the Belay that this cluster's tests share. The first caller installs it with the chart's default values.
    ///
    /// # Errors
    /// See [`Cluster::install_belay`].
    pub async fn belay(&self) -> anyhow::Result<Belay> {
        self.belay_with(json!({})).await
    }

    /// Like [`Cluster::belay`], but with custom values. The first caller's values apply, so all must pass the same
    /// ones. Unless they set `logLevel`, the controller logs each reconcile for [`Namespace::reconcile`].
    ///
    /// # Errors
    /// See [`Cluster::install_belay`].
    pub async fn belay_with(&self, values: Value) -> anyhow::Result<Belay> {
        let mut all_values = json!({ "logLevel": "info,belay_controllers::queue=debug" });
        super::merge(&mut all_values, &values);
        let install = async || self.install_belay(all_values).await.map(drop);
        self.0.belay.get_or_try_init(install).await?;
        Ok(Belay::in_cluster(self))
    }

    pub(super) fn resources(&self) -> &Resources {
        &self.0.resources
    }

    pub(super) fn installed_crds(&self) -> &tokio::sync::Mutex<BTreeSet<String>> {
        &self.0.installed_crds
    }

    /// Kills a pod's containers with SIGKILL. They are restarted as a kubelet would restart them.
    ///
    /// # Errors
    /// If the pod is not running.
    pub fn kill_pod(&self, namespace: &str, pod: &str) -> anyhow::Result<()> {
        self.node_agent().crash(namespace, pod)
    }

    /// Makes all of a pod's containers exit with this code.
    ///
    /// # Errors
    /// If the pod is not running.
    pub fn finish_pod(&self, namespace: &str, pod: &str, exit_code: i32) -> anyhow::Result<()> {
        self.node_agent().finish(namespace, pod, None, exit_code)
    }

    /// Returns the logs of a pod's programs, across all restarts.
    ///
    /// # Errors
    /// When the pod ran no program.
    pub fn pod_log(&self, namespace: &str, pod: &str) -> anyhow::Result<String> {
        let files = self.node_agent().logs(namespace, pod);
        if files.is_empty() {
            return Err(anyhow!("the pod {namespace}/{pod} ran no program"));
        }
        let mut text = String::new();
        for file in files {
            let bytes =
                std::fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
            text.push_str(&String::from_utf8_lossy(&bytes));
        }
        Ok(text)
    }

    /// Returns the audit log's writes by users whose name has this prefix, oldest first.
    ///
    /// # Errors
    /// When the audit log cannot be read.
    pub fn writes_by(&self, user_prefix: &str) -> anyhow::Result<Vec<audit::Write>> {
        audit::writes(&self.control_plane().audit_log(), user_prefix)
    }

    /// Returns the real socket address of a pod's port.
    ///
    /// # Errors
    /// If `address` is not an IPv4 address.
    pub fn resolve(&self, address: &str, port: u16) -> anyhow::Result<SocketAddr> {
        let address = address
            .parse()
            .with_context(|| format!("{address:?} is not an IPv4 address"))?;
        Ok(self.network().resolve(address, port))
    }

    /// Describes the current state of a namespace and of Belay, to help diagnose a failed test.
    pub async fn report(&self, namespace: &str) -> String {
        report::render(self, namespace).await
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        drop(self.shutdown.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

type Started = anyhow::Result<(Handle, Arc<Parts>)>;

/// Runs a cluster on the current thread until `shutdown_rx` completes. Sends the startup result to `started_tx`.
fn run(
    programs: Programs,
    options: Options,
    started_tx: &std::sync::mpsc::Sender<Started>,
    shutdown_rx: oneshot::Receiver<()>,
) {
    let runtime = match Builder::new_multi_thread()
        .thread_name("test-cluster")
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => {
            let _ = started_tx.send(Err(anyhow!(error).context("cannot start a runtime")));
            return;
        }
    };
    match runtime.block_on(start_parts(programs, options)) {
        Ok(parts) => {
            let _ = started_tx.send(Ok((runtime.handle().clone(), parts.clone())));
            runtime.block_on(async {
                let _ = shutdown_rx.await;
                parts.control_plane.stop_all().await;
            });
        }
        Err(error) => {
            let _ = started_tx.send(Err(error));
        }
    }
    runtime.shutdown_timeout(SHUTDOWN_WITHIN);
}

async fn start_parts(programs: Programs, options: Options) -> anyhow::Result<Arc<Parts>> {
    let spawner = Arc::new(Spawner::new(Handle::current())?);
    let control_plane = ControlPlane::start(&programs, options, spawner).await?;
    let network = Arc::new(Network::new(control_plane.octet()));
    let proxy = ServiceProxy::start(
        control_plane.client(),
        network.clone(),
        &control_plane.proxy_socket(),
    )?;
    let agent = NodeAgent::start(&control_plane, network.clone()).await?;
    Ok(Arc::new(Parts {
        programs,
        network,
        agent,
        proxy,
        control_plane,
    }))
}
