//! Helpers for the ConsolidationPlan tests.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{BELAY_USER_PREFIX, Belay, Namespace};
use k8s_openapi::api::core::v1::PodSpec;
use serde_json::{Value, json};

/// Timeout for short operations on a loaded machine. The garbage collector takes up to 30 seconds to discover a kind.
pub(crate) const SOON: Duration = Duration::from_secs(90);

/// Returns chart values for Advise mode with a short planning interval.
pub(crate) fn advise() -> Value {
    json!({"consolidation": {"mode": "Advise", "interval": "1s"}})
}

/// Creates the node group `general`, with a small pod named `on-NODE` on each node.
pub(crate) async fn group(ns: &Namespace, count: usize) -> anyhow::Result<Vec<String>> {
    group_with_label(ns, count, "eks.amazonaws.com/nodegroup").await
}

/// Like [`group`], with the group's name in this label.
pub(crate) async fn group_with_label(
    ns: &Namespace,
    count: usize,
    label: &str,
) -> anyhow::Result<Vec<String>> {
    let labels = json!({label: "general", "eks-node-viewer/instance-price": "0.25",
        "node.kubernetes.io/instance-type": "m4", "topology.kubernetes.io/zone": "a"});
    let nodes = ns
        .nodes_with(count, &json!({"metadata": {"labels": labels}}))
        .await?;
    for node in &nodes {
        let container =
            json!({"name": "main", "image": "idle", "resources": {"requests": {"cpu": "100m"}}});
        let mut spec: PodSpec =
            serde_json::from_value(json!({"nodeName": node, "containers": [container]}))?;
        ns.pin(&mut spec);
        // Without the annotation, a pod that has no controller would keep its node.
        let annotations = json!({"cluster-autoscaler.kubernetes.io/safe-to-evict": "true"});
        let metadata = json!({"name": format!("on-{node}"), "annotations": annotations});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec});
        ns.apply(&pod.to_string()).await?;
    }
    Ok(nodes)
}

/// Returns the ConsolidationPlan's status. Fails if no plan is published yet.
pub(crate) async fn published(ns: &Namespace) -> anyhow::Result<Value> {
    let status = ns.get("consolidationplan", "cluster").await?["status"].take();
    ensure!(status["plannedFor"].is_string(), "{status}");
    Ok(status)
}

/// Waits until the published plan satisfies `predicate` and matches the output of `belay plan`.
pub(crate) async fn wait_for_matching_plan(
    ns: &Namespace,
    belay: &Belay,
    predicate: impl Fn(&Value) -> bool,
) -> anyhow::Result<Value> {
    ns.eventually(
        "the ConsolidationPlan matches `belay plan`",
        SOON,
        async || {
            let plan = published(ns).await?;
            ensure!(predicate(&plan), "{plan}");
            let asked: Value =
                serde_json::from_str(&belay.run(["plan", "--output=json"]).await?.ok().await?)?;
            let flags = [
                "--prices",
                "--instance-types",
                "--min-savings",
                "--deadline",
                "--group-label",
            ];
            ensure!(
                !flags.iter().any(|flag| plan.to_string().contains(flag)),
                "the plan names a flag of the CLI: {plan}"
            );
            let (mut asked, mut published_status) = (asked["status"].clone(), plan.clone());
            for status in [&mut asked, &mut published_status]
                .into_iter()
                .filter_map(Value::as_object_mut)
            {
                status.retain(|key, _| !["plannedFor", "total", "keptBy"].contains(&&**key));
                status.values_mut().for_each(remove_advice_on_settings);
            }
            ensure!(
                asked == published_status,
                "`belay plan` returned {asked}, but the ConsolidationPlan has {published_status}"
            );
            Ok(plan)
        },
    )
    .await
}

/// Removes the messages in which the CLI names a flag and the controller names a Helm value.
fn remove_advice_on_settings(value: &mut Value) {
    match value {
        Value::String(text) if text.contains("--") || text.contains("consolidation.") => {
            text.clear();
        }
        Value::Array(items) => items.iter_mut().for_each(remove_advice_on_settings),
        Value::Object(fields) => fields.values_mut().for_each(remove_advice_on_settings),
        _ => {}
    }
}

/// Counts Belay's writes of the plan and its Events in the audit log.
pub(crate) fn writes(ns: &Namespace) -> anyhow::Result<usize> {
    let belay_writes = ns.cluster().writes_by(BELAY_USER_PREFIX)?;
    Ok(belay_writes
        .iter()
        .filter(|write| {
            write.resource.contains("consolidationplans") || write.name.starts_with("cluster.")
        })
        .count())
}

/// Transfers the Lease to the other replica, and waits until it has published its plan. Killing the leader would change
/// a pod, and therefore the plan's input.
pub(crate) async fn transfer_leadership(ns: &Namespace, belay: &Belay) -> anyhow::Result<()> {
    let old_leader = belay.leader().await?;
    let new_leader = belay
        .controller_pods()
        .await?
        .into_iter()
        .find(|pod| pod.uid != old_leader.uid)
        .context("no other replica")?;
    let patch = format!(
        "--patch={}",
        json!({"spec": {"holderIdentity": new_leader.name}})
    );
    let patch_lease = [
        "patch",
        "lease/belay-controller",
        "--namespace=belay-system",
        "--type=merge",
        &patch,
    ];
    ns.cluster().kubectl(patch_lease).ok().await?;
    ns.eventually(
        "only the new leader exports plan metrics",
        SOON,
        async || {
            let has_plan =
                async |pod| anyhow::Ok(belay.metrics(pod).await?.contains("belay_plan_lanes{"));
            ensure!(has_plan(&new_leader).await? && !has_plan(&old_leader).await?);
            Ok(())
        },
    )
    .await
}
