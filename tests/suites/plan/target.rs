//! The published target follows the group label, the budgets and Cluster Autoscaler's status.

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Namespace, test_alone};
use serde_json::{Value, json};

use crate::plan::stage::{
    advise, group_with_label, transfer_leadership, wait_for_matching_plan, writes,
};

const LABEL: &str = "example.com/pool";

/// Returns the number of nodes that each step removes.
fn step_sizes(plan: &Value) -> Vec<usize> {
    let steps = plan["target"]["steps"].as_array().into_iter().flatten();
    steps
        .map(|step| step["nodes"].as_array().map_or(0, Vec::len))
        .collect()
}

/// Writes Cluster Autoscaler's status, with a minimum size of two nodes.
async fn write_autoscaler_status(ns: &Namespace, time: &str) -> anyhow::Result<()> {
    let status = format!(
        "time: {time}\nautoscalerStatus: Running\nnodeGroups:\n- name: general\n  health:\n    status: Healthy\n    \
         cloudProviderTarget: 5\n    minSize: 2\n    maxSize: 9\n    lastProbeTime: \"{time}\"\n"
    );
    let config_map = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"status": status},
        "metadata": {"namespace": "kube-system", "name": "cluster-autoscaler-status"}});
    ns.cluster()
        .kubectl(["apply", "-f", "-"])
        .stdin(&config_map.to_string())
        .ok()
        .await
        .map(drop)
}

#[test]
fn target_has_steps_within_the_budget_and_stops_at_the_minimum_size() {
    test_alone("plan-target", async |ns: &Namespace| {
        let nodes = group_with_label(ns, 5, LABEL).await?;
        write_autoscaler_status(ns, "2026-12-24T12:00:00Z").await?;
        let mut values = advise();
        values["consolidation"]["groupLabel"] = json!(LABEL);
        values["consolidation"]["zoneBudgets"] = json!([{"nodePool": "general", "nodes": "2"}]);
        let belay = ns.cluster().install_belay(values).await?;

        let plan = wait_for_matching_plan(ns, &belay, |plan| {
            step_sizes(plan).iter().sum::<usize>() == 3
        })
        .await?;
        ensure!(
            step_sizes(&plan).iter().all(|size| *size <= 2) && plan["total"]["nodes"] == 2,
            "{plan}"
        );
        let verdicts = plan["nodes"].as_array().context("no verdicts")?;
        let removed = verdicts.iter().filter(|node| node["verdict"] == "Remove");
        ensure!(
            removed
                .filter(|node| nodes.iter().any(|name| node["name"] == *name))
                .count()
                == 3,
            "{plan}"
        );
        ensure!(
            verdicts.len() == ns.list("nodes").await?.len() && plan["leftOut"].is_null(),
            "{plan}"
        );
        let table = ns
            .kubectl(["get", "consolidationplans", "--output=wide"])
            .ok()
            .await?;
        ensure!(
            table.contains(
                plan["target"]["costPerHour"]["after"]
                    .as_str()
                    .context("no cost")?
            ),
            "{table}"
        );

        // A new leader reads the status again.
        let writes_before = writes(ns)?;
        write_autoscaler_status(ns, "2026-12-24T12:00:10Z").await?;
        transfer_leadership(ns, &belay).await?;
        ensure!(
            writes(ns)? == writes_before,
            "new timestamps in Cluster Autoscaler's status caused a write"
        );
        Ok(())
    });
}
