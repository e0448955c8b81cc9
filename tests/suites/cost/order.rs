//! Scale-downs empty nodes one at a time, in rank order.

use anyhow::{bail, ensure};
use belay_e2e::world::{Belay, Namespace};
use serde_json::{Value, json};

use crate::busy_support::{SAFE, patch_metadata, written_pods};
use crate::cost::stage::{cost_test, nodes};
use crate::cost::values::{
    belay_cost, by_node, only_on, order, placement, ranked_in_order, ready_pods, resize, shrink,
};
use crate::support::SOON;

#[test]
fn scaling_empties_nodes_in_order_without_writes() {
    cost_test("order", async |ns: &Namespace, belay: &Belay| {
        // Each node fits three pods, so the scheduler has no choice.
        nodes(ns, 3, 3).await?;
        let web = ns.web("web").replicas(9).grace(1).create().await?;
        web.available(SOON).await?;
        let nodes = order(ns, belay, &web).await?;
        let writes_before = written_pods(ns)?.len();
        shrink(ns, &web, 6).await?;
        ensure!(
            placement(&web, &nodes).await? == [0, 3, 3],
            "scaled 9 to 6: {:?}",
            placement(&web, &nodes).await?
        );
        resize(ns, &web, 7).await?;
        ranked_in_order(ns, &web, &nodes.iter().collect::<Vec<_>>()).await?;
        shrink(ns, &web, 5).await?;
        ensure!(
            placement(&web, &nodes).await? == [0, 2, 3],
            "scaled 7 to 5: {:?}",
            placement(&web, &nodes).await?
        );
        let written = written_pods(ns)?.split_off(writes_before);
        ensure!(
            written.is_empty(),
            "pods were patched although the node order did not change: {written:?}"
        );
        Ok(())
    });
}

#[test]
fn cordoned_node_empties_first_and_fullest_node_last() {
    cost_test("cordoned", async |ns: &Namespace, belay: &Belay| {
        // The first node by name is the fullest. Every node fits three `web` pods, and this one also has seven
        // pinned pods.
        let full = nodes(ns, 1, 10).await?.swap_remove(0);
        nodes(ns, 2, 3).await?;
        only_on(ns.web("heavy").replicas(7).grace(1), &full)
            .create()
            .await?
            .available(SOON)
            .await?;
        let web = ns.web("web").replicas(9).grace(1).create().await?;
        web.available(SOON).await?;
        let nodes = order(ns, belay, &web).await?;
        let [first, second, last] = &nodes[..] else {
            bail!("{nodes:?}")
        };
        ensure!(
            *last == full,
            "the fullest node {full} is not last in {nodes:?}"
        );
        ns.cordon(second).await?;
        ranked_in_order(ns, &web, &[second, first, last]).await?;
        shrink(ns, &web, 6).await?;
        ensure!(
            placement(&web, &nodes).await? == [3, 0, 3],
            "{:?}",
            placement(&web, &nodes).await?
        );
        shrink(ns, &web, 3).await?;
        ensure!(
            placement(&web, &nodes).await? == [0, 0, 3],
            "{:?}",
            placement(&web, &nodes).await?
        );
        Ok(())
    });
}

#[test]
fn blocking_pdb_does_not_rank_a_cordoned_node_last() {
    cost_test("blocked", async |ns: &Namespace, _: &Belay| {
        let nodes = nodes(ns, 2, 2).await?;
        let web = ns.web("web").replicas(4).grace(1).create().await?;
        web.available(SOON).await?;
        ns.kubectl([
            "create",
            "poddisruptionbudget",
            "web",
            "--selector=app=web",
            "--max-unavailable=0",
        ])
        .ok()
        .await?;
        let ensure_only_ranked = async |node: &str| {
            for pod in ready_pods(&web).await? {
                ensure!(
                    belay_cost(&pod)?.is_some() == (pod.node == node),
                    "{} has cost {:?}",
                    pod.name,
                    belay_cost(&pod)
                );
            }
            Ok(())
        };
        ns.eventually("no node is ranked", SOON, async || {
            ensure_only_ranked("").await
        })
        .await?;
        ns.cordon(&nodes[1]).await?;
        ns.eventually("the cordoned node is ranked", SOON, async || {
            ensure_only_ranked(&nodes[1]).await
        })
        .await?;
        shrink(ns, &web, 2).await?;
        ensure!(
            placement(&web, &nodes).await? == [2, 0],
            "{:?}",
            placement(&web, &nodes).await?
        );
        Ok(())
    });
}

