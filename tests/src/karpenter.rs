//! Runs the real Karpenter with its kwok provider, which creates Node objects instead of machines. The node agent
//! simulates those nodes.
//!
//! Karpenter runs as a separate process with a dedicated ServiceAccount, so that the audit log attributes its writes.
//! It listens on an address with the cluster's octet. [`Pool`] describes a NodePool that is reserved for one test's
//! pods. Karpenter's decisions are read from its log ([`Decision`]), which has the reason and the pod count it used.

mod cloud;
mod decisions;
mod pool;

use std::fs::OpenOptions;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use serde_json::json;
use tokio_util::task::AbortOnDropHandle;

use crate::audit::Write;
use crate::process::{self, Process};
use crate::world::{Cluster, eventually};
use crate::{account, metrics, plain_http, programs};

pub use decisions::Decision;
pub use pool::{ANNOTATION_DO_NOT_DISRUPT, Consolidation, Pool, node_claims};

/// Karpenter's username.
pub const USER: &str = "system:serviceaccount:karpenter:karpenter";

/// Name of Karpenter's namespace and ServiceAccount.
const NAME: &str = "karpenter";

/// Last octet of Karpenter's address. The control plane components use the lower values.
const HOST: u8 = 6;

/// Timeout for becoming ready, which takes a few seconds unless the machine is busy.
const READY_WITHIN: Duration = Duration::from_mins(1);

/// Timeout for exiting after SIGTERM. Karpenter waits for running workers, and exits immediately if idle.
const STOP_WITHIN: Duration = Duration::from_secs(20);

/// Number of log lines included in an error.
const TAIL: usize = 25;

/// A running Karpenter. It is killed when dropped.
pub struct Karpenter {
    process: Process,
    log: PathBuf,
    metrics: SocketAddr,
    _cloud: AbortOnDropHandle<()>,
    /// Dropped last, so that the cluster outlives the other fields.
    _cluster: Cluster,
}

impl Karpenter {
    /// Starts Karpenter with these feature gates (such as `PodDeletionCostManagement=true`) and waits until it is
    /// ready. Builds the binary and creates the CRDs and ServiceAccount if necessary. A cluster can run one Karpenter
    /// at a time.
    ///
    /// # Errors
    /// If the build fails, the API server rejects an object, or Karpenter is not ready in time.
    pub async fn start(cluster: &Cluster, feature_gates: &[&str]) -> anyhow::Result<Self> {
        Self::start_with_instance_types(cluster, feature_gates, None).await
    }

