//! Builds Belay from this work tree, and installs its chart with the real Helm on simulated nodes.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::Api;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::cluster::Cluster;
use super::namespace::{Namespace, add_nodes};
use super::waiting;
use super::workload::PodInfo;
use crate::node_agent::Program;
use crate::plain_http;
use crate::tools::{Exit, Tool};

/// Environment variable that specifies a `belay` binary to test instead of building one.
const BINARY: &str = "BELAY_BIN";

/// The namespace and name of the Helm release.
const NAMESPACE: &str = "belay-system";
const RELEASE: &str = "belay";

/// The username prefix of Belay's ServiceAccounts.
pub const BELAY_USER_PREFIX: &str = "system:serviceaccount:belay-system:";

/// The last path element of the chart's image.
const IMAGE: &str = "belay";

/// The image exists only on the nodes, not in a registry.
const NEVER_PULL: &str = "--set=image.pullPolicy=Never";

/// The suite `platforms` tests the startup check. It would cost every other installation several seconds.
const NO_STARTUP_CHECK: &str = "--set=probe.startupCheck=false";

/// Two nodes, so that replicas can be spread across them.
const SYSTEM_NODES: [&str; 2] = ["system-1", "system-2"];

/// How long Helm waits for the Deployments.
const INSTALL_TIMEOUT: &str = "--timeout=120s";

/// Timeout for the proxy to sync an EndpointSlice. It normally takes at most one second.
const SYNCED_WITHIN: Duration = Duration::from_mins(1);

/// Timeout for an expected log line. It normally appears within a second.
const LOGGED_WITHIN: Duration = Duration::from_mins(1);

/// The documented default webhook port, which the image sets.
pub(super) const WEBHOOK_PORT: u16 = 8443;

/// The documented default admin port.
pub const ADMIN_PORT: u16 = 8080;

/// An installed Belay.
#[derive(Clone)]
pub struct Belay {
    cluster: Cluster,
}

impl Belay {
    /// Returns a handle for the Belay that is installed in this cluster.
    pub fn in_cluster(cluster: &Cluster) -> Self {
        Self {
            cluster: cluster.clone(),
        }
    }

    /// Returns the chart's directory.
    ///
    /// # Errors
    /// If the path is not UTF-8.
    pub fn chart() -> anyhow::Result<String> {
        workspace()
            .join("charts/belay")
            .to_str()
            .map(str::to_owned)
            .context("the work tree's path is not UTF-8")
    }

    /// Makes pods with this image run the `belay` binary at `path`.
    pub fn register_image(cluster: &Cluster, image: &str, path: PathBuf) {
        let environment = [
            ("BELAY_LISTEN", format!("0.0.0.0:{WEBHOOK_PORT}")),
            ("BELAY_ADMIN_LISTEN", format!("0.0.0.0:{ADMIN_PORT}")),
        ];
        let environment = environment
            .map(|(name, value)| (name.to_owned(), value))
            .to_vec();
        cluster
            .node_agent()
            .register_program(image, Program { path, environment });
    }

    /// Registers Belay's image and creates the nodes for its pods.
    ///
    /// # Errors
    /// If the binary cannot be built, or an API request fails.
    pub async fn prepare(cluster: &Cluster) -> anyhow::Result<()> {
        Self::register_image(cluster, IMAGE, program().await?);
        let nodes: Api<Node> = Api::all(cluster.client());
        if nodes.get_opt(SYSTEM_NODES[0]).await?.is_none() {
            add_nodes(cluster, &SYSTEM_NODES.map(str::to_owned), &json!({})).await?;
        }
        Ok(())
    }

    pub(super) async fn install(cluster: &Cluster, values: Value) -> anyhow::Result<Self> {
        Self::prepare(cluster).await?;
        let belay = Self::in_cluster(cluster);
        belay
            .helm(&["upgrade", "--install", "--create-namespace"], &values)
            .await?;
        Ok(belay)
    }

    /// Runs `helm upgrade` with these values.
    ///
    /// # Errors
    /// If Helm fails. The error includes Helm's output and the logs of Belay's pods.
    pub async fn upgrade(&self, values: Value) -> anyhow::Result<()> {
        self.helm(&["upgrade"], &values).await
    }

    /// Runs `helm uninstall`.
    ///
    /// # Errors
    /// When Helm fails.
    pub async fn uninstall(&self) -> anyhow::Result<()> {
        let args = [
            "uninstall",
            RELEASE,
            "--namespace",
            NAMESPACE,
            "--wait",
            INSTALL_TIMEOUT,
        ];
        self.cluster.helm(args).ok().await.map(drop)
    }