#[test]
fn replication_controller_empties_nodes_like_a_replica_set() {
    cost_test("controller", async |ns: &Namespace, _: &Belay| {
        let nodes = nodes(ns, 2, 2).await?;
        let mut template = json!(
            ns.web("web")
                .replicas(0)
                .grace(1)
                .create()
                .await?
                .deployment()
                .await?
                .spec
                .template
        );
        template["metadata"]["labels"] = json!({ "app": "old" });
        let spec = json!({ "replicas": 4, "template": template });
        let object = json!({ "apiVersion": "v1", "kind": "ReplicationController", "metadata": { "name": "old" }, "spec": spec });
        ns.apply(&object.to_string()).await?;
        let values = async |count: usize| {
            let mut pods = ns.pods("app=old").await?;
            pods.retain(|pod| pod.ready && !pod.terminating);
            ensure!(pods.len() == count, "{} pods are ready", pods.len());
            by_node(&pods)
        };
        ns.eventually(
            "the ReplicationController's pods have costs",
            SOON,
            async || values(4).await,
        )
        .await?;
        ns.cordon(&nodes[1]).await?;
        ns.eventually("the cordoned node is ranked first", SOON, async || {
            let values = values(4).await?;
            ensure!(values[&nodes[1]] < values[&nodes[0]], "{values:?}");
            Ok(())
        })
        .await?;
        ns.kubectl(["scale", "replicationcontroller/old", "--replicas=2"])
            .ok()
            .await?;
        let remaining = ns
            .eventually("two pods remain", SOON, async || values(2).await)
            .await?;
        ensure!(remaining.keys().eq(&nodes[..1]), "{remaining:?}");
        Ok(())
    });
}

#[test]
fn costs_and_explain_agree_on_whether_a_bare_pod_blocks_removal() {
    cost_test("bare", async |ns: &Namespace, belay: &Belay| {
        let node = nodes(ns, 1, 3).await?.swap_remove(0);
        let web = ns.web("web").replicas(2).grace(1).create().await?;
        ns.pod(json!({ "metadata": { "name": "bare" } })).await?;
        ns.ready("bare", SOON).await?;
        let explained = async |kind: &str, name: &str| {
            let text = belay
                .run(["explain", kind, name, "-o", "json"])
                .await?
                .ok()
                .await?;
            anyhow::Ok(serde_json::from_str::<Value>(&text)?)
        };
        for (hint, blocks_removal) in [
            (Some("true"), false),
            (Some("on-completion"), true),
            (None, true),
        ] {
            patch_metadata(ns, "bare", json!({ "annotations": { SAFE: hint } })).await?;
            let pod = explained("pod", &format!("{}/bare", ns.name())).await?;
            let node = explained("node", &node).await?;
            let reported = [
                pod["mustStay"].is_string(),
                pod["removers"][0]["verdict"] == "Stays",
                node["group"] == "Protected",
            ];
            ensure!(reported == [blocks_removal; 3], "{hint:?}: {reported:?}");
            ns.eventually(
                "the deletion costs agree with belay explain",
                SOON,
                async || {
                    ensure!(
                        by_node(&ready_pods(&web).await?).is_err() == blocks_removal,
                        "{hint:?}"
                    );
                    Ok(())
                },
            )
            .await?;
        }
        Ok(())
    });
}
