//! Measures the check of disruption budgets that `Execute` mode repeats every second while it evicts pods.

use anyhow::{Context as _, ensure};
use belay_cluster::cache::objects::Objects;
use belay_cluster::watch::Sink as _;
use belay_controllers::execute::Evaluation;
use belay_objects::{Kind, Node, NodeClaim, NodePool};
use belay_plan_types::PlanOptions;
use serde_json::json;

use crate::cluster::{node_json, node_name, now, read};
use crate::table::{Table, Times};

const NODES: usize = 5000;
const RUNS: usize = 11;

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    let objects = cache();
    let options = PlanOptions {
        execute_node_pools: vec!["default".into()],
        ..PlanOptions::default()
    };
    let evaluate = |previous| {
        Evaluation::current(
            previous,
            &|kind| objects.of_kind(kind),
            &now,
            &options,
            vec![node_name(0)],
        )
    };
    let pause = evaluate(None).context("the cache lacks a kind")?.pause;
    ensure!(
        matches!(pause, Ok(None)),
        "the budgets do not allow the command: {pause:?}"
    );
    let changed = Times::of(RUNS, |_| None, evaluate).percentile(50);
    let unchanged = Times::of(RUNS, |_| evaluate(None), evaluate).percentile(50);
    let label = format!(
        "check a command's budgets on {NODES} unchanged nodes: {unchanged:.2} ms; after a change: {changed:.0} ms"
    );
    table.at_least(&label, changed / unchanged, 20.0, "times as fast");
    Ok(())
}

/// Builds the planner's cache with one NodePool, which Belay consolidates.
fn cache() -> Objects {
    let objects = Objects::new(tokio::sync::watch::Sender::new(0));
    let (mut nodes, mut claims) = (Vec::new(), Vec::new());
    for index in 0..NODES {
        let (mut node, id) = (node_json(index), json!({"providerID": node_name(index)}));
        node["metadata"]["labels"]["karpenter.sh/initialized"] = "true".into();
        claims.push(
            objects.entry(
                read::<NodeClaim>(json!({"metadata": node["metadata"], "status": id})).into(),
            ),
        );
        (node["spec"], node["status"]) = (
            id,
            json!({"conditions": [{"type": "Ready", "status": "True"}]}),
        );
        nodes.push(objects.entry(read::<Node>(node).into()));
    }
    let budgets = json!([{"nodes": "0", "reasons": ["Underutilized"]}, {"nodes": "10%"}]);
    let pool =
        json!({"metadata": {"name": "default"}, "spec": {"disruption": {"budgets": budgets}}});
    objects.sink(Kind::Node).replace(nodes);
    objects.sink(Kind::NodeClaim).replace(claims);
    objects
        .sink(Kind::NodePool)
        .replace(vec![objects.entry(read::<NodePool>(pool).into())]);
    objects
}