    /// Runs `helm test` and returns its result, even if it failed.
    ///
    /// # Errors
    /// If Helm does not exit.
    pub async fn helm_test(&self) -> anyhow::Result<Exit> {
        self.cluster
            .helm(["test", RELEASE, "--namespace", NAMESPACE, INSTALL_TIMEOUT])
            .output()
            .await
    }

    async fn helm(&self, verb: &[&str], values: &Value) -> anyhow::Result<()> {
        let chart = Self::chart()?;
        let release_args = [
            RELEASE,
            &chart,
            "--namespace",
            NAMESPACE,
            "--wait",
            INSTALL_TIMEOUT,
            NEVER_PULL,
            NO_STARTUP_CHECK,
            "--values",
            "-",
        ];
        let tool = self
            .cluster
            .helm(verb.iter().chain(&release_args))
            .stdin(&values.to_string());
        let exit = tool.output().await?;
        ensure!(exit.success(), "{exit}\n{}", self.logs());
        // Helm waits for the pods, but the API server can reach them only after the proxy's next sync.
        self.wait_for_proxy_sync().await
    }

    /// Waits until the proxy routes by the current version of Belay's EndpointSlices.
    ///
    /// # Errors
    /// If the proxy does not sync them.
    pub async fn wait_for_proxy_sync(&self) -> anyhow::Result<()> {
        waiting::eventually(
            "the proxy to sync Belay's endpoints",
            SYNCED_WITHIN,
            async || self.synced_slices().await,
        )
        .await
        .map(drop)
    }

    /// Returns Belay's EndpointSlices, or an error if the proxy has not synced one of them yet.
    async fn synced_slices(&self) -> anyhow::Result<Vec<EndpointSlice>> {
        let api: Api<EndpointSlice> = Api::namespaced(self.cluster.client(), NAMESPACE);
        let slices = api.list(&ListParams::default()).await?.items;
        for slice in &slices {
            ensure!(
                self.cluster.proxy().has_synced(slice),
                "the proxy has not synced {:?}",
                slice.metadata.name
            );
        }
        Ok(slices)
    }

    /// Prepares a CLI command, such as `belay explain …`, that runs as a cluster admin.
    ///
    /// # Errors
    /// If the binary cannot be built.
    pub async fn run<S: AsRef<str>>(
        &self,
        args: impl IntoIterator<Item = S>,
    ) -> anyhow::Result<Tool> {
        Ok(self.cluster.tool(&program().await?, args))
    }

    /// Returns the path of the binary under test.
    ///
    /// # Errors
    /// If the binary cannot be built.
    pub async fn program(&self) -> anyhow::Result<PathBuf> {
        program().await
    }

