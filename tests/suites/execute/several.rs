//! Commands with several new nodes, whose pods fit only on the nodes that the plan chose for them.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use belay_e2e::clock;
use belay_e2e::karpenter::{Karpenter, Pool, USER};
use belay_e2e::world::{BELAY_USER_PREFIX, Belay, Namespace, Workload, test_on};
use serde_json::json;

use crate::execute::bindings::Backstop;
use crate::execute::stage::{
    INSTANCE_TYPE_LABEL, OVERSIZED, SIZES, allow_sizes, ensure_nothing_is_left, execution, install,
    kill_the_leader, open_with_sizes, plan_event_notes, pool_with_startup_taint, request_cpu,
    start_nodes, type_name, wait_for_withdrawal, written_node_claims,
};
use crate::execute::writes::{intercept, kill_leaders_between_writes};
use crate::karpenter::scene::{PATIENCE, cluster};

/// The writes that a command repeats for each new node or pod.
const REPEATED: [&str; 5] = [
    "NodeClaim: CREATE",
    "Pod: evicted",
    "Pod: nominated",
    "Node: unlabelled",
    "NodeClaim: UPDATE",
];

/// The writes that must have preceded a kill. The others depend on how fast kube-scheduler and Karpenter act.
const REQUIRED_KILLS: [&str; 8] = [
    "Node: tainted",
    "record: Tainting to Launching",
    "NodeClaim: CREATE",
    "record: Withdrawing to none",
    "record: Launching to Evicting",
    "Pod: evicted",
    "Node: unlabelled",
    "NodeClaim: UPDATE",
];

/// Five pods on a node with 16 CPUs. No single smaller type fits them. The only cheapest packing has the three large
/// pods on 4 CPUs and the two small pods on 2 CPUs, and leaves 40m free. kube-scheduler alone would mix the sizes.
pub(crate) struct Tight<'a> {
    ns: &'a Namespace,
    pool: Pool<'a>,
    workloads: [Workload; 2],
    old_node: String,
}

impl<'a> Tight<'a> {
    pub(crate) async fn create(ns: &'a Namespace) -> anyhow::Result<Self> {
        let pool = pool_with_startup_taint(ns).await?;
        allow_sizes(ns, &[OVERSIZED]).await?;
        let large = request_cpu(ns.web("large").replicas(3).grace(1), "1290m")
            .create()
            .await?;
        let small = request_cpu(ns.web("small").replicas(2).grace(1), "945m")
            .create()
            .await?;
        let old_node = start_nodes(ns).await?;
        let tight = Self {
            ns,
            pool,
            workloads: [large, small],
            old_node,
        };
        tight.wait_until_available().await?;
        tight.pool.wait_until_initialized(1, PATIENCE).await?;
        Ok(tight)
    }

    /// The pool keeps the old node's type, or Karpenter would replace that node as drifted.
    pub(crate) async fn open(&self) -> anyhow::Result<()> {
        open_with_sizes(self.ns, &[SIZES.as_slice(), &[OVERSIZED]].concat()).await
    }

    pub(crate) async fn wait_until_available(&self) -> anyhow::Result<()> {
        for workload in &self.workloads {
            workload.available(PATIENCE).await?;
        }
        Ok(())
    }

    /// Waits until a command has created both of its NodeClaims. Returns their names.
    pub(crate) async fn wait_for_replacements(&self) -> anyhow::Result<BTreeSet<String>> {
        let launched = async || {
            let record = execution(self.ns).await?;
            ensure!(record["step"] == "Launching", "{record}");
            let mut names = BTreeSet::new();
            for replacement in record["replacements"].as_array().into_iter().flatten() {
                let name = replacement["nodeClaim"]
                    .as_str()
                    .context("a replacement has no NodeClaim")?;
                self.ns.get("nodeclaim", name).await?;
                names.insert(name.to_owned());
            }
            ensure!(names.len() == 2, "{record}");
            Ok(names)
        };
        self.ns
            .eventually("a command waits for two replacements", PATIENCE, launched)
            .await
    }

    pub(crate) async fn ensure_old_node_is_removed(&self) -> anyhow::Result<()> {
        let nodes = self.pool.nodes().await?;
        ensure!(
            nodes
                .iter()
                .all(|node| node.metadata.name.as_ref() != Some(&self.old_node)),
            "the old node remains"
        );
        ensure_nothing_is_left(self.ns).await
    }
}

