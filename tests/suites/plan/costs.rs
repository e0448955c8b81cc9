//! Scale-downs follow the plan.

use anyhow::ensure;
use belay_e2e::world::{Namespace, test_alone};
use serde_json::json;

use crate::plan::stage::{SOON, advise, published};

const COST: &str = "controller.kubernetes.io/pod-deletion-cost";

async fn create_priced_node(ns: &Namespace, price: &str) -> anyhow::Result<String> {
    let labels =
        json!({"eks.amazonaws.com/nodegroup": "general", "eks-node-viewer/instance-price": price});
    Ok(ns
        .nodes_with(1, &json!({"metadata": {"labels": labels}}))
        .await?
        .swap_remove(0))
}

/// Returns the deletion costs of a node's pods that are not terminating.
async fn costs(ns: &Namespace, node: &str) -> anyhow::Result<Vec<i32>> {
    let pods = ns.list("pods").await?;
    let node_pods = pods.iter().filter(|pod| {
        pod["spec"]["nodeName"] == node && pod["metadata"]["deletionTimestamp"].is_null()
    });
    node_pods
        .map(|pod| {
            Ok(pod["metadata"]["annotations"][COST]
                .as_str()
                .unwrap_or("0")
                .parse()?)
        })
        .collect()
}

#[test]
fn scale_down_empties_planned_node_even_if_fuller() {
    test_alone("plan-costs", async |ns: &Namespace| {
        let expensive = create_priced_node(ns, "9").await?;
        let web = ns.web("web").replicas(8).grace(1).create().await?;
        web.available(SOON).await?;
        let cheap = create_priced_node(ns, "0.25").await?;
        ns.kubectl(["scale", "deployment/web", "--replicas=9"])
            .ok()
            .await?;
        web.available(SOON).await?;

        let mut values = advise();
        values["deletionCost"] = json!({"enabled": true, "settlePeriod": "1s"});
        let belay = ns.cluster().install_belay(values).await?;
        ns.eventually("the pods on the node that the plan removes have the lowest costs", SOON, async || {
            ensure!(published(ns).await?["target"]["steps"][0]["nodes"] == json!([expensive]));
            let (expensive_node_costs, cheap_node_costs) = (costs(ns, &expensive).await?, costs(ns, &cheap).await?);
            ensure!(
                expensive_node_costs.len() == 8
                    && cheap_node_costs.len() == 1
                    && expensive_node_costs.iter().max() < cheap_node_costs.iter().min(),
                "costs on the expensive node: {expensive_node_costs:?}, on the cheap node: {cheap_node_costs:?}"
            );
            Ok(())
        })
        .await?;
        let explained = belay
            .run(["explain", "node", &expensive])
            .await?
            .ok()
            .await?;
        ensure!(
            explained.contains("the consolidation plan would remove the node"),
            "{explained}"
        );

        ns.kubectl(["scale", "deployment/web", "--replicas=1"])
            .ok()
            .await?;
        ns.eventually(
            "the node that the plan removes is empty",
            SOON,
            async || {
                ensure!(
                    costs(ns, &expensive).await?.is_empty() && costs(ns, &cheap).await?.len() == 1
                );
                Ok(())
            },
        )
        .await
    });
}
