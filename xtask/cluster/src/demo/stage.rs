//! The demo's cluster: a local control plane, or an existing cluster that the user specifies. Both use the real kubectl
//! and Helm. They differ in how pods run and how requests reach them.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, bail, ensure};
use belay_e2e::node_agent::WEB_IMAGE;
use belay_e2e::tools::{Running, Tool};
use belay_e2e::world::{Belay, Cluster, Namespace, Options, PodInfo, eventually};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client};
use serde_json::json;
use tokio::runtime::Runtime;

use super::DemoArgs;
use super::requests::{Proxied, RATE, Requests};
use super::shop::{self, CRON_JOB, DEPLOYMENT, State};
use crate::tools::{self, BELAY_NAMESPACE, Tools};
use crate::web::{self, AVAILABLE_WITHIN};

/// The label that applies the default policy to one namespace.
const PROTECT: &str = "belay.dev/protect=true";

/// The cluster, namespace and tools that the demo uses.
pub(super) struct Environment {
    namespace: String,
    client: Client,
    tools: Tools,
    kind: ClusterKind,
}

enum ClusterKind {
    Local {
        cluster: Cluster,
        namespace: Namespace,
    },
    Existing {
        runtime: Runtime,
        image: Option<String>,
        web_image: Option<String>,
    },
}

impl Environment {
    /// Starts or connects to the cluster.
    pub(super) fn set_up(args: &DemoArgs) -> anyhow::Result<Self> {
        match &args.kubeconfig {
            None => Self::start_local(),
            Some(kubeconfig) => Self::connect(args, kubeconfig),
        }
    }

    fn start_local() -> anyhow::Result<Self> {
        let started = Instant::now();
        println!(
            "Starting a control plane: etcd, kube-apiserver, kube-controller-manager, kube-scheduler."
        );
        let cluster = Cluster::start(Options::default())?;
        let namespace = cluster.block_on(async {
            let namespace = cluster.namespace("demo").await?;
            // The example's pods tolerate no taint.
            namespace
                .nodes_with(2, &json!({"spec": {"taints": []}}))
                .await?;
            anyhow::Ok(namespace)
        })?;
        let version = cluster
            .block_on(cluster.client().apiserver_version())?
            .git_version;
        println!(
            "Ready in {:.1?}: Kubernetes {version}, two simulated nodes.",
            started.elapsed()
        );
        let tools = Tools {
            spawner: cluster.control_plane().spawner().clone(),
            kubectl: cluster.programs().kubectl.clone(),
            helm: cluster.programs().helm.clone(),
            kubeconfig: cluster.kubeconfig(),
        };
        let client = cluster.client();
        let name = namespace.name().to_owned();
        Ok(Self {
            namespace: name,
            client,
            tools,
            kind: ClusterKind::Local { cluster, namespace },
        })
    }

    fn connect(args: &DemoArgs, kubeconfig: &Path) -> anyhow::Result<Self> {
        let runtime = Runtime::new().context("cannot start a runtime")?;
        let (client, tools) = tools::connect(&runtime, kubeconfig)?;
        let namespace = "belay-demo".to_owned();
        let kind = ClusterKind::Existing {
            runtime,
            image: args.image.clone(),
            web_image: args.web_image.clone(),
        };
        Ok(Self {
            namespace,
            client,
            tools,
            kind,
        })
    }

    pub(super) fn block_on<F: Future>(&self, future: F) -> F::Output {
        match &self.kind {
            ClusterKind::Local { cluster, .. } => cluster.block_on(future),
            ClusterKind::Existing { runtime, .. } => runtime.block_on(future),
        }
    }

    fn is_local(&self) -> bool {
        matches!(self.kind, ClusterKind::Local { .. })
    }

    fn kubectl(&self, args: &[&str]) -> Tool {
        let args = [args, &["--namespace", &self.namespace]].concat();
        match &self.kind {
            ClusterKind::Local { cluster, .. } => cluster.kubectl(args),
            ClusterKind::Existing { .. } => self.tools.kubectl(&args),
        }
    }

    /// Creates the example, and waits until it is ready.
    pub(super) async fn create_example(&self) -> anyhow::Result<()> {
        println!("Creating docs/examples/shop.yaml, which has no hooks or PodDisruptionBudgets.");
        let image = match &self.kind {
            ClusterKind::Local { .. } => Some(WEB_IMAGE),
            ClusterKind::Existing { web_image, .. } => web_image.as_deref(),
        };
        self.kubectl(&["apply", "-f", "-"])
            .stdin(&shop::manifest(&self.namespace, image)?.to_string())
            .ok()
            .await?;
        self.wait_for("the example to be ready", State::is_settled)
            .await
            .map(drop)
    }

    /// Creates a Job, and returns the state in which it runs.
    pub(super) async fn start_job(&self, name: &str) -> anyhow::Result<State> {
        let template = format!("--from=cronjob/{CRON_JOB}");
        self.kubectl(&["create", "job", name, &template])
            .ok()
            .await?;
        self.wait_for("the Job to run", State::has_running_job)
            .await
    }

    /// Waits for a Job's result.
    pub(super) async fn is_job_complete(&self, name: &str) -> anyhow::Result<bool> {
        let jobs: Api<Job> = Api::namespaced(self.client.clone(), &self.namespace);
        eventually("the Job's result", AVAILABLE_WITHIN, async || {
            let status = jobs.get(name).await?.status.unwrap_or_default();
            let has_ended = status.succeeded.is_some() || status.failed.is_some();
            ensure!(has_ended, "its status is {status:?}");
            Ok(status.succeeded.is_some())
        })
        .await
    }

