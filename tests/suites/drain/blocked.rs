//! Drains that look blocked, but that kubectl finishes.

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Namespace, Workload};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use serde_json::{Value, json};

use super::operator::Operator;
use super::scene::{
    QUIET, Scene, add_budget_with, add_node, create, ensure_unchanged, force_delete, is_cordoned,
    patch, start_spread_members, template, test,
};
use crate::support::SOON;

#[test]
fn starting_pod_behind_a_budget_is_awaited() {
    test("starting", async |ns: &Namespace| {
        let nodes = start_spread_members(ns, 2).await?;
        let gate = Workload::named(ns, "db").block_readiness();
        force_delete(ns, &ns.pod_info("db-1").await?).await?;
        ns.eventually("the member runs without being ready", SOON, async || {
            let pod = ns.pod_info("db-1").await?;
            ensure!(!pod.ready && json!(pod.pod.status)["phase"] == "Running");
            Ok(())
        })
        .await?;
        add_budget_with(
            ns,
            "db",
            json!({"spec": {"maxUnavailable": 1, "selector": {"matchLabels": {"app": "db"}}}}),
        )
        .await?;
        ns.nodes(1).await?;

        let run = Operator::create(ns).await?.drain(&[&nodes[0]]).await?;
        run.event("Waiting", "BudgetUsedByUnhealthyPods").await?;
        gate.open();
        run.exits_with(0).await?;
        ensure!(run.observed_downtime("db").await? == 0.0, "{run}");
        Ok(())
    });
}

async fn set_role(ns: &Namespace, pod: &str, role: &str) -> anyhow::Result<()> {
    patch::<Pod>(
        ns.api(),
        pod,
        json!({"metadata": {"labels": {"role": role}}}),
    )
    .await
}

/// Makes a pod the primary, and adds a budget that selects the primary.
async fn protect_primary(ns: &Namespace, primary: &str, labels: Value) -> anyhow::Result<()> {
    set_role(ns, primary, "primary").await?;
    let spec = json!({"minAvailable": 1, "selector": {"matchLabels": {"role": "primary"}}});
    add_budget_with(
        ns,
        "db-primary",
        json!({"metadata": {"labels": labels}, "spec": spec}),
    )
    .await
}

/// Acts as an operator: promotes a ready standby on a schedulable node, if there is one.
async fn switch_over(ns: &Namespace, primary: &str) -> anyhow::Result<()> {
    for pod in ns.pods("app=db").await? {
        if pod.name != primary && pod.ready && !is_cordoned(ns, &pod.node).await? {
            set_role(ns, &pod.name, "primary").await?;
            return set_role(ns, primary, "standby").await;
        }
    }
    anyhow::bail!("no standby is ready on a schedulable node")
}

#[test]
fn pool_with_a_cloud_native_pg_primary_on_its_first_node_needs_no_flag() {
    test("primary", async |ns: &Namespace| {
        let nodes = start_spread_members(ns, 3).await?;
        // The primary is on the node that is first in alphabetical order.
        let first = nodes.iter().min().context("no node")?;
        let primary = format!(
            "db-{}",
            nodes
                .iter()
                .position(|node| node == first)
                .context("no node")?
        );
        protect_primary(ns, &primary, json!({"cnpg.io/cluster": "db"})).await?;
        for node in &nodes {
            patch::<Node>(
                Api::all(ns.client()),
                node,
                json!({"metadata": {"labels": {"old": ns.name()}}}),
            )
            .await?;
        }
        ns.nodes(3).await?;

        let run = Operator::create(ns)
            .await?
            .drain(&["--selector", &format!("old={}", ns.name())])
            .await?;
        run.event("Waiting", "disruption budget").await?;
        switch_over(ns, &primary).await?;
        run.exits_with(0).await?;
        ensure!(run.summary().await?["finished"][2] == *first, "{run}");
        Ok(())
    });
}

#[test]
fn virtual_machine_that_migrates_needs_no_flag() {
    test("machine", async |ns: &Namespace| {
        let nodes = ns.nodes(2).await?;
        let labels = json!({"kubevirt.io/created-by": "erp"});
        let metadata = json!({"labels": labels, "ownerReferences": [{"apiVersion": "kubevirt.io/v1",
            "kind": "VirtualMachineInstance", "name": "erp", "uid": "erp", "controller": true}]});
        let launch = async |name: &str, node: &str| {
            let mut pod = template(
                ns,
                "erp",
                &json!({"restartPolicy": "Never", "nodeName": node}),
            )?;
            pod["metadata"] = metadata.clone();
            create::<Pod>(ns.api(), name, pod).await
        };
        launch("source", &nodes[0]).await?;
        let spec = json!({"minAvailable": 1, "selector": {"matchLabels": labels}});
        add_budget_with(ns, "erp", json!({"metadata": metadata, "spec": spec})).await?;

        // KubeVirt starts the migration only after an eviction request.
        let run = Operator::create(ns).await?.drain(&[&nodes[0]]).await?;
        run.event("Waiting", "disruption budget").await?;
        ns.cluster().finish_pod(ns.name(), "source", 0)?;
        launch("target", &nodes[1]).await?;

        run.exits_with(0).await?;
        Ok(())
    });
}

#[test]
fn job_that_starts_during_the_run_is_awaited() {
    test("job", async |ns: &Namespace| {
        let scene = Scene::create(ns).await?;
        let second = add_node(ns).await?;
        let gate = scene.web.block_readiness();
        let run = scene.operator.drain(&[&scene.node, &second]).await?;
        run.event("Detached", &scene.pod.name).await?;

        let template = template(
            ns,
            "batch",
            &json!({"restartPolicy": "Never", "nodeName": second}),
        )?;
        create::<Job>(ns.api(), "batch", json!({"spec": {"template": template}})).await?;
        let ready_pod = async || {
            ns.pods("app=batch")
                .await?
                .pop()
                .filter(|pod| pod.ready)
                .context("no ready pod")
        };
        let pod = ns.eventually("the Job runs", SOON, ready_pod).await?;
        gate.open();
        run.event("Waiting", "batch is running").await?;
        ns.throughout("the Job runs", QUIET, async || {
            ensure_unchanged(ns, &pod).await
        })
        .await?;
        ns.cluster().finish_pod(ns.name(), &pod.name, 0)?;
        run.exits_with(0).await?;
        ensure!(run.summary().await?["jobs"] == json!([]), "{run}");
        Ok(())
    });
}
