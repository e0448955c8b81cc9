//! Upgrades the nodes of a scene with `belay drain`, and follows its advice whenever it stops.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use belay_e2e::clock;
use belay_e2e::node_agent::SIMULATED;
use belay_e2e::tools::{Exit, Line, Running};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

use super::agreement;
use super::scene::Scene;
use super::upgrade::{Drain, Outcome};
use crate::support::SOON;

/// The exit code of a run that stopped partway.
const STOPPED: i32 = 5;

const SKIP_FLAG: &str = "--skip-handover";

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The runs of `belay drain` that make up one upgrade.
pub(super) struct BelayDrain<'a> {
    scene: &'a Scene<'a>,
    running: Running,
    /// The Deployments whose handover has stopped a run.
    stalled: BTreeSet<String>,
    /// The output of the runs that have ended.
    transcript: Vec<String>,
}

impl<'a> BelayDrain<'a> {
    pub(super) async fn start(scene: &'a Scene<'a>) -> anyhow::Result<Self> {
        let nodes = scene
            .case
            .steps
            .iter()
            .flatten()
            .map(|&node| scene.nodes[node].clone())
            .collect();
        let stalled = BTreeSet::new();
        Ok(Self {
            scene,
            running: spawn(scene, nodes, &stalled).await?,
            stalled,
            transcript: Vec::new(),
        })
    }

