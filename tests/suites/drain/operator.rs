//! The user who runs `belay drain`.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use belay_e2e::audit::{self, Write};
use belay_e2e::control_plane::{client_from, write_kubeconfig};
use belay_e2e::tools::Tool;
use belay_e2e::world::{Cluster, Namespace, PodInfo};
use k8s_openapi::api::core::v1::{Node, ServiceAccount};
use k8s_openapi::api::rbac::v1::{ClusterRole, ClusterRoleBinding};
use kube::Api;
use kube::api::{ListParams, PostParams};
use serde_json::{Value, json};

use super::run::Run;
use super::scene::create;
use crate::support::SOON;

/// A ServiceAccount of one test, so that the audit log shows that test's writes.
pub(super) struct Operator {
    cluster: Cluster,
    pub(super) user: String,
    /// The size of the audit log when the account was created.
    log_offset: u64,
    pub(super) kubeconfig: PathBuf,
}

/// Returns the rules of the documented ClusterRole that every run needs.
pub(super) fn documented_rules() -> anyhow::Result<Vec<Value>> {
    rules_of("belay-drain")
}

fn rules_of(name: &str) -> anyhow::Result<Vec<Value>> {
    rules_in("../docs/examples/drain-role.yaml", name)
}

/// `file` is relative to this package.
pub(super) fn rules_in(file: &str, name: &str) -> anyhow::Result<Vec<Value>> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    let objects: Vec<Value> = serde_saphyr::from_multiple(&std::fs::read_to_string(path)?)?;
    let role = objects
        .iter()
        .find(|it| it["kind"] == "ClusterRole" && it["metadata"]["name"] == name);
    role.and_then(|role| role["rules"].as_array().cloned())
        .with_context(|| format!("{file} has no ClusterRole {name}"))
}

/// Writes a kubeconfig with a new token of the ServiceAccount.
pub(super) async fn log_in(ns: &Namespace, account: &str, kubeconfig: &Path) -> anyhow::Result<()> {
    let request = serde_json::from_value(json!({"spec": {"audiences": []}}))?;
    let response = ns
        .api::<ServiceAccount>()
        .create_token_request(account, &PostParams::default(), &request)
        .await?;
    let credentials = json!({"token": response.status.and_then(|status| status.token)});
    let control_plane = ns.cluster().control_plane();
    write_kubeconfig(
        kubeconfig,
        control_plane.server(),
        &control_plane.ca_file(),
        "default",
        &credentials,
    )?;
    Ok(())
}

impl Operator {
    /// Creates an account with the documented permissions.
    pub(super) async fn create(ns: &Namespace) -> anyhow::Result<Self> {
        Self::with_rules(ns, "operator", &documented_rules()?).await
    }

    /// Creates an account that also has the optional ClusterRole.
    pub(super) async fn with_pre_pulls(ns: &Namespace) -> anyhow::Result<Self> {
        let rules = [documented_rules()?, rules_of("belay-drain-pre-pull")?].concat();
        Self::with_rules(ns, "operator", &rules).await
    }

    pub(super) async fn with_rules(
        ns: &Namespace,
        account: &str,
        rules: &[Value],
    ) -> anyhow::Result<Self> {
        let name = format!("{}-{account}", ns.name());
        create::<ServiceAccount>(ns.api(), account, json!({})).await?;
        create::<ClusterRole>(Api::all(ns.client()), &name, json!({"rules": rules})).await?;
        let binding = json!({"roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": name},
            "subjects": [{"kind": "ServiceAccount", "name": account, "namespace": ns.name()}]});
        create::<ClusterRoleBinding>(Api::all(ns.client()), &name, binding).await?;

        let control_plane = ns.cluster().control_plane();
        let kubeconfig = control_plane.work_dir().join(format!("{name}.kubeconfig"));
        log_in(ns, account, &kubeconfig).await?;

        let nodes: Api<Node> = Api::all(client_from(&kubeconfig).await?);
        ns.eventually("the role applies", SOON, async || {
            Ok(nodes.list(&ListParams::default().limit(1)).await?)
        })
        .await?;
        let user = format!("system:serviceaccount:{}:{account}", ns.name());
        let log_offset = control_plane.audit_log().metadata()?.len();
        Ok(Self {
            cluster: ns.cluster().clone(),
            user,
            log_offset,
            kubeconfig,
        })
    }

    /// Prepares `belay drain` with only these arguments.
    pub(super) async fn command(&self, args: &[&str]) -> anyhow::Result<Tool> {
        let tool = self.cluster.tool(
            &self.cluster.belay_binary().await?,
            ["drain"].iter().chain(args),
        );
        Ok(tool.env("KUBECONFIG", &self.kubeconfig))
    }

    /// Starts `belay drain --yes -o json`.
    pub(super) async fn drain(&self, args: &[&str]) -> anyhow::Result<Run> {
        self.drain_with(&self.kubeconfig, args).await
    }

    /// Like [`Self::drain`], but with another kubeconfig.
    pub(super) async fn drain_with(&self, kubeconfig: &Path, args: &[&str]) -> anyhow::Result<Run> {
        let tool = self
            .command(&[args, &["--yes", "-o", "json"]].concat())
            .await?;
        Ok(Run {
            process: tool.env("KUBECONFIG", kubeconfig).start().await?,
        })
    }

    /// Expects a refusal without any write, and returns the flags that it prints.
    pub(super) async fn refused_flags(&self, args: &[&str]) -> anyhow::Result<Vec<String>> {
        let run = self.drain(args).await?;
        run.exits_with(4).await?;
        let flags: Vec<String> =
            serde_json::from_value(run.event("Refused", "").await?["flags"].take())?;
        ensure!(run.stderr_contains(&flags.join(" ")), "{run}");
        self.ensure_no_writes()?;
        Ok(flags)
    }

    /// Like [`Self::drain`], with further flags.
    pub(super) async fn drain_adding(
        &self,
        args: &[&str],
        flags: &[String],
    ) -> anyhow::Result<Run> {
        self.drain(
            &args
                .iter()
                .copied()
                .chain(flags.iter().map(String::as_str))
                .collect::<Vec<_>>(),
        )
        .await
    }

    /// Returns the account's writes, including rejected ones. Omits access reviews, which store nothing.
    pub(super) fn writes(&self) -> anyhow::Result<Vec<Write>> {
        let log = self.cluster.control_plane().audit_log();
        let (mut writes, _) = audit::writes_since(&log, self.log_offset, &self.user)?;
        writes.retain(|write| write.resource != "selfsubjectaccessreviews");
        Ok(writes)
    }

    pub(super) fn ensure_no_writes(&self) -> anyhow::Result<()> {
        let writes = self.writes()?;
        ensure!(writes.is_empty(), "{writes:#?}");
        Ok(())
    }

    /// Fails unless the account requested the pod's eviction, and did not otherwise write to it.
    pub(super) fn ensure_only_evicted(&self, pod: &PodInfo) -> anyhow::Result<()> {
        let mut writes = self.writes()?;
        writes.retain(|write| write.name == pod.name);
        ensure!(
            !writes.is_empty() && writes.iter().all(|write| write.resource == "pods/eviction"),
            "{writes:#?}"
        );
        Ok(())
    }
}