    /// Returns the webhook's pods, with terminating pods last.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn webhook_pods(&self) -> anyhow::Result<Vec<PodInfo>> {
        self.pods("webhook").await
    }

    /// Scales one of Belay's Deployments, and waits until it has exactly that many pods and all are Ready.
    ///
    /// # Errors
    /// If that does not happen `within` the timeout.
    pub async fn scale(
        &self,
        ns: &Namespace,
        component: &str,
        replicas: usize,
        within: Duration,
    ) -> anyhow::Result<()> {
        let (deployment, count) = (
            format!("belay-{component}"),
            format!("--replicas={replicas}"),
        );
        self.cluster
            .kubectl([
                "--namespace",
                NAMESPACE,
                "scale",
                "deployment",
                &deployment,
                &count,
            ])
            .ok()
            .await?;
        ns.eventually(
            &format!("{deployment} has {replicas} pods"),
            within,
            async || {
                let pods = if component == "webhook" {
                    self.webhook_pods().await?
                } else {
                    self.controller_pods().await?
                };
                ensure!(
                    pods.len() == replicas && pods.iter().all(|pod| pod.ready),
                    "found {} pods",
                    pods.len()
                );
                // The API server reaches a ready pod only after the proxy has synced an EndpointSlice that lists it.
                let slices = self.synced_slices().await?;
                let endpoints = || slices.iter().flat_map(|slice| &slice.endpoints).flatten();
                let is_routed = |pod: &PodInfo| {
                    let mut ready = endpoints().filter(|one| {
                        one.conditions
                            .as_ref()
                            .is_some_and(|it| it.ready == Some(true))
                    });
                    ready.any(|one| {
                        one.target_ref
                            .as_ref()
                            .is_some_and(|it| it.name.as_ref() == Some(&pod.name))
                    })
                };
                ensure!(
                    component != "webhook" || pods.iter().all(is_routed),
                    "a webhook pod has no ready endpoint"
                );
                Ok(())
            },
        )
        .await
    }

    /// Returns the controller's pods, with terminating pods last.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn controller_pods(&self) -> anyhow::Result<Vec<PodInfo>> {
        self.pods("controller").await
    }

    /// Returns the pods of a component, such as `forecast`.
    pub async fn pods(&self, component: &str) -> anyhow::Result<Vec<PodInfo>> {
        let pods: Api<Pod> = Api::namespaced(self.cluster.client(), NAMESPACE);
        let selector =
            ListParams::default().labels(&format!("app.kubernetes.io/component={component}"));
        let mut pods: Vec<PodInfo> = pods
            .list(&selector)
            .await?
            .items
            .into_iter()
            .map(PodInfo::from)
            .collect();
        pods.sort_by_key(|pod| (pod.terminating, pod.name.clone()));
        Ok(pods)
    }

    /// Returns the leader, which is the controller pod that holds the `belay-controller` Lease.
    ///
    /// # Errors
    /// If there is no leader, or the holder is not an existing pod.
    pub async fn leader(&self) -> anyhow::Result<PodInfo> {
        let leases: Api<Lease> = Api::namespaced(self.cluster.client(), NAMESPACE);
        let lease = leases.get("belay-controller").await?;
        let holder = lease
            .spec
            .and_then(|spec| spec.holder_identity)
            .unwrap_or_default();
        let mut pods = self.controller_pods().await?;
        match pods
            .iter()
            .position(|pod| !holder.is_empty() && holder.starts_with(&pod.name))
        {
            Some(index) => Ok(pods.swap_remove(index)),
            None => bail!(
                "the Lease belay-controller is held by {holder:?}, which is not a controller pod"
            ),
        }
    }

    /// Kills the process of one of Belay's pods with SIGKILL.
    ///
    /// # Errors
    /// If the pod is not running.
    pub fn kill(&self, pod: &PodInfo) -> anyhow::Result<()> {
        self.cluster.kill_pod(NAMESPACE, &pod.name)
    }

    /// Force-deletes one of Belay's pods to simulate the loss of its machine. The process gets no graceful shutdown.
    ///
    /// # Errors
    /// When there is no such pod.
    pub async fn force_delete(&self, pod: &PodInfo) -> anyhow::Result<()> {
        let args = [
            "--namespace",
            NAMESPACE,
            "delete",
            "pod",
            &pod.name,
            "--force",
            "--grace-period=0",
        ];
        self.cluster.kubectl(args).ok().await.map(drop)
    }

    /// Waits until both replicas of both components are Ready, and there is a leader.
    ///
    /// # Errors
    /// If that does not happen `within` the timeout.
    pub async fn wait_until_available(&self, within: Duration) -> anyhow::Result<()> {
        waiting::eventually("Belay is fully available", within, async || {
            for pods in [self.webhook_pods().await?, self.controller_pods().await?] {
                let names: Vec<_> = pods
                    .iter()
                    .map(|pod| (&pod.name, pod.ready, pod.terminating))
                    .collect();
                let all_ready =
                    pods.len() == 2 && pods.iter().all(|pod| pod.ready && !pod.terminating);
                ensure!(
                    all_ready,
                    "the pods are (name, ready, terminating): {names:?}"
                );
            }
            self.leader().await.map(drop)
        })
        .await
    }

    /// Waits until each webhook Service has endpoints and all are ready. Endpoints lag slightly behind pod readiness.
    ///
    /// # Errors
    /// If that does not happen `within` the timeout.
    pub async fn wait_for_endpoints(&self, within: Duration) -> anyhow::Result<()> {
        waiting::eventually(
            "each Service of the webhook has its replicas",
            within,
            async || {
                for slice in self.synced_slices().await? {
                    let name = slice.metadata.name.unwrap_or_default();
                    let ready: Vec<_> = slice
                        .endpoints
                        .iter()
                        .flatten()
                        .map(|endpoint| endpoint.conditions.as_ref()?.ready)
                        .collect();
                    let all_ready =
                        !ready.is_empty() && ready.iter().all(|ready| *ready == Some(true));
                    ensure!(
                        all_ready || !name.starts_with("belay-webhook"),
                        "{name} has {ready:?}"
                    );
                }
                Ok(())
            },
        )
        .await
    }

    /// Returns the logs of all of Belay's pods so far.
    pub fn logs(&self) -> String {
        let files = self.cluster.node_agent().log_files();
        let mut logs = String::new();
        for file in files {
            let name = file
                .file_stem()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned();
            if name.starts_with(NAMESPACE) {
                let text = std::fs::read(&file).unwrap_or_default();
                let _ = writeln!(logs, "-------- {name}\n{}", String::from_utf8_lossy(&text));
            }
        }
        logs
    }

    /// Waits until Belay's pods have logged `count` lines after `since` that contain all of `texts`.
    ///
    /// # Errors
    /// If they do not. The error is also returned if `logLevel` excludes the lines.
    pub async fn wait_for_log_lines(
        &self,
        since: Timestamp,
        texts: &[&str],
        count: usize,
    ) -> anyhow::Result<()> {
        waiting::eventually(
            &format!("{count} log lines with {texts:?}"),
            LOGGED_WITHIN,
            async || {
                let logs = self.logs();
                let matching = logs
                    .lines()
                    .filter(|line| texts.iter().all(|text| line.contains(text)));
                let found = matching
                    .filter_map(start_time)
                    .filter(|at| *at > since)
                    .count();
                ensure!(found >= count, "found {found} after {since}");
                Ok(())
            },
        )
        .await
    }

    /// Fetches `/metrics` from one of Belay's pods.
    ///
    /// # Errors
    /// If the request does not succeed.
    pub async fn metrics(&self, pod: &PodInfo) -> anyhow::Result<String> {
        let address = self.cluster.resolve(&pod.address, ADMIN_PORT)?;
        let (status, body) = plain_http::get(address, "/metrics").await?;
        ensure!(
            status.is_success(),
            "HTTP {status} from /metrics of {}",
            pod.name
        );
        Ok(String::from_utf8_lossy(&body).into_owned())
    }

    /// Sums the series of a metric whose labels contain this text, across these pods. Returns 0 if there are none.
    ///
    /// # Errors
    /// If a pod does not respond.
    pub async fn metric_sum(
        &self,
        pods: &[PodInfo],
        name: &str,
        labels: &str,
    ) -> anyhow::Result<u64> {
        let mut sum = 0;
        for pod in pods {
            let text = self.metrics(pod).await?;
            let is_metric_line = |line: &&str| {
                line.strip_prefix(name)
                    .is_some_and(|rest| rest.starts_with(['{', ' ']))
            };
            for line in text
                .lines()
                .filter(is_metric_line)
                .filter(|line| line.contains(labels))
            {
                let value = line
                    .rsplit(' ')
                    .next()
                    .and_then(|value| value.parse::<u64>().ok());
                sum += value.with_context(|| format!("not an integer metric: {line}"))?;
            }
        }
        Ok(sum)
    }
}

