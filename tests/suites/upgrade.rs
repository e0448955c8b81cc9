//! Upgrades from each released commit with the same values, and rolls back. The old chart and binary come from the
//! repository's history. CI tests only the latest release, so the tests of all others are in [`earlier`].

mod commands;
mod detach;
mod drains;
mod earlier;
mod restarts;

use std::path::Path;

use anyhow::ensure;
use belay_e2e::programs::released::{self, Release};
use belay_e2e::world::{Belay, Expected, Namespace, PodInfo, test_alone};
use belay_testing::TempDir;
use serde_json::{Value, json};

use crate::busy_support::{self, HELD_AS_BUSY, WORKING, wait_for_hints, worker};
use crate::support::{SOON, awaiting_capacity, hold_in_phase, protected_web};

async fn helm(ns: &Namespace, args: &[&str]) -> anyhow::Result<()> {
    helm_with_values(ns, args, &busy_support::values()?).await
}

/// Runs Helm with `values` on its standard input, and waits until Belay is available.
async fn helm_with_values(ns: &Namespace, args: &[&str], values: &Value) -> anyhow::Result<()> {
    let values = values.to_string();
    ns.cluster()
        .helm([args, &["--namespace=belay-system", "--wait"]].concat())
        .stdin(&values)
        .ok()
        .await?;
    Belay::in_cluster(ns.cluster())
        .wait_until_available(SOON)
        .await
}

/// Upgrades to the work tree's chart and binary, with the same values.
async fn upgrade(ns: &Namespace) -> anyhow::Result<()> {
    helm(
        ns,
        &[
            "upgrade",
            "belay",
            &Belay::chart()?,
            "--reset-then-reuse-values",
            "--set=image.repository=belay",
        ],
    )
    .await
}

/// Starts a surge whose pod is unschedulable, and waits until the denial contains `expected`.
async fn start_blocked_surge(
    ns: &Namespace,
    victim: &PodInfo,
    expected: &str,
) -> anyhow::Result<()> {
    ns.cordon(&victim.node).await?;
    ns.evict(&victim.name, Expected::Held).await?;
    ns.evict(&victim.name, Expected::HeldWith(expected)).await
}

/// Checks that the existing holds continue, and that the handover completes once a node is added.
async fn ensure_holds_continue(ns: &Namespace, victim: &PodInfo) -> anyhow::Result<()> {
    ns.evict("worker", HELD_AS_BUSY).await?;
    wait_for_hints(ns, "worker", WORKING, &[]).await?;
    ns.evict(&victim.name, Expected::Held).await?;
    ns.nodes(1).await?;
    let hold = hold_in_phase(ns, victim, "Completed").await?;
    ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
    ns.eventually("the replica count is restored", SOON, async || {
        let web = ns.get("deployment", "web").await?;
        ensure!(
            web["spec"]["replicas"] == 1
                && web["metadata"]["annotations"]["belay.dev/surge"].is_null(),
            "{web}"
        );
        Ok(())
    })
    .await
}

#[test]
fn holds_and_surges_survive_upgrade_and_rollback_from_latest_release() {
    upgrade_and_roll_back(released::LATEST, "is unschedulable");
}

#[test]
fn plans_snapshots_and_baselines_are_compatible_with_latest_release() {
    exchange_plans_snapshots_and_baselines(released::LATEST);
}

fn exchange_plans_snapshots_and_baselines(release: Release) {
    exchange_plans_and_snapshots(release, async |ns, [writer, reader], file| {
        ensure_workload_is_read(ns, reader, file).await?;
        ensure_baseline_and_template_are_read(ns, [writer, reader], file).await
    });
}