    async fn wait_for(&self, what: &str, condition: fn(&State) -> bool) -> anyhow::Result<State> {
        eventually(what, AVAILABLE_WITHIN, async || {
            let state = self.observe().await?;
            ensure!(
                condition(&state),
                "check the pods in namespace {}",
                self.namespace
            );
            Ok(state)
        })
        .await
    }

    /// Installs Belay with Helm, unless the user's cluster has it.
    async fn install_belay(&self) -> anyhow::Result<()> {
        let started = Instant::now();
        match &self.kind {
            ClusterKind::Local { cluster, .. } => {
                println!(
                    "Installing Belay on two more nodes:\n  helm upgrade --install belay charts/belay -n {BELAY_NAMESPACE} \
                     --set evictionHold.defaultPolicy.enabled=true"
                );
                let values = json!({"evictionHold": {"defaultPolicy": {"enabled": true}}});
                cluster.install_belay(values).await?;
            }
            ClusterKind::Existing { image, .. } => {
                let get_crd = self
                    .kubectl(&["get", "crd", "handoverpolicies.belay.dev"])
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
                println!(
                    "Installing Belay: helm upgrade --install belay charts/belay --namespace {BELAY_NAMESPACE}"
                );
                self.tools
                    .install_belay(&Belay::chart()?, image, &[])
                    .await?;
            }
        }
        println!(
            "Ready in {:.1?}: two webhook replicas, two controllers.",
            started.elapsed()
        );
        Ok(())
    }

    /// Installs Belay, and applies its default policy. On an existing cluster, the policy applies only to the demo's
    /// namespace.
    pub(super) async fn protect(&self) -> anyhow::Result<()> {
        if !self.is_local() {
            println!("Labeling the namespace {} with {PROTECT}.", self.namespace);
            self.kubectl(&["label", "namespace", &self.namespace, PROTECT])
                .ok()
                .await?;
        }
        self.install_belay().await
    }

    pub(super) async fn requests(&self) -> anyhow::Result<Requests> {
        Ok(match &self.kind {
            ClusterKind::Local { namespace, .. } => {
                Requests::Endpoints(namespace.load(DEPLOYMENT, RATE).await?)
            }
            ClusterKind::Existing { .. } => Requests::Proxy(Proxied::start(
                self.client.clone(),
                &self.namespace,
                DEPLOYMENT,
            )),
        })
    }

    /// Starts a drain that evicts only the example's pods.
    pub(super) async fn kubectl_drain(&self, node: &str) -> anyhow::Result<Running> {
        let selector = format!("--pod-selector=example={}", self.namespace);
        self.kubectl(&["drain", node, &selector]).start().await
    }

    /// Returns kubectl's table of the holds.
    pub(super) async fn records(&self) -> anyhow::Result<String> {
        self.kubectl(&["get", "evictionholds"]).ok().await
    }

    pub(super) async fn uncordon(&self, node: &str) -> anyhow::Result<()> {
        self.kubectl(&["uncordon", node]).ok().await.map(drop)
    }

    /// Reads the current state of the example.
    pub(super) async fn observe(&self) -> anyhow::Result<State> {
        // Holds are read first, so that a release is never reported before the pod change that caused it.
        let hold_api = web::belay_api(
            &self.client,
            &self.namespace,
            "EvictionHold",
            "evictionholds",
        );
        let holds = match hold_api.list(&ListParams::default()).await {
            Ok(list) => list
                .items
                .iter()
                .map(serde_json::to_value)
                .collect::<Result<_, _>>()?,
            // The CRD does not exist until Belay is installed.
            Err(kube::Error::Api(status)) if status.code == 404 => Vec::new(),
            Err(error) => return Err(error.into()),
        };

        let pod_api: Api<Pod> = Api::namespaced(self.client.clone(), &self.namespace);
        let pods = pod_api.list(&ListParams::default()).await?;
        let pods = pods.into_iter().map(PodInfo::from).collect();
        Ok(State { pods, holds })
    }

    /// Prints how to use the cluster, and waits for Ctrl-C.
    pub(super) fn wait_for_user(&self) {
        println!("\nThe cluster is still running. To use it, run this in another terminal:\n");
        println!("  export KUBECONFIG={}", quoted(&self.tools.kubeconfig));
        if let ClusterKind::Local { cluster, .. } = &self.kind
            && let Ok(belay) = self.block_on(cluster.belay_binary())
        {
            let directories = [&belay, &self.tools.kubectl]
                .map(|program| quoted(program.parent().unwrap_or(program)));
            println!("  export PATH={}:\"$PATH\"", directories.join(":"));
        }

        println!(
            "\nThen try these commands, or steps 1, 4 and 5 of docs/getting-started/quickstart.md:\n"
        );
        println!("  kubectl get evictionholds --all-namespaces --output wide");
        println!("  belay explain workloads --all-namespaces\n");
        println!("Press Ctrl-C to stop.");
        if let Err(error) = self.block_on(tokio::signal::ctrl_c()) {
            println!("cannot wait for Ctrl-C: {error}");
        }
    }

    /// Removes what the demo created. A local cluster stops when the process exits.
    pub(super) fn clean_up(self) {
        if let ClusterKind::Existing { image, .. } = &self.kind {
            let result = self.block_on(async {
                self.kubectl(&["delete", "namespace", &self.namespace])
                    .ok()
                    .await?;
                if image.is_some() {
                    self.tools.uninstall_belay().await?;
                }
                anyhow::Ok(())
            });
            if let Err(error) = result {
                println!("cleanup failed: {error:#}");
            }
        }
    }
}

/// Returns a path as one word of a shell.
fn quoted(path: &Path) -> String {
    format!("'{}'", path.to_string_lossy().replace('\'', r"'\''"))
}