/// Returns when the work that a JSON log line reports started. That is the line's own time, unless it has `started_at`.
fn start_time(line: &str) -> Option<Timestamp> {
    let line: Value = serde_json::from_str(line).ok()?;
    line["fields"]["started_at"]
        .as_str()
        .or(line["timestamp"].as_str())?
        .parse()
        .ok()
}

/// Returns the binary under test, which is built once per process.
pub(super) async fn program() -> anyhow::Result<PathBuf> {
    static PROGRAM: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let build_once = || {
        PROGRAM
            .get_or_init(|| binary().map_err(|error| format!("{error:#}")))
            .clone()
    };
    let path = tokio::task::spawn_blocking(build_once)
        .await
        .context("the build of belay was interrupted")?;
    path.map_err(|error| anyhow!(error))
}

fn workspace() -> PathBuf {
    let manifest_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    manifest_dir.parent().unwrap_or(manifest_dir).to_owned()
}

/// Returns `$BELAY_BIN` if it is set, and otherwise builds the binary with Cargo.
pub fn binary() -> anyhow::Result<PathBuf> {
    if let Some(path) = std::env::var_os(BINARY) {
        let path = PathBuf::from(path);
        ensure!(
            path.is_file(),
            "{BINARY} is set to {}, which is not a file",
            path.display()
        );
        return Ok(path);
    }
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    // Benchmarks measure the build that is shipped.
    let profile = if cfg!(debug_assertions) {
        "dev"
    } else {
        "release"
    };
    let output = Command::new(cargo)
        .current_dir(workspace())
        .args(["build", "--quiet", "--package=belay", "--profile", profile])
        .arg("--message-format=json-render-diagnostics")
        .output()
        .context("cannot run cargo")?;
    ensure!(
        output.status.success(),
        "cargo build failed:\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    // Read the path from Cargo's output, because the target directory is configurable.
    let messages = String::from_utf8_lossy(&output.stdout);
    let executable = messages.lines().find_map(|line| {
        let message: Value = serde_json::from_str(line).ok()?;
        let is_belay = message["target"]["name"] == "belay";
        message["executable"]
            .as_str()
            .filter(|_| is_belay)
            .map(PathBuf::from)
    });
    executable.context("cargo build reported no executable")
}