    /// Like [`Karpenter::start`]. If `instance_types` is set, that JSON file replaces the kwok provider's own types.
    ///
    /// # Errors
    /// See [`Karpenter::start`].
    pub async fn start_with_instance_types(
        cluster: &Cluster,
        feature_gates: &[&str],
        instance_types: Option<&Path>,
    ) -> anyhow::Result<Self> {
        let program = tokio::task::spawn_blocking(programs::karpenter)
            .await
            .context("the build was interrupted")??;
        prepare(cluster, &program).await?;
        let work_dir = cluster.control_plane().work_dir();
        let kubeconfig = account::kubeconfig(cluster, NAME).await?;
        let address = Ipv4Addr::new(127, cluster.control_plane().octet(), 0, HOST);
        let (metrics, health) = (free_address(address, 8080)?, free_address(address, 8081)?);
        // Failure reports include the logs in this directory.
        let log = work_dir.join("logs/pods").join("karpenter_karpenter.log");
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&log)
            .with_context(|| format!("cannot write {}", log.display()))?;
        let mut command = process::guarded(&program);
        command
            .env("KUBECONFIG", &kubeconfig)
            .env("SYSTEM_NAMESPACE", NAME)
            .env("LISTEN_ADDRESS", address.to_string())
            .env("METRICS_PORT", metrics.port().to_string())
            .env("HEALTH_PROBE_PORT", health.port().to_string())
            // There is only one replica, so an election would only delay its start.
            .env("DISABLE_LEADER_ELECTION", "true")
            .env("FEATURE_GATES", feature_gates.join(","))
            .envs(instance_types.map(|path| ("INSTANCE_TYPES_FILE_PATH", path)))
            .stdin(Stdio::null())
            .stdout(file.try_clone().context("cannot copy a file handle")?)
            .stderr(file);
        let process = cluster
            .control_plane()
            .spawner()
            .spawn(command)
            .await
            .context("cannot start Karpenter")?;
        let cloud = cluster
            .runtime()
            .spawn(cloud::delete_nodes_without_machine(cluster.client()));
        let karpenter = Self {
            process,
            log,
            metrics,
            _cloud: AbortOnDropHandle::new(cloud),
            _cluster: cluster.clone(),
        };
        let ready = eventually("Karpenter to be ready", READY_WITHIN, async || {
            if let Some(status) = karpenter.process.status() {
                bail!("Karpenter exited with {}", process::describe(Some(status)));
            }
            let (status, body) = plain_http::get(health, "/readyz").await?;
            ensure!(
                status.is_success(),
                "HTTP {status}: {}",
                String::from_utf8_lossy(&body)
            );
            Ok(())
        });
        ready.await.with_context(|| karpenter.tail())?;
        Ok(karpenter)
    }

    /// Creates an unscheduled pod like the one in Karpenter's chart, through which the API server can reach its
    /// metrics.
    ///
    /// # Errors
    /// If the API server rejects the pod.
    pub async fn create_metrics_pod(&self, cluster: &Cluster) -> anyhow::Result<()> {
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": NAME, "namespace": NAME, "labels": {"app.kubernetes.io/name": NAME}},
            "spec": {"schedulerName": "nobody", "serviceAccountName": NAME, "containers": [{"name": NAME, "image": NAME,
                "ports": [{"name": "http-metrics", "containerPort": self.metrics.port()}]}]},
        });
        cluster
            .kubectl(["apply", "-f", "-"])
            .stdin(&pod.to_string())
            .ok()
            .await?;
        // The service proxy maps this address to the loopback address that Karpenter listens on.
        let address = Ipv4Addr::new(10, cluster.control_plane().octet(), 0, HOST);
        let status =
            json!({"status": {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}]}})
                .to_string();
        cluster
            .kubectl([
                "patch",
                "pod",
                NAME,
                "-n",
                NAME,
                "--subresource=status",
                "-p",
                &status,
            ])
            .ok()
            .await
            .map(drop)
    }

    /// Stops Karpenter and waits for it to exit.
    pub async fn stop(self) {
        self.process.terminate(STOP_WITHIN).await;
    }

    /// Returns the disruption decisions since Karpenter first started in this cluster, oldest first.
    ///
    /// # Errors
    /// If the log cannot be read, or Karpenter has exited.
    pub fn decisions(&self) -> anyhow::Result<Vec<Decision>> {
        self.ensure_running()?;
        decisions::read(&self.log)
    }

    /// Returns Karpenter's writes to pods from the audit log, oldest first. An eviction is a create of `pods/eviction`.
    ///
    /// # Errors
    /// If the audit log cannot be read.
    pub fn pod_writes(cluster: &Cluster) -> anyhow::Result<Vec<Write>> {
        let mut writes = cluster.writes_by(USER)?;
        writes.retain(|write| write.resource.split('/').next() == Some("pods"));
        Ok(writes)
    }

    /// Sums the series of a Karpenter metric whose labels contain this text. Returns 0 if there are none.
    ///
    /// # Errors
    /// If Karpenter does not respond.
    pub async fn metric_sum(&self, name: &str, labels: &str) -> anyhow::Result<f64> {
        let (status, body) = plain_http::get(self.metrics, "/metrics").await?;
        ensure!(
            status.is_success(),
            "HTTP {status} from Karpenter's /metrics"
        );
        metrics::sum(&String::from_utf8_lossy(&body), name, labels)
    }

    /// Checks that Karpenter has not exited.
    ///
    /// # Errors
    /// If Karpenter has exited. The error includes the last lines of its log.
    pub fn ensure_running(&self) -> anyhow::Result<()> {
        match self.process.status() {
            None => Ok(()),
            status => bail!(
                "Karpenter exited unexpectedly with {}\n{}",
                process::describe(status),
                self.tail()
            ),
        }
    }

    fn tail(&self) -> String {
        format!(
            "the end of Karpenter's log:\n{}",
            process::tail(&self.log, TAIL)
        )
    }
}

async fn prepare(cluster: &Cluster, program: &Path) -> anyhow::Result<()> {
    let output = tokio::process::Command::new(program)
        .arg("crds")
        .output()
        .await
        .context("cannot run Karpenter")?;
    ensure!(
        output.status.success(),
        "karpenter crds: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    cluster
        .install_crds(&String::from_utf8(output.stdout).context("Karpenter's CRDs are not UTF-8")?)
        .await?;
    let node_class = pool::node_class().to_string();
    cluster
        .kubectl(["apply", "-f", "-"])
        .stdin(&node_class)
        .ok()
        .await
        .map(drop)
}

/// Returns `address` with `default_port`, or with a free port if another process listens on that port on all addresses.
fn free_address(address: Ipv4Addr, default_port: u16) -> anyhow::Result<SocketAddr> {
    let listener =
        TcpListener::bind((address, default_port)).or_else(|_| TcpListener::bind((address, 0)));
    let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
    listener
        .local_addr()
        .context("a listener without an address")
}
