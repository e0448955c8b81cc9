//! A group's only node is saved and deleted. A DaemonSet that is added afterwards leaves two of a new node's three GPUs.

use anyhow::ensure;
use belay_e2e::world::{Namespace, test_alone};
use serde_json::json;

use crate::fit::scene::{
    GPU, GPUS, belay, belay_json, claim_template, documents, items, node, prepare, settled, text,
    workload,
};

/// Returns the file that `--node-template` needs, and leaves the group empty.
async fn save_and_scale_to_zero(ns: &Namespace) -> anyhow::Result<String> {
    let name = node(ns, 0).await?;
    let saved = ns
        .kubectl(["get", "nodes,resourceslices", "-o", "yaml"])
        .output()
        .await?;
    ensure!(saved.success(), "{saved}");
    ns.kubectl(["delete", "nodes,resourceslices", &name])
        .ok()
        .await?;

    let groups = format!(
        "nodeGroups:\n- name: {GPU}\n  health:\n    cloudProviderTarget: 0\n    minSize: 0\n    maxSize: 5\n"
    );
    let status = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"status": groups},
        "metadata": {"name": "cluster-autoscaler-status", "namespace": "kube-system"}});
    ns.cluster()
        .kubectl(["apply", "-f", "-"])
        .stdin(&status.to_string())
        .ok()
        .await?;
    Ok(saved.stdout())
}

#[test]
fn node_that_joins_an_empty_group_matches_its_template() {
    test_alone("empty-group", async |ns: &Namespace| {
        prepare(ns).await?;
        let saved = save_and_scale_to_zero(ns).await?;
        // If the DaemonSet took no GPU, `large` would fit, and its higher priority would keep `small` Pending.
        let objects = [
            json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": "first"},
                "value": 1, "preemptionPolicy": "Never"}),
            claim_template("one", &json!({})),
            claim_template("rest", &json!({"count": GPUS - 1})),
            claim_template("all", &json!({"count": GPUS})),
            workload("monitor", None, "one", &json!({})),
            workload("small", Some(1), "rest", &json!({})),
            workload(
                "large",
                Some(1),
                "all",
                &json!({"priorityClassName": "first"}),
            ),
        ];
        ns.apply(&documents(&objects)).await?;
        settled(ns, "small", (0, 1)).await?;
        settled(ns, "large", (0, 1)).await?;

        let without_flag = belay(ns, &["template", GPU], "").await?.to_string();
        ensure!(
            without_flag.contains("node group gpu is empty"),
            "{without_flag}"
        );
        let template = belay_json(ns, &["template", GPU, "--node-template", "-"], &saved).await?;
        let daemons: Vec<_> = items(&template["templates"][0]["pods"]).collect();
        ensure!(
            matches!(*daemons, [pod] if text(&pod["pod"]).ends_with("/monitor") && items(&pod["devices"]).count() == 1),
            "{template:#}"
        );
        let fit = belay_json(
            ns,
            &["fit", "-n", ns.name(), "--node-template", "-"],
            &saved,
        )
        .await?;
        let verdicts: Vec<&str> = items(&fit["pods"])
            .map(|pod| text(&pod["verdict"]))
            .collect();
        ensure!(verdicts == ["DoesNotFit", "NeedsNewNode"], "{fit:#}");
        let cause = text(&fit["pods"][1]["pendingBecause"][0]["message"]);
        ensure!(cause.contains("minimum size to 1"), "{fit:#}");

        let name = node(ns, 1).await?;
        for app in ["monitor", "small"] {
            let (nodes, _) = settled(ns, app, (1, 0)).await?;
            ensure!(nodes.contains_key(&name), "{app} runs on {nodes:?}");
        }
        settled(ns, "large", (0, 1)).await?;
        Ok(())
    });
}
