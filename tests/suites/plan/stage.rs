//! The words of these tests.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Belay, Namespace, USERS};
use k8s_openapi::api::core::v1::PodSpec;
use serde_json::{Value, json};

/// For what takes seconds, on a machine that is busy. The garbage collector learns of a new kind within half a minute.
pub(crate) const SOON: Duration = Duration::from_secs(90);

/// Values with which no test waits a minute for a plan.
pub(crate) fn advise() -> Value {
    json!({"consolidation": {"mode": "Advise", "interval": "1s"}})
}

/// The node group `general`, with a small pod `on-NODE` on each node.
pub(crate) async fn group(ns: &Namespace, count: usize) -> anyhow::Result<Vec<String>> {
    let labels = json!({"eks.amazonaws.com/nodegroup": "general", "eks-node-viewer/instance-price": "0.25",
        "node.kubernetes.io/instance-type": "m4", "topology.kubernetes.io/zone": "a"});
    let nodes = ns.nodes_with(count, &json!({"metadata": {"labels": labels}})).await?;
    for node in &nodes {
        let container = json!({"name": "main", "image": "idle", "resources": {"requests": {"cpu": "100m"}}});
        let mut spec: PodSpec = serde_json::from_value(json!({"nodeName": node, "containers": [container]}))?;
        ns.pin(&mut spec);
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": format!("on-{node}")}, "spec": spec});
        ns.apply(&pod.to_string()).await?;
    }
    Ok(nodes)
}

/// The object's status, once it has a plan.
pub(crate) async fn published(ns: &Namespace) -> anyhow::Result<Value> {
    let status = ns.get("consolidationplan", "cluster").await?["status"].take();
    ensure!(status["plannedFor"].is_string(), "{status}");
    Ok(status)
}

/// Waits until the object has such a plan, searched to its end, and `belay plan` says the same.
pub(crate) async fn agrees(ns: &Namespace, belay: &Belay, is_it: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
    ns.eventually("the object has the answer of `belay plan`", SOON, async || {
        let plan = published(ns).await?;
        ensure!(is_it(&plan) && plan["exhausted"] == true, "{plan}");
        let asked: Value = serde_json::from_str(&belay.run(["plan", "--output=json"]).await?.ok().await?)?;
        let (mut asked, mut standing) = (asked["status"].clone(), plan.clone());
        for status in [&mut asked, &mut standing].into_iter().filter_map(Value::as_object_mut) {
            status.retain(|key, _| !["plannedFor", "total", "keptBy"].contains(&&**key));
        }
        ensure!(asked == standing, "the command says {asked}, the object {standing}");
        Ok(plan)
    })
    .await
}

/// How often Belay has written the plan or an Event about it, by the audit log.
pub(crate) fn writes(ns: &Namespace) -> anyhow::Result<usize> {
    let all = ns.cluster().writes_by(USERS)?;
    Ok(all.iter().filter(|it| it.resource.contains("consolidationplans") || it.name.starts_with("cluster.")).count())
}

/// Gives the Lease to the other replica, and waits until that has published its plan. No pod changes, as it would with a
/// leader that is killed: that would be another cluster.
pub(crate) async fn another_leads(ns: &Namespace, belay: &Belay) -> anyhow::Result<()> {
    let old = belay.leader().await?;
    let new = belay.controller_pods().await?.into_iter().find(|pod| pod.uid != old.uid).context("no other replica")?;
    let patch = format!("--patch={}", json!({"spec": {"holderIdentity": new.name}}));
    let give = ["patch", "lease/belay-controller", "--namespace=belay-system", "--type=merge", &patch];
    ns.cluster().kubectl(give).ok().await?;
    ns.eventually("the other replica has published its plan, and the old one knows of none", SOON, async || {
        let has_plan = async |pod| anyhow::Ok(belay.metrics(pod).await?.contains("belay_plan_lanes{"));
        ensure!(has_plan(&new).await? && !has_plan(&old).await?);
        Ok(())
    })
    .await
}
