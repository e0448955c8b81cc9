//! Measures the overhead of `consolidation.mode: Advise` on a real control plane with 500 nodes in 9 pools: writes while
//! idle, and the latency of a held eviction. Run it with `cargo xtask bench advise`.

#![allow(
    dead_code,
    reason = "the table module is shared with the other benchmarks"
)]

#[path = "../../benches/figures/table.rs"]
mod table;

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use belay_e2e::metrics;
use belay_e2e::node_agent::SIMULATED;
use belay_e2e::world::{BELAY_USER_PREFIX, Belay, Expected, Namespace, policy, test_alone};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use kube::api::{EvictParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};
use table::{Table, Times, millis};

const NODES: usize = 500;
const POOLS: usize = 9;
const PODS_PER_NODE: usize = 6;
const TIMEOUT: Duration = Duration::from_mins(3);

/// Longer than the default interval between plans.
const IDLE_PERIOD: Duration = Duration::from_secs(70);

/// Rounds per mode. The modes alternate, so that a change in machine speed affects both.
const ROUNDS: usize = 3;

/// The number of evictions per round, and the interval between them.
const EVICTIONS: (u32, Duration) = (1000, Duration::from_millis(15));

/// The ratio by which two measurements of the same mode can differ.
const NOISE: f64 = 1.1;

/// Plans every second, 60 times as often as the default. Disables the standby webhook entry, whose delay would hide any
/// difference.
fn values(mode: &str) -> Value {
    json!({"consolidation": {"mode": mode, "interval": "1s"}, "admission": {"eviction": {"standby": "Never"}}})
}

/// Creates half-full nodes.
async fn create_nodes(ns: &Namespace) -> anyhow::Result<()> {
    let (nodes, pods) = (&Api::<Node>::all(ns.client()), &ns.api::<Pod>());
    let container =
        json!({"name": "main", "image": "idle", "resources": {"requests": {"cpu": "650m"}}});
    let template =
        &json!({"metadata": {"labels": {"app": "idle"}}, "spec": {"containers": [container]}});
    let create_node = async |number: usize| {
        let (name, params) = (format!("node-{number}"), PostParams::default());
        let labels = json!({"eks.amazonaws.com/nodegroup": format!("pool-{}", number % POOLS), "kubernetes.io/hostname": name,
            "topology.kubernetes.io/zone": format!("zone-{}", number % 4), "eks-node-viewer/instance-price": "0.25",
            "node.kubernetes.io/instance-type": "m8", SIMULATED: "true"});
        let resources = json!({"cpu": "8", "memory": "32Gi", "pods": "110"});
        let node = json!({"metadata": {"name": name, "labels": labels}, "status": {"capacity": resources, "allocatable": resources}});
        nodes
            .create(&params, &serde_json::from_value(node)?)
            .await?;
        for index in 0..PODS_PER_NODE {
            let mut pod = template.clone();
            pod["metadata"]["name"] = json!(format!("{name}-{index}"));
            pod["spec"]["nodeName"] = json!(name);
            pods.create(&params, &serde_json::from_value(pod)?).await?;
        }
        anyhow::Ok(())
    };
    stream::iter(0..NODES)
        .map(create_node)
        .buffer_unordered(4)
        .try_collect::<()>()
        .await?;
    // A plan keeps the node of a pod that has no controller, so a ReplicaSet adopts the pods.
    let replicas = NODES * PODS_PER_NODE;
    let spec = json!({"replicas": replicas, "selector": {"matchLabels": template["metadata"]["labels"]}, "template": template});
    ns.apply(
        &json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": {"name": "idle"}, "spec": spec}).to_string(),
    )
    .await?;
    ns.eventually("the ReplicaSet's pods are ready", 3 * TIMEOUT, async || {
        let status = &ns.get("replicaset", "idle").await?["status"];
        ensure!(status["readyReplicas"] == replicas, "{status}");
        Ok(())
    })
    .await
}

async fn plans(belay: &Belay) -> anyhow::Result<f64> {
    metrics::sum(
        &belay.metrics(&belay.leader().await?).await?,
        "belay_plans_total",
        "",
    )
}

