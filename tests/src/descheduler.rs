//! Runs the real descheduler with one strategy, which evicts pods that do not tolerate a taint on their node.
//!
//! It runs as a separate process with a dedicated ServiceAccount, and opens no port. Its policy is limited to one
//! test's namespace and taint, so it does not affect other tests on the same cluster.

use std::fs::OpenOptions;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, bail};
use serde_json::json;

use crate::process::{self, Process};
use crate::world::Namespace;
use crate::{account, programs};

/// Name of the descheduler's namespace and ServiceAccount.
const NAME: &str = "descheduler";

/// Timeout for exiting after SIGTERM. The descheduler normally exits immediately.
const STOP_WITHIN: Duration = Duration::from_secs(20);

/// Number of log lines included in an error.
const TAIL: usize = 25;

/// A running descheduler. It is killed when dropped.
pub struct Descheduler {
    process: Process,
    log: PathBuf,
}

impl Descheduler {
    /// Builds the descheduler if necessary, and starts it. Every `interval`, it checks for pods of this namespace on
    /// nodes with a taint of this key, and evicts at most `limit`.
    ///
    /// # Errors
    /// If it cannot be built or started.
    pub async fn start(
        ns: &Namespace,
        taint: &str,
        interval: Duration,
        limit: Option<usize>,
    ) -> anyhow::Result<Self> {
        let cluster = ns.cluster();
        let program = tokio::task::spawn_blocking(programs::descheduler)
            .await
            .context("the build was interrupted")??;
        let kubeconfig = account::kubeconfig(cluster, NAME).await?;
        let work_dir = cluster.control_plane().work_dir();
        let policy = work_dir.join(format!("descheduler-{}.yaml", ns.name()));
        std::fs::write(
            &policy,
            descheduler_policy(ns.name(), taint, limit).to_string(),
        )
        .with_context(|| format!("cannot write {}", policy.display()))?;
        // Failure reports include the logs in this directory.
        let log = work_dir
            .join("logs/pods")
            .join(format!("{}_descheduler.log", ns.name()));
        let file = OpenOptions::new().create(true).append(true).open(&log);
        let file = file.with_context(|| format!("cannot write {}", log.display()))?;
        let mut command = process::guarded(&program);
        command
            .arg(format!("--kubeconfig={}", kubeconfig.display()))
            .arg(format!("--policy-config-file={}", policy.display()))
            .arg(format!("--descheduling-interval={}s", interval.as_secs()))
            // Disables the metrics and health endpoints.
            .args(["--secure-port=0", "--v=3"])
            .stdin(Stdio::null())
            .stdout(file.try_clone().context("cannot copy a file handle")?)
            .stderr(file);
        let process = cluster
            .control_plane()
            .spawner()
            .spawn(command)
            .await
            .context("cannot start the descheduler")?;
        Ok(Self { process, log })
    }

    /// Returns the descheduler's username.
    pub fn user() -> String {
        account::user(NAME)
    }

    /// Returns the descheduler's log so far.
    ///
    /// # Errors
    /// If the descheduler has exited, or the log cannot be read.
    pub fn log(&self) -> anyhow::Result<String> {
        if let status @ Some(_) = self.process.status() {
            let log_tail = process::tail(&self.log, TAIL);
            bail!(
                "the descheduler exited unexpectedly with {}\n{log_tail}",
                process::describe(status)
            );
        }
        std::fs::read_to_string(&self.log)
            .with_context(|| format!("cannot read {}", self.log.display()))
    }

    /// Stops the descheduler and waits for it to exit.
    pub async fn stop(self) {
        self.process.terminate(STOP_WITHIN).await;
    }
}

/// Returns the DeschedulerPolicy as JSON, which is valid YAML.
fn descheduler_policy(namespace: &str, taint: &str, limit: Option<usize>) -> serde_json::Value {
    let plugin = "RemovePodsViolatingNodeTaints";
    json!({
        "apiVersion": "descheduler/v1alpha2",
        "kind": "DeschedulerPolicy",
        "maxNoOfPodsToEvictTotal": limit,
        "profiles": [{
            "name": "taints",
            "pluginConfig": [
                { "name": "DefaultEvictor", "args": {} },
                { "name": plugin, "args": { "namespaces": { "include": [namespace] }, "includedTaints": [taint] } },
            ],
            "plugins": { "deschedule": { "enabled": [plugin] } },
        }],
    })
}
