//! DaemonSets use two of a node's three GPUs, and one DaemonSet has no pod yet. Three pending pods need three nodes.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use belay_e2e::node_agent::IDLE_IMAGE;
use belay_e2e::world::{Namespace, test_alone};
use serde_json::{Value, json};

use crate::fit::scene::{
    CPUS, GPU, GPUS, belay, belay_json, claim_template, documents, items, milli, node, prepare,
    settled, text, workload,
};

/// The kinds that a dump must contain to give the same results as the live cluster.
const KINDS: &str = "nodes,pods,namespaces,daemonsets,limitranges,runtimeclasses,priorityclasses,resourceslices,\
    resourceclaims,resourceclaimtemplates,deviceclasses";

/// The resources that a pod uses on a node.
#[derive(Debug, PartialEq, Eq)]
struct Usage {
    cpu: i64,
    memory: i64,
    /// Claim, request, driver and admin access. Omits the device name, which depends on the scheduling order.
    devices: Vec<(String, String, String, bool)>,
}

fn device(claim: &Value, allocation: &Value) -> (String, String, String, bool) {
    (
        text(claim).into(),
        text(&allocation["request"]).into(),
        text(&allocation["driver"]).into(),
        allocation["adminAccess"] == true,
    )
}

/// Returns the pods of a node template.
fn predicted(template: &Value) -> BTreeMap<String, Usage> {
    let pods = items(&template["pods"]).map(|pod| {
        let devices = items(&pod["devices"])
            .map(|one| device(&one["claim"], one))
            .collect();
        let (cpu, memory) = (
            milli(&pod["requests"]["cpu"]),
            milli(&pod["requests"]["memory"]),
        );
        (
            text(&pod["pod"]).to_owned(),
            Usage {
                cpu,
                memory,
                devices,
            },
        )
    });
    pods.collect()
}

/// Returns the DaemonSet pods on a node.
async fn daemon_set_pods(ns: &Namespace, node: &str) -> anyhow::Result<BTreeMap<String, Usage>> {
    let (pods, claims) = (ns.list("pods").await?, ns.list("resourceclaims").await?);
    let mut usage_by_pod = BTreeMap::new();
    for pod in pods.iter().filter(|pod| pod["spec"]["nodeName"] == node) {
        let owner = &pod["metadata"]["ownerReferences"][0];
        let requested = |name: &str| {
            let containers = items(&pod["spec"]["containers"])
                .map(|one| milli(&one["resources"]["requests"][name]));
            containers.sum::<i64>() + milli(&pod["spec"]["overhead"][name])
        };
        let mut devices = Vec::new();
        for status in items(&pod["status"]["resourceClaimStatuses"]) {
            let claim = claims
                .iter()
                .find(|claim| claim["metadata"]["name"] == status["resourceClaimName"]);
            let results =
                &claim.context("a claim is gone")?["status"]["allocation"]["devices"]["results"];
            devices.extend(items(results).map(|result| device(&status["name"], result)));
        }
        if owner["kind"] == "DaemonSet" {
            let usage = Usage {
                cpu: requested("cpu"),
                memory: requested("memory"),
                devices,
            };
            usage_by_pod.insert(format!("{}/{}", ns.name(), text(&owner["name"])), usage);
        }
    }
    Ok(usage_by_pod)
}

/// Creates one full node and three pending pods.
async fn set_up(ns: &Namespace) -> anyhow::Result<()> {
    prepare(ns).await?;
    let large_gpu_selector =
        "device.capacity['gpu.example.com'].memory.compareTo(quantity('40Gi')) >= 0";
    let small_spec = json!({"containers": [{"name": "main", "image": IDLE_IMAGE, "resources": {"limits": {"cpu": "100m"}}}]});
    let objects = [
        claim_template(
            "one",
            &json!({"selectors": [{"cel": {"expression": large_gpu_selector}}]}),
        ),
        claim_template(
            "all",
            &json!({"allocationMode": "All", "adminAccess": true}),
        ),
        workload("monitor", None, "one", &small_spec),
        workload("exporter", None, "all", &small_spec),
        workload(
            "elsewhere",
            None,
            "one",
            &json!({"nodeSelector": {"kubernetes.io/os": "windows"}}),
        ),
        // The API server rejects this DaemonSet's pods until the ServiceAccount exists.
        workload(
            "late",
            None,
            "one",
            &json!({"serviceAccountName": "late", "runtimeClassName": "sandbox"}),
        ),
    ];
    ns.apply(&documents(&objects)).await?;
    node(ns, 2).await?;
    ns.apply(&workload("train", Some(5), "one", &json!({})).to_string())
        .await?;
    for (app, pods) in [("train", (2, 3)), ("monitor", (1, 0)), ("exporter", (1, 0))] {
        settled(ns, app, pods).await?;
    }
    Ok(())
}