/// Measures the latency of held evictions in milliseconds, while a node changes twice per second.
async fn eviction_latencies(ns: &Namespace, victim: &str) -> anyhow::Result<Vec<f64>> {
    let (pods, nodes) = (ns.api::<Pod>(), Api::<Node>::all(ns.client()));
    let (mut times, mut ticks) = (Vec::new(), tokio::time::interval(EVICTIONS.1));
    for number in 0..EVICTIONS.0 {
        if number % 25 == 0 {
            let patch = Patch::Merge(json!({"metadata": {"labels": {"turn": number.to_string()}}}));
            nodes
                .patch("node-0", &PatchParams::default(), &patch)
                .await?;
        }
        ticks.tick().await;
        let started = Instant::now();
        match pods.evict(victim, &EvictParams::default()).await {
            Err(kube::Error::Api(status)) if status.message.contains("belay: holding") => {
                times.push(millis(started.elapsed()));
            }
            other => bail!("the eviction was not held: {other:?}"),
        }
    }
    Ok(times)
}

async fn measure(ns: &Namespace) -> anyhow::Result<Table> {
    let (mut table, belay) = (
        Table::default(),
        ns.cluster().install_belay(values("Advise")).await?,
    );
    ns.nodes(1).await?;
    let web = ns.web("web").create().await?;
    web.available(TIMEOUT).await?;
    let victim = web.only_pod().await?;
    ns.apply(&policy("web", "readinessDeadlineSeconds: 3600"))
        .await?;
    // The replacement pod cannot be scheduled, so the hold lasts for the whole benchmark.
    ns.cordon(&victim.node).await?;
    create_nodes(ns).await?;
    ns.eventually("the plan covers all nodes", TIMEOUT, async || {
        let status = &ns.get("consolidationplan", "cluster").await?["status"];
        ensure!(
            status["exhausted"] == true && status["total"]["nodes"].as_u64() > Some(100),
            "{}",
            status["total"]
        );
        Ok(())
    })
    .await?;

    let writes = || {
        anyhow::Ok(
            ns.cluster()
                .writes_by(BELAY_USER_PREFIX)?
                .iter()
                .filter(|it| it.resource != "leases" && !it.dry_run && it.code < 300)
                .count(),
        )
    };
    let before = writes()?;
    tokio::time::sleep(IDLE_PERIOD).await;
    let label = format!(
        "Advise on {NODES} idle nodes in {POOLS} pools: writes in {} s, excluding the Lease",
        IDLE_PERIOD.as_secs()
    );
    table.at_most(&label, (writes()? - before) as f64, 0.0, "writes");

    let (mut off, mut advise, mut plan_count) = (Vec::new(), Vec::new(), 0.0);
    for _ in 0..ROUNDS {
        for (mode, times) in [("Off", &mut off), ("Advise", &mut advise)] {
            belay.upgrade(values(mode)).await?;
            belay.wait_until_available(TIMEOUT).await?;
            ns.wait_for_dry_runs(&victim.name, Expected::Held, TIMEOUT)
                .await?;
            ns.eventually("the first plan is computed", TIMEOUT, async || {
                ensure!(mode == "Off" || plans(&belay).await? > 0.0);
                Ok(())
            })
            .await?;
            let before = plans(&belay).await?;
            times.extend(eviction_latencies(ns, &victim.name).await?);
            plan_count += plans(&belay).await? - before;
        }
    }
    let (off, advise) = (Times::from(off), Times::from(advise));
    for (percentile, name) in [(50, "median"), (99, "p99")] {
        let (without, with) = (off.percentile(percentile), advise.percentile(percentile));
        let label = format!(
            "hold an eviction via the API server, {name}: {with:.2} ms during {plan_count} plans; mode Off: {without:.2} ms"
        );
        table.at_most(&label, with / without, NOISE, "times as long");
    }
    Ok(table)
}

fn main() {
    test_alone("advise", async |ns: &Namespace| {
        print!("{}", measure(ns).await?);
        Ok(())
    });
}
