//! Runs `belay explain node` against the cluster, and compares its predictions with real scale-downs.

use anyhow::{Context as _, bail, ensure};
use belay_e2e::clock;
use belay_e2e::world::{Belay, Namespace, PodInfo, Workload};
use jiff::SignedDuration;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::ListParams;
use serde_json::{Value, json};

use crate::cost::stage::{PATIENCE, POOL, cost_test, nodes, wait_until_settled};
use crate::cost::values::{belay_cost, describe_costs, order, ready_pods, shrink};
use crate::cost::zones::over_zones;
use crate::support::SOON;

#[test]
fn scale_down_deletes_the_pods_that_explain_predicts() {
    cost_test("explained", async |ns: &Namespace, belay: &Belay| {
        let test_nodes = nodes(ns, 3, 6).await?;
        wait_for_exclusive_pool(ns, &test_nodes).await?;
        let web = ns.web("web").replicas(9).grace(1).create().await?;
        let spread = over_zones(ns.web("spread").replicas(9).grace(1))
            .create()
            .await?;
        for workload in [&web, &spread] {
            workload.available(SOON).await?;
            backdate_readiness(ns, workload).await?;
        }
        let order = order(ns, belay, &web).await?;
        for (workload, replicas) in [
            (&web, 6),
            (&spread, 8),
            (&spread, 5),
            (&web, 4),
            (&spread, 4),
            (&web, 1),
        ] {
            wait_until_settled(ns, belay).await?;
            let node = order.last().context("no nodes")?;
            let prediction =
                PredictedOrder::from_report(&explain_node(belay, node).await?, workload).await?;
            let before = describe_costs(&ready_pods(workload).await?);
            let deleted_pods = shrink(ns, workload, replicas).await?;
            prediction
                .ensure_matches(&deleted_pods)
                .with_context(|| format!("scaling down to {replicas} from {before:#?}"))?;
        }
        Ok(())
    });
}

#[test]
fn explain_node_shows_group_rank_neighbors_and_blockers() {
    cost_test("neighbours", async |ns: &Namespace, belay: &Belay| {
        let test_nodes = nodes(ns, 3, 3).await?;
        wait_for_exclusive_pool(ns, &test_nodes).await?;
        let web = ns.web("web").replicas(9).grace(1).create().await?;
        web.available(SOON).await?;
        let order = order(ns, belay, &web).await?;
        let [first, second, third] = &order[..] else {
            bail!("{order:?}")
        };
        let report = explain_node(belay, second).await?;
        let rank = &report["rank"];
        ensure!(
            report["group"] == "Normal" && report["enabled"] == true && report["pods"] == 3,
            "{report:#}"
        );
        ensure!(rank["place"] == 2 && rank["of"] == 3, "{report:#}");
        ensure!(
            rank["before"]["name"] == **first && rank["after"]["name"] == **third,
            "{report:#}"
        );
        let pod_cost = ready_pods(&web)
            .await?
            .iter()
            .find(|pod| pod.node == *second)
            .map(belay_cost)
            .context("no pod")??;
        ensure!(
            rank["rank"].as_i64() == pod_cost.map(i64::from),
            "the rank is not the pod's cost {pod_cost:?}: {report:#}"
        );

        ns.kubectl([
            "annotate",
            "node",
            second,
            "karpenter.sh/do-not-disrupt=true",
        ])
        .ok()
        .await?;
        let report = explain_node(belay, second).await?;
        ensure!(
            report["group"] == "Protected" && report["rank"].is_null(),
            "{report:#}"
        );
        ensure!(
            report["because"]
                .as_str()
                .is_some_and(|why| why.contains("do-not-disrupt")),
            "{report:#}"
        );
        ns.cordon(third).await?;
        ns.eventually("the cordoned node is ranked first", SOON, async || {
            let report = explain_node(belay, third).await?;
            ensure!(
                report["group"] == "Draining" && report["rank"]["place"] == 1,
                "{report:#}"
            );
            Ok(())
        })
        .await?;
        let text = belay.run(["explain", "node", third]).await?.ok().await?;
        for expected in ["Draining", "being removed", "web", first] {
            ensure!(text.contains(expected), "no {expected:?} in\n{text}");
        }
        let exit = belay
            .run(["explain", "node", "nobody"])
            .await?
            .output()
            .await?;
        ensure!(
            exit.code == Some(1) && exit.text().contains("nobody"),
            "{exit}"
        );
        Ok(())
    });
}