/// Checks that `reader` accepts the findings in a baseline of `writer`, and compares manifests with the snapshot's pod
/// templates.
async fn ensure_baseline_and_template_are_read(
    ns: &Namespace,
    [writer, reader]: [&Path; 2],
    file: &str,
) -> anyhow::Result<()> {
    let directory = TempDir::new();
    let forecast = ["forecast", "--all", "--from", file, "-o", "json"];
    let gate = [&forecast[..], &["--fail-on", "warning"]].concat();
    let without_baseline = ns.cluster().tool(reader, &gate).output().await?;
    ensure!(
        !without_baseline.success() && without_baseline.stdout().contains("NoReplicaLeft"),
        "{without_baseline}"
    );
    let baseline = directory
        .write("baseline.json", &run(ns, writer, &forecast).await?)
        .display()
        .to_string();
    run(
        ns,
        reader,
        &[&gate[..], &["--baseline", &baseline]].concat(),
    )
    .await?;

    // Only the stored template shows that the cluster's own Deployments start no rollout.
    let export = directory.write(
        "export.json",
        &json!(ns.list("deployments").await?).to_string(),
    );
    let unchanged = run(
        ns,
        reader,
        &[&gate[..], &["-f", &export.display().to_string()]].concat(),
    )
    .await?;
    ensure!(!unchanged.contains("-new-"), "{unchanged}");
    Ok(())
}

/// Checks that a forecast uses the snapshot's Deployment and HandoverPolicy, without which the only pod would be
/// evicted before it has a replacement.
async fn ensure_workload_is_read(ns: &Namespace, reader: &Path, file: &str) -> anyhow::Result<()> {
    let forecast = run(
        ns,
        reader,
        &["forecast", "--all", "--from", file, "-o", "json"],
    )
    .await?;
    let forecast: Value = serde_json::from_str(&forecast)?;
    let nodes = forecast["nodes"].as_array().into_iter().flatten();
    let mut pods = nodes.flat_map(|node| node["pods"].as_array().into_iter().flatten());
    let workload = format!("Deployment/{}/web", ns.name());
    ensure!(
        pods.any(|pod| pod["workload"] == *workload && pod["outcome"] == "HandedOver"),
        "{}: {forecast:#}",
        reader.display()
    );
    Ok(())
}

/// Checks that each version updates the other's plan and reads its snapshots. `check_snapshot` gets the writing and
/// the reading binary, and the file.
#[expect(clippy::unwrap_used, reason = "it is the body of several tests")]
fn exchange_plans_and_snapshots(
    release: Release,
    check_snapshot: impl AsyncFn(&Namespace, [&Path; 2], &str) -> anyhow::Result<()>,
) {
    let source = release.source().unwrap();
    let old_binary = release.binary().unwrap();
    test_alone("formats", async move |ns: &Namespace| {
        Belay::prepare(ns.cluster()).await?;
        Belay::register_image(ns.cluster(), "old", old_binary.clone());
        for crds in busy_support::PRESET_CRDS {
            ns.cluster().install_crds(crds).await?;
        }
        let chart = source.join("charts/belay").display().to_string();
        let values =
            "--set=image.repository=old,consolidation.mode=Advise,consolidation.interval=1s";
        helm(
            ns,
            &[
                "install",
                "belay",
                &chart,
                "--create-namespace",
                values,
                "--values=-",
            ],
        )
        .await?;
        let uid = plan_with_one_more_node(ns).await?;
        upgrade(ns).await?;
        ensure!(
            plan_with_one_more_node(ns).await? == uid,
            "the upgrade replaced the plan"
        );
        helm(ns, &["rollback", "belay", "1"]).await?;
        ensure!(
            plan_with_one_more_node(ns).await? == uid,
            "the rollback replaced the plan"
        );

        protected_web(ns.web("web"), "").await?;
        ns.web("unprotected")
            .create()
            .await?
            .available(SOON)
            .await?;
        let new_binary = ns.cluster().belay_binary().await?;
        let file = ns
            .cluster()
            .control_plane()
            .work_dir()
            .join("snapshot.json.gz")
            .display()
            .to_string();
        for (writer, reader) in [(&old_binary, &new_binary), (&new_binary, &old_binary)] {
            run(ns, writer, &["snapshot", "--file", &file]).await?;
            let nodes = nodes_in(&serde_json::from_str(
                &run(ns, reader, &["plan", "--from", &file, "-o", "json"]).await?,
            )?);
            ensure!(
                nodes == ns.list("nodes").await?.len(),
                "{} found {nodes} nodes",
                reader.display()
            );
            check_snapshot(ns, [writer, reader], &file).await?;
        }
        Ok(())
    });
}

