//! Runs kubectl and Helm against a cluster, and connects to a cluster that the user specifies.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use belay_e2e::process::Spawner;
use belay_e2e::programs::{Programs, which};
use belay_e2e::tools::Tool;
use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config};
use serde_json::Value;
use tokio::runtime::Runtime;

pub(crate) const BELAY_NAMESPACE: &str = "belay-system";

/// kubectl and Helm for a cluster.
pub(crate) struct Tools {
    pub(crate) spawner: Arc<Spawner>,
    pub(crate) kubectl: PathBuf,
    pub(crate) helm: PathBuf,
    pub(crate) kubeconfig: PathBuf,
}

impl Tools {
    pub(crate) fn kubectl(&self, args: &[&str]) -> Tool {
        self.tool(&self.kubectl, args)
    }

    pub(crate) fn helm(&self, args: &[&str]) -> Tool {
        self.tool(&self.helm, args)
    }

    fn tool(&self, program: &Path, args: &[&str]) -> Tool {
        Tool::new(self.spawner.clone(), program, args).env("KUBECONFIG", &self.kubeconfig)
    }

    pub(crate) async fn apply(&self, namespace: &str, object: &Value) -> anyhow::Result<()> {
        self.kubectl(&["--namespace", namespace, "apply", "-f", "-"])
            .stdin(&object.to_string())
            .ok()
            .await
            .map(drop)
    }

    /// Installs or upgrades the Helm release `belay`, and waits until its pods are ready.
    pub(crate) async fn install_belay(
        &self,
        chart: &str,
        image: &str,
        flags: &[&str],
    ) -> anyhow::Result<()> {
        let values = xtask::manifest::image_values(image)?;
        let mut args = vec![
            "upgrade",
            "--install",
            "belay",
            chart,
            "--namespace",
            BELAY_NAMESPACE,
        ];
        args.extend(
            ["--create-namespace", "--wait"]
                .into_iter()
                .chain(values.iter().map(String::as_str)),
        );
        args.extend(flags);
        self.helm(&args).ok().await.map(drop)
    }

    pub(crate) async fn uninstall_belay(&self) -> anyhow::Result<()> {
        let args = [
            "uninstall",
            "belay",
            "--namespace",
            BELAY_NAMESPACE,
            "--wait",
            "--ignore-not-found",
        ];
        self.helm(&args).ok().await.map(drop)
    }
}

/// Connects to the cluster of `kubeconfig`, and checks that a drained pod has another node to move to.
pub(crate) fn connect(runtime: &Runtime, kubeconfig: &Path) -> anyhow::Result<(Client, Tools)> {
    let (kubectl, helm) = match (which("kubectl"), which("helm")) {
        (Some(kubectl), Some(helm)) => (kubectl, helm),
        _ => {
            let programs = Programs::ensure()?;
            (programs.kubectl, programs.helm)
        }
    };
    let kubeconfig = kubeconfig
        .canonicalize()
        .with_context(|| format!("no kubeconfig at {}", kubeconfig.display()))?;
    let tools = Tools {
        spawner: Arc::new(Spawner::new(runtime.handle().clone())?),
        kubectl,
        helm,
        kubeconfig,
    };
    runtime.block_on(async {
        let parsed = Kubeconfig::read_from(&tools.kubeconfig)?;
        let mut config =
            Config::from_custom_kubeconfig(parsed, &KubeConfigOptions::default()).await?;
        config.default_retry = false;
        let client = Client::try_from(config)?;
        let nodes: Api<Node> = Api::all(client.clone());
        let node_list = nodes
            .list(&ListParams::default())
            .await
            .context("cannot list the cluster's nodes")?;
        let schedulable = node_list.iter().filter(|node| {
            node.spec.as_ref().is_some_and(|spec| {
                spec.unschedulable != Some(true)
                    && spec
                        .taints
                        .iter()
                        .flatten()
                        .all(|taint| taint.effect != "NoSchedule")
            })
        });
        ensure!(
            schedulable.count() >= 2,
            "the cluster needs at least two schedulable nodes"
        );
        Ok((client, tools))
    })
}
