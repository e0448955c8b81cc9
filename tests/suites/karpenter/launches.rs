//! Compares the nodes that Karpenter launches with and without handovers, when it disrupts full nodes.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::availability::Availability;
use belay_e2e::karpenter::{Consolidation, Karpenter, Pool};
use belay_e2e::world::{Namespace, Workload, test_on};
use kube::ResourceExt;
use serde_json::json;

use crate::karpenter::scene::{NEVER, PATIENCE, cluster, launches, patch_pool};
use crate::support::holds;

/// Three pods with this request fill a node.
const CPU: &str = "1200m";
const PODS_PER_NODE: usize = 3;

/// Longer than Karpenter needs to launch a node for a held pod.
const STARTUP: Duration = Duration::from_secs(20);

const DISRUPTED_WITHIN: Duration = Duration::from_mins(8);

#[derive(Clone, Copy, Debug)]
enum Disruption {
    /// Two nodes that are not full become one.
    Consolidation,
    /// Two full nodes are replaced, one at a time.
    Drift,
    /// One full node expires.
    Expiry,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Protection {
    None,
    Annotation,
    DefaultPolicy,
}

/// Fills `nodes` nodes with Deployments of one replica.
async fn fill(
    ns: &Namespace,
    nodes: usize,
    protection: Protection,
) -> anyhow::Result<Vec<Workload>> {
    let mut workloads = Vec::new();
    for number in 0..nodes * PODS_PER_NODE {
        let mut web = ns
            .web(&format!("web-{number}"))
            .grace(1)
            .ready_after(STARTUP);
        if protection == Protection::Annotation {
            web = web.annotation("belay.dev/handover", "Auto");
        }
        let web = web.edit(|deployment| {
            let spec = deployment.spec.template.spec.get_or_insert_default();
            spec.containers[0].resources =
                serde_json::from_value(json!({ "requests": { "cpu": CPU } })).ok();
        });
        workloads.push(web.create().await?);
    }
    for workload in &workloads {
        workload.available(PATIENCE).await?;
    }
    Ok(workloads)
}

/// Deletes Deployments until the first node has one pod, and the second node has two.
async fn thin_out(
    ns: &Namespace,
    workloads: Vec<Workload>,
    nodes: &[String],
) -> anyhow::Result<Vec<Workload>> {
    let (mut surplus, mut kept) = ([2, 1], Vec::new());
    for workload in workloads {
        let surplus = &mut surplus[usize::from(workload.only_pod().await?.node != nodes[0])];
        if *surplus == 0 {
            kept.push(workload);
        } else {
            *surplus -= 1;
            ns.kubectl([
                "delete",
                "deployment",
                workload.name(),
                "--cascade=foreground",
            ])
            .ok()
            .await?;
        }
    }
    Ok(kept)
}

/// Returns how many nodes Karpenter launches for the disruption. Fails if a workload is handed over twice.
fn run(disruption: Disruption, protection: Protection) -> usize {
    let has_belay = protection != Protection::None;
    let (cluster, mut launched) = (cluster(), 0);
    test_on(&cluster, "launches", async |ns: &Namespace| {
        let _karpenter = Karpenter::start(&cluster, &[]).await?;
        if has_belay {
            let policy = json!({"enabled": protection == Protection::DefaultPolicy});
            cluster
                .install_belay(json!({"evictionHold": {"defaultPolicy": policy}}))
                .await?;
        }
        let pool = Pool::create(ns, Consolidation::WhenEmptyOrUnderutilized, NEVER).await?;
        let (before, after, moved) = match disruption {
            Disruption::Consolidation => (2, 1, 1..=2),
            Disruption::Drift => (2, 2, 6..=6),
            Disruption::Expiry => (1, 1, 3..=3),
        };
        let mut workloads = fill(ns, before, protection).await?;
        let old = pool.wait_until_initialized(before, PATIENCE).await?;
        let initial = launches(ns)?;
        if let Disruption::Consolidation = disruption {
            workloads = thin_out(ns, workloads, &old).await?;
        }
        let mut availabilities = Vec::new();
        for workload in &workloads {
            availabilities.push(Availability::watch(ns, workload.name()).await?);
        }
        // The default budget allows one node at a time. Immediate consolidation would move pods off an extra node.
        patch_pool(
            ns,
            json!({"disruption": {"consolidateAfter": "0s", "budgets": [{"nodes": "10%"}]}}),
        )
        .await?;
        match disruption {
            Disruption::Consolidation => {}
            Disruption::Drift => {
                patch_pool(
                    ns,
                    json!({"template": {"metadata": {"labels": {"revision": "2"}}}}),
                )
                .await?;
            }
            // `expireAfter` is immutable. Karpenter expires a node by deleting its NodeClaim (`nodeclaim/expiration`).
            Disruption::Expiry => drop(
                ns.kubectl(["delete", "nodeclaims", "--all", "--wait=false"])
                    .ok()
                    .await?,
            ),
        }
        ns.eventually("the disruption is complete", DISRUPTED_WITHIN, async || {
            let nodes: Vec<String> = pool
                .nodes()
                .await?
                .iter()
                .map(ResourceExt::name_any)
                .collect();
            let is_replaced = after < before || !nodes.iter().any(|node| old.contains(node));
            ensure!(
                nodes.len() == after && is_replaced,
                "the nodes are {nodes:?}"
            );
            for workload in &workloads {
                workload.complete().await?;
            }
            Ok(())
        })
        .await?;
        launched = launches(ns)? - initial;
        if has_belay {
            for availability in &availabilities {
                availability.ensure_never_fewer_than(1)?;
            }
            let holds = holds(ns).await?;
            let mut names: Vec<String> = holds
                .iter()
                .map(|hold| hold["spec"]["workload"]["name"].to_string())
                .collect();
            names.sort();
            names.dedup();
            let are_handed_over = holds
                .iter()
                .all(|hold| hold["status"]["outcome"] == "HandedOver");
            ensure!(
                are_handed_over && names.len() == holds.len() && moved.contains(&names.len()),
                "{holds:#?}"
            );
        }
        Ok(())
    });
    launched
}

fn compare(disruption: Disruption, expected: usize) {
    let protections = [
        Protection::None,
        Protection::Annotation,
        Protection::DefaultPolicy,
    ];
    let launched = protections.map(|protection| run(disruption, protection));
    assert_eq!(
        launched, [expected; 3],
        "{disruption:?}: the launches with {protections:?}"
    );
}

#[test]
fn consolidation_launches_no_node() {
    compare(Disruption::Consolidation, 0);
}

#[test]
fn drift_launches_one_node_for_each() {
    compare(Disruption::Drift, 2);
}

#[test]
fn expiry_launches_one_node() {
    compare(Disruption::Expiry, 1);
}
