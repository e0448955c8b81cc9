//! Karpenter expires a node of a workload that has one pod in each zone, so that no replacement fits beside the old pod.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::karpenter::{Consolidation, Karpenter, Pool};
use belay_e2e::world::{Namespace, Workload, test_on};
use serde_json::json;

use crate::karpenter::scene::{NEVER, PATIENCE, cluster};
use crate::support::hold_of;

const ZONE: &str = "topology.kubernetes.io/zone";

/// Two of the zones that the kwok provider offers.
const ZONES: [&str; 2] = ["test-zone-a", "test-zone-b"];

/// The hold is expected to last 30 seconds. Its timeout is 10 minutes.
const RELEASED_WITHIN: Duration = Duration::from_mins(2);

async fn one_pod_in_each_zone(ns: &Namespace) -> anyhow::Result<Workload> {
    let web = ns
        .web("web")
        .replicas(2)
        .grace(1)
        .annotation("belay.dev/handover", "Auto");
    let web = web.edit(|deployment| {
        let zones = json!({"matchExpressions": [{"key": ZONE, "operator": "In", "values": ZONES}]});
        let apart = json!({"topologyKey": ZONE, "labelSelector": {"matchLabels": {"app": "web"}}});
        let affinity = json!({
            "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [zones]}},
            "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [apart]},
        });
        let spec = deployment.spec.template.spec.get_or_insert_default();
        spec.affinity = serde_json::from_value(affinity).ok();
    });

    let web = web.create().await?;
    web.available(PATIENCE).await?;
    Ok(web)
}

/// Makes Karpenter launch a node in another pool, in a free zone. That node never registers.
async fn start_endless_launch(ns: &Namespace) -> anyhow::Result<()> {
    let class = json!({"apiVersion": "karpenter.kwok.sh/v1alpha1", "kind": "KWOKNodeClass",
        "metadata": {"name": "stuck"}, "spec": {"nodeRegistrationDelay": "1h"}});
    let pool = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "stuck"},
        "spec": {"template": {"spec": {
            "nodeClassRef": {"group": "karpenter.kwok.sh", "kind": "KWOKNodeClass", "name": "stuck"},
            "requirements": [{"key": ZONE, "operator": "In", "values": ["test-zone-c"]}],
            "taints": [{"key": "stuck", "effect": "NoSchedule"}]}}}});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "stuck"},
        "spec": {"nodeSelector": {"karpenter.sh/nodepool": "stuck"}, "tolerations": [{"key": "stuck", "operator": "Exists"}],
            "containers": [{"name": "main", "image": "stuck"}]}});
    let objects = json!({"apiVersion": "v1", "kind": "List", "items": [class, pool, pod]});
    ns.apply(&objects.to_string()).await?;

    ns.eventually("the other pool has a NodeClaim", PATIENCE, async || {
        let claims = ns.list("nodeclaims.karpenter.sh").await?;
        ensure!(
            claims
                .iter()
                .any(|claim| claim["metadata"]["labels"]["karpenter.sh/nodepool"] == "stuck")
        );
        Ok(())
    })
    .await
}

/// Karpenter expires a node by deleting its NodeClaim (`nodeclaim/expiration`).
async fn expire(ns: &Namespace, node: &str) -> anyhow::Result<()> {
    let claims = ns.list("nodeclaims.karpenter.sh").await?;
    let name = claims
        .iter()
        .find(|claim| claim["status"]["nodeName"] == node)
        .and_then(|claim| claim["metadata"]["name"].as_str())
        .with_context(|| format!("node {node} has no NodeClaim"))?;
    ns.kubectl(["delete", "nodeclaim", name, "--wait=false"])
        .ok()
        .await
        .map(drop)
}

#[test]
fn launch_in_another_pool_does_not_keep_the_hold() {
    let cluster = cluster();
    test_on(&cluster, "anti-affinity", async |ns: &Namespace| {
        let _karpenter = Karpenter::start(&cluster, &[]).await?;
        cluster.install_belay(json!({})).await?;
        let pool = Pool::create(ns, Consolidation::WhenEmptyOrUnderutilized, NEVER).await?;
        let web = one_pod_in_each_zone(ns).await?;
        pool.wait_until_initialized(2, PATIENCE).await?;
        start_endless_launch(ns).await?;

        let victim = web.pods().await?.pop().context("no pod")?;
        expire(ns, &victim.node).await?;

        ns.eventually("the hold is released", RELEASED_WITHIN, async || {
            let status = hold_of(ns, &victim).await?["status"].take();
            let names_cause = status["message"]
                .as_str()
                .is_some_and(|message| message.contains("own pod anti-affinity"));
            ensure!(status["outcome"] == "Failed" && names_cause, "{status}");
            Ok(())
        })
        .await?;
        ns.eventually("the pod is replaced", PATIENCE, async || {
            let pods = web.pods().await?;
            let ready = pods
                .iter()
                .filter(|pod| pod.ready && pod.node != victim.node);
            ensure!(ready.count() == 2, "{pods:?}");
            Ok(())
        })
        .await
    });
}
