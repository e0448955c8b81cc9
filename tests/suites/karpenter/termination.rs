//! Karpenter terminates a node. It retries the denied evictions until the surge pods are ready on a node that it
//! launches for them.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::evictions::{self, Table};
use belay_e2e::karpenter::{Consolidation, Karpenter, Pool, USER};
use belay_e2e::world::{Namespace, test_on};
use serde_json::json;

use crate::handover::scene::{Scene, only_node, web};
use crate::handover::surge::{up_and_back, written_by_belay};
use crate::karpenter::scene::{NEVER, PATIENCE, cluster};
use crate::support::hold_in_phase;

/// Three pods with this request fill a node, so a fourth needs a new node.
const CPU: &str = "1200m";

#[test]
fn karpenter_node_termination_causes_no_downtime() {
    let cluster = cluster();
    test_on(&cluster, "termination", async |ns: &Namespace| {
        let _karpenter = Karpenter::start(&cluster, &[]).await?;
        cluster.install_belay(json!({})).await?;
        let pool = Pool::create(ns, Consolidation::WhenEmptyOrUnderutilized, NEVER).await?;
        let web = web(ns, 3).ready_after(Duration::from_secs(3)).edit(|deployment| {
            let spec = deployment.spec.template.spec.get_or_insert_default();
            spec.containers[0].resources = serde_json::from_value(json!({ "requests": { "cpu": CPU } })).ok();
        });
        let scene = Scene::create(web, "handover: Scale").await?;
        let node = only_node(&scene.pods)?;
        let claims = ns.list("nodeclaims.karpenter.sh").await?;
        let claim = claims.iter().find(|claim| claim["status"]["nodeName"] == *node);
        let claim = claim.and_then(|claim| claim["metadata"]["name"].as_str()).context("the node has no NodeClaim")?;
        ns.kubectl(["delete", "nodeclaim", claim, "--wait=false"]).ok().await?;
        ns.eventually("Karpenter's node is gone", PATIENCE, async || {
            let nodes = pool.nodes().await?;
            ensure!(nodes.iter().all(|other| other.metadata.name.as_deref() != Some(&*node)), "the node still exists");
            Ok(())
        })
        .await?;

        let final_pods = scene.at_rest().await?;
        scene.ensure_moved(&final_pods, &[&node])?;
        let asked = evictions::attempts(ns)?;
        println!("{}", Table(&asked));
        for victim in &scene.pods {
            let hold = hold_in_phase(ns, victim, "Completed").await?;
            ensure!(hold["status"]["outcome"] == "HandedOver" && hold["spec"]["evictor"] == USER, "{hold}");
            let asked = asked.iter().find(|asked| asked.user == USER && asked.pod == victim.name);
            let asked = asked.with_context(|| format!("Karpenter did not request the eviction of {}", victim.name))?;
            ensure!(asked.denials() > 0 && asked.deleted.is_none(), "{asked:?}");
        }
        let written = written_by_belay(ns, "deployments", "replicas")?;
        ensure!(written == up_and_back(3).repeat(3), "{written:?}");
        scene.ensure_served().await
    });
}

/// Karpenter simulates every running pod of a terminating node as pending, and has no annotation that exempts a pod
/// (`pkg/controllers/provisioning/provisioner.go`). docs/integrations/karpenter.md describes the result.
#[test]
fn node_that_karpenter_adds_for_a_held_pod_is_consolidated() {
    let cluster = cluster();
    test_on(&cluster, "extra-node", async |ns: &Namespace| {
        let _karpenter = Karpenter::start(&cluster, &[]).await?;
        cluster.install_belay(json!({})).await?;
        let pool = Pool::create(ns, Consolidation::WhenEmpty, NEVER).await?;
        // A node has room for one such pod.
        let web = web(ns, 1).edit(|deployment| {
            let spec = deployment.spec.template.spec.get_or_insert_default();
            spec.containers[0].resources = serde_json::from_value(json!({ "requests": { "cpu": "3" } })).ok();
        });
        let scene = Scene::create(web, "handover: Detach").await?;
        let (old_node, gate) = (only_node(&scene.pods)?, scene.web.block_readiness());
        let open_at_two_new_nodes = async {
            ns.eventually("Karpenter adds nodes for the held pod and its replacement", PATIENCE, async || {
                let nodes = pool.nodes().await?;
                let added = nodes.iter().filter(|node| node.metadata.name.as_ref() != Some(&old_node)).count();
                ensure!(added >= 2, "Karpenter added {added} nodes");
                Ok(())
            })
            .await?;
            gate.open();
            Ok(())
        };
        let delete = ns.kubectl(["delete", "nodeclaims", "--all", "--timeout=120s"]);
        tokio::try_join!(delete.ok(), open_at_two_new_nodes)?;
        let added = pool.nodes().await?.len();
        ensure!(added == 2, "Karpenter added {added} nodes");
        pool.consolidate(Consolidation::WhenEmpty, Duration::ZERO).await?;
        pool.wait_until_initialized(1, PATIENCE).await?;
        scene.ensure_served().await
    });
}
