//! SIGKILL after each write of a run, followed by a second run or by `belay cleanup`.
//!
//! A complete run determines the number of writes. Each write then gets a namespace, in which a run is killed when the
//! API server has applied that write, but before the run receives the response.

use anyhow::{Context as _, ensure};
use belay_e2e::api_proxy::ApiProxy;
use belay_e2e::world::{Cluster, Namespace, ReadinessGate, test_alone};
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::json;

use super::operator::Operator;
use super::run::{RUN_WITHIN, Run};
use super::scene::{
    ACCEPT_DOWNTIME, Scene, add_node, clear, ensure_node_unmarked, is_cordoned, start_database,
    test, web,
};
use super::script::Script;
use crate::support::SOON;

/// Limits the load, which could otherwise cause timeouts in the other tests.
const CONCURRENT_CRASHES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scenario {
    /// A run with `--exec` maintains an empty node, and then one from which it hands over a pod and evicts a database.
    Maintenance,
    /// A run without `--exec` detaches a pod, and returns it after SIGINT.
    Interrupted,
}

/// One run through a proxy.
struct Case {
    scenario: Scenario,
    ns: Namespace,
    scene: Scene,
    spare_node: String,
    gate: Option<ReadinessGate>,
    proxy: ApiProxy,
    script: Script,
}

impl Case {
    /// Runs a scenario until it is killed at write number `kill_at`, or otherwise to its end.
    async fn run(
        cluster: &Cluster,
        scenario: Scenario,
        kill_at: Option<usize>,
    ) -> anyhow::Result<Self> {
        let ns = cluster.namespace("crash").await?;
        let scene = Scene::on_only_node(web(&ns, "web")).await?;
        if scenario == Scenario::Maintenance {
            start_database(&ns, json!({})).await?;
        }
        let spare_node = add_node(&ns).await?;
        let gate = (scenario == Scenario::Interrupted).then(|| scene.web.block_readiness());
        let proxy = ApiProxy::start(cluster, &scene.operator.kubeconfig, kill_at).await?;
        let script = Script::create(&ns)?;
        let case = Self {
            scenario,
            ns,
            scene,
            spare_node,
            gate,
            proxy,
            script,
        };

        let run = case
            .scene
            .operator
            .drain_with(case.proxy.kubeconfig(), &case.args())
            .await?;
        let last_write = case.ns.eventually("the last write", RUN_WITHIN, async || {
            ensure!(
                Some(case.proxy.writes().len()) == kill_at,
                "{}: {run}",
                case.describe()
            );
            Ok(())
        });
        tokio::select! {
            result = last_write => result?,
            result = case.finish(&run) => {
                result?;
                ensure!(kill_at.is_none(), "the run exited before write {kill_at:?}: {}", case.describe());
            }
        }
        run.kill().await?;
        Ok(case)
    }

    fn args(&self) -> Vec<&str> {
        match self.scenario {
            Scenario::Maintenance => {
                vec![
                    &self.spare_node,
                    &self.scene.node,
                    ACCEPT_DOWNTIME,
                    "--exec",
                    &self.script.command,
                ]
            }
            Scenario::Interrupted => vec![&self.scene.node],
        }
    }

    async fn finish(&self, run: &Run) -> anyhow::Result<()> {
        if self.scenario == Scenario::Maintenance {
            return run.exits_with(0).await.map(drop);
        }
        run.event("Detached", &self.scene.pod.name).await?;
        self.scene.web.unready_pod(SOON).await?;
        run.process.interrupt();
        run.exits_with(130).await.map(drop)
    }

    fn describe(&self) -> String {
        format!(
            "{:?} after these writes:\n{}\n",
            self.scenario,
            self.proxy.writes().join("\n")
        )
    }

    async fn ensure_second_run_completes(&self) -> anyhow::Result<()> {
        let Self { ns, scene, .. } = self;
        let run = scene.operator.drain(&self.args()).await?;
        run.exits_with(0).await?;
        ensure!(
            is_cordoned(ns, &scene.node).await? == (self.scenario == Scenario::Interrupted),
            "{run}"
        );
        ensure!(!is_cordoned(ns, &self.spare_node).await?, "{run}");
        let maintained = self.script.successes();
        let is_once_each = maintained == [self.spare_node.as_str(), &scene.node];
        ensure!(
            is_once_each || self.scenario == Scenario::Interrupted,
            "{maintained:?}: {run}"
        );
        ensure_node_unmarked(ns, &self.spare_node).await?;
        scene
            .ensure_moved(ns)
            .await
            .with_context(|| run.to_string())
    }