/// Makes the pods appear Ready for about 7 or 14 hours, each for a different time.
///
/// Kubernetes orders pods of equal cost by the base-2 logarithm of that time. For young pods, the logarithm can change
/// between the prediction and the scale-down. These two times are hours away from the next change.
async fn backdate_readiness(ns: &Namespace, workload: &Workload) -> anyhow::Result<()> {
    for (index, pod) in (0..).zip(ready_pods(workload).await?) {
        let since = clock::now() - SignedDuration::from_mins(7 * 60 * (1 + index % 2) + index);
        let condition =
            json!({"type": "Ready", "lastTransitionTime": since.strftime("%FT%TZ").to_string()});
        let patch = json!({"status": {"conditions": [condition]}}).to_string();
        ns.kubectl([
            "patch",
            "pod",
            &pod.name,
            "--subresource=status",
            "--patch",
            &patch,
        ])
        .ok()
        .await?;
    }
    Ok(())
}

/// Waits until the nodes of earlier tests are gone.
async fn wait_for_exclusive_pool(ns: &Namespace, test_nodes: &[String]) -> anyhow::Result<()> {
    ns.eventually("no other test has nodes", PATIENCE, async || {
        let nodes: Api<Node> = Api::all(ns.client());
        let pool_selector = ListParams::default().labels(&format!("{}={}", POOL.0, POOL.1));
        let names = nodes
            .list(&pool_selector)
            .await?
            .items
            .into_iter()
            .filter_map(|node| node.metadata.name);
        let other_nodes: Vec<_> = names.filter(|name| !test_nodes.contains(name)).collect();
        ensure!(
            other_nodes.is_empty(),
            "the nodes {other_nodes:?} still exist"
        );
        Ok(())
    })
    .await
}

/// Runs `belay explain node NODE -o json`.
async fn explain_node(belay: &Belay, node: &str) -> anyhow::Result<Value> {
    let text = belay
        .run(["explain", "node", node, "-o", "json"])
        .await?
        .ok()
        .await?;
    serde_json::from_str(&text).with_context(|| format!("the output is not JSON: {text}"))
}

/// The predicted deletion order of a workload's pods, in batches. Kubernetes does not define the order within a
/// batch. The last batch may be truncated.
struct PredictedOrder(Vec<Vec<String>>);

impl PredictedOrder {
    async fn from_report(report: &Value, workload: &Workload) -> anyhow::Result<Self> {
        let set = workload
            .replica_sets()
            .await?
            .into_iter()
            .next()
            .and_then(|set| set.metadata.name);
        let set = set.context("no ReplicaSet")?;
        let workloads = report["workloads"].as_array().context("no workloads")?;
        let entry = workloads.iter().find(|found| found["replicaSet"] == set);
        let next = entry.and_then(|found| found["next"].as_array());
        let next = next.with_context(|| format!("the report omits {set}: {report:#}"))?;
        let mut batches = vec![Vec::new()];
        for removal in next {
            let pod = removal["pod"].as_str().context("no pod")?.to_owned();
            batches.last_mut().context("no batch")?.push(pod);
            if removal["interchangeable"] != true {
                batches.push(Vec::new());
            }
        }
        batches.retain(|batch| !batch.is_empty());
        ensure!(!batches.is_empty(), "no removal is predicted: {report:#}");
        Ok(Self(batches))
    }

    /// Checks that each batch was deleted completely before the next one started.
    fn ensure_matches(&self, gone: &[PodInfo]) -> anyhow::Result<()> {
        let mut gone: Vec<&str> = gone.iter().map(|pod| &*pod.name).collect();
        for batch in &self.0 {
            let count = gone.len();
            gone.retain(|pod| !batch.iter().any(|predicted| predicted == pod));
            let matched = count - gone.len();
            ensure!(
                gone.is_empty() || matched == batch.len(),
                "{gone:?} were deleted before {batch:?} in {:?}",
                self.0
            );
            if gone.is_empty() {
                return Ok(());
            }
        }
        bail!("{gone:?} were deleted in addition to {:?}", self.0)
    }
}