async fn run(ns: &Namespace, binary: &Path, args: &[&str]) -> anyhow::Result<String> {
    ns.cluster().tool(binary, args).ok().await
}

/// Counts the nodes of a plan, from fields that every version writes. Each candidate is in one lane.
fn nodes_in(plan: &Value) -> usize {
    let lanes = plan["status"]["lanes"].as_array().into_iter().flatten();
    let candidates: u64 = lanes.filter_map(|lane| lane["candidates"].as_u64()).sum();
    plan["status"]["excluded"].as_array().map_or(0, Vec::len) + candidates as usize
}

/// Adds a node, waits until the controller has updated the plan, and returns the plan's UID.
async fn plan_with_one_more_node(ns: &Namespace) -> anyhow::Result<Value> {
    ns.nodes(1).await?;
    ns.eventually("the plan lists every node", SOON, async || {
        let plan = ns.get("consolidationplan", "cluster").await?;
        ensure!(nodes_in(&plan) == ns.list("nodes").await?.len(), "{plan}");
        Ok(plan["metadata"]["uid"].clone())
    })
    .await
}

/// `unschedulable` is the text with which the release reports an unschedulable surge pod.
#[expect(clippy::unwrap_used, reason = "it is the body of several tests")]
fn upgrade_and_roll_back(release: Release, unschedulable: &str) {
    let (old_source, binary) = (release.source().unwrap(), release.binary().unwrap());
    test_alone("upgraded", async |ns: &Namespace| {
        for crds in busy_support::PRESET_CRDS {
            ns.cluster().install_crds(crds).await?;
        }
        Belay::prepare(ns.cluster()).await?;
        Belay::register_image(ns.cluster(), "old", binary);
        let chart = old_source.join("charts/belay").display().to_string();
        helm(
            ns,
            &[
                "install",
                "belay",
                &chart,
                "--create-namespace",
                "--set=image.repository=old",
                "--values=-",
            ],
        )
        .await?;
        ns.nodes(1).await?;
        worker(ns, "worker", "steady", "working").await?;
        ns.ready("worker", SOON).await?;
        let (web, victim) = protected_web(ns.web("web"), &awaiting_capacity("Scale")).await?;
        start_blocked_surge(ns, &victim, unschedulable).await?;

        let chart = Belay::chart()?;
        let new_values = "--set=image.repository=belay,consolidation.mode=Execute,consolidation.executeNodePools={general}";
        helm(
            ns,
            &[
                "upgrade",
                "belay",
                &chart,
                "--reset-then-reuse-values",
                new_values,
            ],
        )
        .await?;
        ns.eventually(
            "a plan is published and reports the missing pool",
            SOON,
            async || {
                let status = &ns.get("consolidationplan", "cluster").await?["status"];
                ensure!(
                    status["target"].is_object() && status["refused"][0]["nodePool"] == "general",
                    "{status}"
                );
                Ok(())
            },
        )
        .await?;
        ensure_holds_continue(ns, &victim).await?;
        let victim = web.only_pod().await?;
        start_blocked_surge(ns, &victim, "is unschedulable").await?;

        helm(ns, &["rollback", "belay", "1"]).await?;
        ensure_holds_continue(ns, &victim).await?;
        ns.eventually("the ConsolidationPlan is deleted", SOON, async || {
            let plans = ns.list("consolidationplans").await?;
            ensure!(plans.is_empty(), "{plans:?}");
            Ok(())
        })
        .await?;
        Belay::in_cluster(ns.cluster()).uninstall().await
    });
}