/// Runs a command on the live cluster, a snapshot and a kubectl dump. Checks that the results match, and returns one.
async fn run_on_all_sources(ns: &Namespace, command: &str) -> anyhow::Result<Value> {
    let live = belay_json(ns, &[command], "").await?;
    ensure!(
        live["unread"] == json!([]) && live["unpredictable"] == json!([]),
        "{live:#}"
    );
    let snapshot = belay(ns, &["snapshot"], "").await?.stdout();
    let dump = ns
        .cluster()
        .kubectl(["get", KINDS, "-A", "-o", "yaml"])
        .output()
        .await?
        .stdout();
    for (from, input) in [("a snapshot", snapshot), ("a dump", dump)] {
        let mut result = belay_json(ns, &[command, "--from", "-"], &input).await?;
        if from == "a dump" {
            // A dump does not show which kinds have no objects.
            result["unread"] = json!([]);
            // It also does not show that the other namespaces have no pods.
            if let Some(warnings) = result.get_mut("warnings").and_then(Value::as_array_mut) {
                let is_about_namespace = |warning: &Value| {
                    warning["reason"] == "PartialInput"
                        && text(&warning["message"]).contains(ns.name())
                };
                warnings.retain(|warning| !is_about_namespace(warning));
            }
        }
        ensure!(
            result == live,
            "from {from}: {result:#}\nfrom the cluster: {live:#}"
        );
    }
    Ok(live)
}

#[test]
fn new_nodes_match_the_predicted_template_and_count() {
    test_alone("fresh", async |ns: &Namespace| {
        set_up(ns).await?;
        let templates = run_on_all_sources(ns, "template").await?;
        let template = &templates["templates"][0];
        let missing: Vec<_> = items(&template["pods"])
            .filter(|pod| pod["missing"] == true)
            .collect();
        ensure!(
            matches!(*missing, [pod] if text(&pod["pod"]).ends_with("/late")),
            "{template:#}"
        );
        let expected = predicted(template);
        let free = items(&template["devices"])
            .filter(|device| device["free"] == true)
            .count();
        ensure!(expected.len() == 3 && free == GPUS - 2, "{template:#}");

        let fit = run_on_all_sources(ns, "fit").await?;
        let pods = items(&fit["pods"]).filter(|pod| text(&pod["pod"]).contains("/train-"));
        let placements: Vec<&str> = pods.map(|pod| text(&pod["on"])).collect();
        ensure!(
            placements == ["gpu (new 1)", "gpu (new 2)", "gpu (new 3)"],
            "{fit:#}"
        );
        ensure!(
            fit["freshNodes"][0]["nodePool"] == GPU && fit["freshNodes"][0]["count"] == 3,
            "{fit:#}"
        );

        ns.kubectl(["create", "serviceaccount", "late"])
            .ok()
            .await?;
        for added in 1..=3 {
            let name = node(ns, expected.len()).await?;
            let (nodes, _) = settled(ns, "train", (2 + added, 3 - added)).await?;
            ensure!(nodes.get(&name) == Some(&1), "{nodes:?}");
            let actual = daemon_set_pods(ns, &name).await?;
            ensure!(
                actual == expected,
                "{name} has {actual:#?}\nexpected {expected:#?}"
            );
            let free_cpu = CPUS * 1000 - actual.values().map(|usage| usage.cpu).sum::<i64>();
            ensure!(
                milli(&template["free"]["cpu"]) == free_cpu,
                "the node has {free_cpu}m CPU free: {template:#}"
            );
            let fit = belay_json(ns, &["fit"], "").await?;
            let still_needed = fit["freshNodes"][0]["count"].as_u64().unwrap_or_default();
            ensure!(
                still_needed == 3 - added as u64,
                "after adding {added} nodes: {fit:#}"
            );
        }
        Ok(())
    });
}