    /// Waits until the current run has reported an event for a node. Starts another run if that one stops.
    pub(super) async fn wait_for(&mut self, event: &str, node: usize) -> anyhow::Result<()> {
        let name = &self.scene.nodes[node];
        let is_reported =
            |lines: &[Line]| events(lines).any(|it| it["event"] == event && it["node"] == *name);
        let deadline = Instant::now() + self.scene.case.limit.duration() + SOON;
        while !is_reported(&self.running.lines()) {
            if self.running.is_running() && Instant::now() < deadline {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
            let exit = self.running.exit(SOON).await?;
            if !is_reported(&exit.lines) {
                self.follow_advice(&exit)
                    .await
                    .with_context(|| exit.to_string())?;
            }
        }
        Ok(())
    }

    /// Follows a cordoned node until it is schedulable again.
    pub(super) async fn follow(&mut self, node: usize) -> anyhow::Result<Drain> {
        let (scene, started) = (self.scene, Instant::now());
        self.wait_for("Drained", node).await?;
        let duration = started.elapsed();
        self.wait_for("ExecFinished", node).await?;
        tokio::select! {
            result = self.wait_for("NodeFinished", node) => result?,
            Err(error) = renew_lease(scene, node) => return Err(error),
        }
        let node = Api::<Node>::all(scene.ns.client())
            .get(&scene.nodes[node])
            .await?;
        let is_cordoned = node
            .spec
            .is_some_and(|spec| spec.unschedulable == Some(true));
        Ok(Drain {
            is_finished: !is_cordoned,
            duration,
        })
    }

    /// Waits for the last run to succeed, and adds the stops and the output to the outcome.
    pub(super) async fn finish(mut self, outcome: &mut Outcome) -> anyhow::Result<()> {
        let exit = self.running.exit(self.scene.case.limit.duration()).await?;
        ensure!(exit.success(), "{exit}");
        self.check_run(&exit)
            .await
            .with_context(|| exit.to_string())?;
        self.transcript.push(exit.to_string());
        outcome.transcript = self.transcript;
        outcome.stalled = self.stalled;
        Ok(())
    }

    async fn check_run(&self, exit: &Exit) -> anyhow::Result<()> {
        agreement::check(
            self.scene,
            &events(&exit.lines).collect::<Vec<_>>(),
            &self.stalled,
        )?;
        ensure_unmarked(self.scene, exit.success() && self.transcript.is_empty()).await
    }

    /// Drains the remaining nodes without the handovers that stopped the run.
    async fn follow_advice(&mut self, exit: &Exit) -> anyhow::Result<()> {
        ensure!(exit.code == Some(STOPPED), "the run ended early");
        self.check_run(exit).await?;
        let advised = advised_skips(&exit.lines, self.scene.ns.name());
        ensure!(
            !advised.is_subset(&self.stalled),
            "the message has no new {SKIP_FLAG}"
        );
        self.stalled.extend(advised);
        self.transcript.push(exit.to_string());
        let mut summary = events(&exit.lines)
            .find(|it| it["event"] == "Summary")
            .context("there is no summary")?;
        self.running = spawn(
            self.scene,
            serde_json::from_value(summary["remaining"].take())?,
            &self.stalled,
        )
        .await?;
        Ok(())
    }
}

async fn spawn(
    scene: &Scene<'_>,
    nodes: Vec<String>,
    skipped: &BTreeSet<String>,
) -> anyhow::Result<Running> {
    // Every generated cluster can have downtime that no handover prevents, such as that of a pinned database.
    let mut args = ["drain", "--yes", "--fail-on=blocked", "-o", "json"]
        .map(str::to_owned)
        .to_vec();
    args.push(format!("--exec=sleep {}", scene.case.maintenance.as_secs()));
    args.push(format!(
        "--timeout={}s",
        scene.case.limit.duration().as_secs()
    ));
    args.extend(
        skipped
            .iter()
            .map(|name| format!("{SKIP_FLAG}={}/{name}", scene.ns.name())),
    );
    args.extend(nodes);
    let cluster = scene.ns.cluster();
    let belay = cluster.belay_binary().await?;
    args.push(agreement::until_flag(scene, &belay));
    cluster.tool(&belay, args).start().await
}

/// Returns the events, the latest first.
fn events(lines: &[Line]) -> impl Iterator<Item = Value> {
    lines
        .iter()
        .rev()
        .filter(|line| !line.stderr)
        .filter_map(|line| serde_json::from_str(&line.text).ok())
}

/// Returns the Deployments that the error message advises to drain without a handover.
fn advised_skips(lines: &[Line], namespace: &str) -> BTreeSet<String> {
    let prefix = format!("{SKIP_FLAG} {namespace}/");
    let values = lines
        .iter()
        .filter(|line| line.stderr)
        .flat_map(|line| line.text.split(&prefix).skip(1));
    values
        .map(|value| {
            value
                .chars()
                .take_while(|&it| it.is_ascii_alphanumeric() || it == '-')
                .collect()
        })
        .collect()
}

/// Renews a node's Lease forever, starting immediately, as a kubelet does after a reboot.
///
/// The simulated kubelet renews it only every 10 seconds, so the maintenance would be longer than with kubectl.
async fn renew_lease(scene: &Scene<'_>, node: usize) -> anyhow::Result<Infallible> {
    let leases = Api::<Lease>::namespaced(scene.ns.client(), "kube-node-lease");
    loop {
        let patch = Patch::Merge(json!({"spec": {"renewTime": clock::micro_time()}}));
        leases
            .patch(&scene.nodes[node], &PatchParams::default(), &patch)
            .await?;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Fails if a node, or a pod that is not terminating, has a label or an annotation of Belay's. A run that has stopped
/// leaves its progress, so that is checked only if the upgrade `is_one_run`.
async fn ensure_unmarked(scene: &Scene<'_>, is_one_run: bool) -> anyhow::Result<()> {
    let pods = scene.ns.api::<Pod>().list(&ListParams::default()).await?;
    let nodes = Api::<Node>::all(scene.ns.client())
        .list(&ListParams::default())
        .await?;
    let nodes = nodes
        .into_iter()
        .filter(|node| scene.nodes.contains(&node.name_any()))
        .map(|node| node.metadata);
    for metadata in pods
        .into_iter()
        .map(|pod| pod.metadata)
        .chain(nodes)
        .filter(|it| it.deletion_timestamp.is_none())
    {
        let mut marks = metadata
            .labels
            .iter()
            .chain(&metadata.annotations)
            .flatten();
        let is_expected =
            |key: &str| key == SIMULATED || (key == "belay.dev/drain-progress" && !is_one_run);
        if let Some((key, _)) =
            marks.find(|(key, _)| key.starts_with("belay.dev/") && !is_expected(key))
        {
            bail!("{} still has {key}", metadata.name.unwrap_or_default());
        }
    }
    Ok(())
}