#[test]
fn command_with_several_new_nodes_is_steered_undone_and_resumed() {
    let cluster = cluster();
    test_on(&cluster, "steered", async |ns: &Namespace| {
        let _karpenter = Karpenter::start(&cluster, &[]).await?;
        let other = cluster.namespace("interrupted").await?;
        let executed_pools = [ns, &other];
        let (belay, steered, interrupted) = tokio::try_join!(
            install(&cluster, &executed_pools),
            Tight::create(ns),
            Tight::create(&other)
        )?;

        steered.open().await?;
        failed_launch_deletes_all_replacements(&steered).await?;
        kill_the_leader(ns, &belay).await?;
        pods_move_to_the_planned_nodes(&steered, &belay).await?;
        command_converges_after_any_write(&interrupted, &belay).await
    });
}

async fn failed_launch_deletes_all_replacements(tight: &Tight<'_>) -> anyhow::Result<()> {
    let ns = tight.ns;
    let failed = tight
        .wait_for_replacements()
        .await?
        .pop_last()
        .context("no replacement")?;
    // Karpenter does this if there is no capacity or the launch times out.
    ns.kubectl(["delete", "nodeclaim", &failed, "--wait=false"])
        .ok()
        .await?;
    let note = wait_for_withdrawal(ns, &[]).await?;
    ensure!(note.contains("(ReplacementFailed)"), "{note}");
    ensure!(
        tight.pool.wait_until_initialized(1, PATIENCE).await? == [&*tight.old_node],
        "the node was replaced"
    );
    let mut evictions = ns.pod_writes()?;
    evictions.retain(|write| write.resource == "pods/eviction" && !write.dry_run);
    ensure!(evictions.is_empty(), "{evictions:?}");
    Ok(())
}

/// The leader that steers the pods is not the one that planned the command.
async fn pods_move_to_the_planned_nodes(tight: &Tight<'_>, belay: &Belay) -> anyhow::Result<()> {
    let (ns, since) = (tight.ns, clock::now());
    let planned = tight.wait_for_replacements().await?;
    let backstop = Backstop::install(ns).await?;
    kill_the_leader(ns, belay).await?;
    for _ in &planned {
        start_nodes(ns).await?;
    }
    ns.eventually("the old node is removed", PATIENCE, async || {
        tight.ensure_old_node_is_removed().await
    })
    .await?;
    let unplanned = written_node_claims(ns.cluster(), USER, "create", since)?;
    ensure!(unplanned.is_empty(), "Karpenter created {unplanned:?}");
    tight.wait_until_available().await?;
    tight.pool.wait_until_initialized(2, PATIENCE).await?;
    backstop.finish(belay).await?;

    for (workload, cpus) in tight.workloads.iter().zip([4, 2]) {
        for pod in workload.pods().await? {
            let node = ns.get("node", &pod.node).await?;
            let instance_type = &node["metadata"]["labels"][INSTANCE_TYPE_LABEL];
            ensure!(
                *instance_type == json!(type_name(cpus)),
                "{} runs on {instance_type}",
                pod.name
            );
        }
    }
    let deleted = written_node_claims(ns.cluster(), BELAY_USER_PREFIX, "delete", since)?;
    ensure!(
        deleted.iter().all(|name| !planned.contains(name)),
        "Belay deleted {deleted:?}"
    );
    let withdrawals = plan_event_notes(ns.cluster(), "ConsolidationWithdrawn").await?;
    ensure!(withdrawals.len() == 1, "{withdrawals:?}");
    Ok(())
}

/// The first command is withdrawn, because its leader is killed between the two NodeClaims. In the second command,
/// pods are created while there is no leader, so they can start on other nodes than planned.
async fn command_converges_after_any_write(tight: &Tight<'_>, belay: &Belay) -> anyhow::Result<()> {
    let (_webhook, mut pending_writes) = intercept(tight.ns).await?;
    tight.open().await?;
    let is_done = async || {
        let pods = tight.ns.pods("").await?;
        ensure!(
            pods.len() == 5 && pods.iter().all(|pod| pod.ready && !pod.terminating),
            "pods are still moving"
        );
        tight.ensure_old_node_is_removed().await
    };
    let attempted =
        kill_leaders_between_writes(tight.ns, belay, &mut pending_writes, &REPEATED, is_done)
            .await?;
    ensure!(
        REQUIRED_KILLS
            .iter()
            .all(|kill| attempted.iter().any(|write| write == kill)),
        "{attempted:?}"
    );
    Ok(())
}
