//! Kubeconfig files and the clients built from them.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Context as _;
use kube::config::{KubeConfigOptions, Kubeconfig};
use serde_json::{Value, json};

/// The user that a test cluster's kubeconfig authenticates as.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Identity {
    /// `belay-admin` in the group `system:masters`, which represents a human administrator.
    Admin,
    /// `belay-node-agent` in the group `system:masters`, which simulates all kubelets.
    NodeAgent,
    /// The controller-manager, with its real username and permissions.
    ControllerManager,
    /// The scheduler, with its real username and permissions.
    Scheduler,
}

impl Identity {
    pub(super) const ALL: [Self; 4] = [
        Self::Admin,
        Self::NodeAgent,
        Self::ControllerManager,
        Self::Scheduler,
    ];

    pub(super) fn file(self) -> &'static str {
        match self {
            Self::Admin => "kubeconfig",
            Self::NodeAgent => "node-agent.kubeconfig",
            Self::ControllerManager => "kube-controller-manager.kubeconfig",
            Self::Scheduler => "kube-scheduler.kubeconfig",
        }
    }

    pub(super) fn user(self) -> &'static str {
        match self {
            Self::Admin => "belay-admin",
            Self::NodeAgent => "belay-node-agent",
            Self::ControllerManager => "system:kube-controller-manager",
            Self::Scheduler => "system:kube-scheduler",
        }
    }

    pub(super) fn group(self) -> Option<&'static str> {
        matches!(self, Self::Admin | Self::NodeAgent).then_some("system:masters")
    }
}

/// Writes a kubeconfig for one server and one user. `user` contains the fields of a kubeconfig `user` entry.
///
/// # Errors
/// If the file cannot be written.
pub fn write_kubeconfig(
    path: &Path,
    server: SocketAddr,
    ca_file: &Path,
    namespace: &str,
    user: &Value,
) -> anyhow::Result<()> {
    // JSON is valid YAML, and needs no manual quoting.
    let text = serde_json::to_string_pretty(&json!({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "belay",
        "clusters": [{
            "name": "belay",
            "cluster": { "server": format!("https://{server}"), "certificate-authority": ca_file },
        }],
        "contexts": [{
            "name": "belay",
            "context": { "cluster": "belay", "user": "belay", "namespace": namespace },
        }],
        "users": [{ "name": "belay", "user": user }],
    }))?;
    std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

/// Builds a client from a kubeconfig file. Retries are disabled: kube's default would hide denied evictions for
/// minutes.
///
/// # Errors
/// If the file is not a kubeconfig or refers to missing files.
pub async fn client_from(kubeconfig: &Path) -> anyhow::Result<kube::Client> {
    // Fails harmlessly if an earlier call has already installed the provider.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let error_context = || format!("cannot use the kubeconfig {}", kubeconfig.display());
    let parsed = Kubeconfig::read_from(kubeconfig).with_context(error_context)?;
    let mut config = kube::Config::from_custom_kubeconfig(parsed, &KubeConfigOptions::default())
        .await
        .with_context(error_context)?;
    config.default_retry = false;
    kube::Client::try_from(config).with_context(error_context)
}