    async fn ensure_reverted(&self, was_cordoned: bool) -> anyhow::Result<()> {
        let Self { ns, scene, .. } = self;
        ensure!(
            is_cordoned(ns, &scene.node).await? == was_cordoned,
            "the cleanup changed the cordon"
        );
        ensure_node_unmarked(ns, &self.spare_node).await?;
        match self.scenario {
            // If both pods are Ready, the ReplicaSet can keep either.
            Scenario::Maintenance => scene.settled_pod(ns).await.map(drop),
            Scenario::Interrupted => scene.ensure_returned(ns).await,
        }
    }
}

/// Returns the numbers of the writes at which to kill a run.
async fn kill_points(cluster: &Cluster) -> anyhow::Result<Vec<(Scenario, usize)>> {
    let mut points = Vec::new();
    for scenario in [Scenario::Maintenance, Scenario::Interrupted] {
        let complete = Box::pin(Case::run(cluster, scenario, None)).await?;
        let writes = complete.proxy.writes();
        println!("{}", complete.describe());
        let position = |text| {
            writes
                .iter()
                .position(|it| it.contains(text))
                .with_context(|| format!("no write has {text}"))
        };
        let (cordon, detach) = (position("unschedulable")?, position("belay.dev/detached")?);
        ensure!(cordon < detach, "the pod was detached before the cordon");
        let numbers = match scenario {
            // After the last write, the run is complete, and the same command starts another maintenance.
            Scenario::Maintenance => 1..=writes.len() - 1,
            // The other scenario covers the writes to the Node, which precede the detachment and follow the return.
            Scenario::Interrupted => detach + 1..=writes.len() - 1,
        };
        points.extend(numbers.map(|write| (scenario, write)));
        clear(&complete.ns).await?;
    }
    Ok(points)
}

/// Kills one run at each write, and passes each case to `then`.
async fn crash_at_each_write<T>(
    cluster: &Cluster,
    then: impl AsyncFn(Case) -> anyhow::Result<T>,
) -> anyhow::Result<Vec<T>> {
    static POINTS: tokio::sync::OnceCell<Vec<(Scenario, usize)>> =
        tokio::sync::OnceCell::const_new();
    let points = POINTS.get_or_try_init(|| kill_points(cluster)).await?;
    let crashes = stream::iter(points).map(async |&(scenario, write)| {
        then(Box::pin(Case::run(cluster, scenario, Some(write))).await?).await
    });
    crashes
        .buffer_unordered(CONCURRENT_CRASHES)
        .try_collect()
        .await
}

#[test]
fn second_run_completes_the_drain_after_sigkill_at_each_write() {
    test("rerun", async |ns: &Namespace| {
        let reruns = crash_at_each_write(ns.cluster(), async |mut case| {
            drop(case.gate.take());
            case.ensure_second_run_completes()
                .await
                .with_context(|| case.describe())?;
            clear(&case.ns).await
        });
        reruns.await.map(drop)
    });
}

#[test]
fn cleanup_reverts_the_drain_after_sigkill_at_each_write() {
    // The cleanup affects every namespace.
    test_alone("cleanup", async |ns: &Namespace| {
        let cluster = ns.cluster();
        let cases = crash_at_each_write(cluster, async |case| Ok(case)).await?;
        let cordons =
            try_join_all(cases.iter().map(|case| is_cordoned(ns, &case.scene.node))).await?;
        let kubeconfig = Operator::create(ns).await?.kubeconfig;
        cluster
            .tool(&cluster.belay_binary().await?, ["cleanup"])
            .env("KUBECONFIG", kubeconfig)
            .ok()
            .await?;
        for (case, was_cordoned) in cases.iter().zip(cordons) {
            case.ensure_reverted(was_cordoned)
                .await
                .with_context(|| case.describe())?;
        }
        Ok(())
    });
}
