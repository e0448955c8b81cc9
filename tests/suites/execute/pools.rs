//! Concurrent commands in different pools, and replacements that behave like the nodes of a real cloud provider.
//!
//! The cases share one cluster, and each has dedicated NodePools.

use anyhow::{Context as _, ensure};
use belay_e2e::clock;
use belay_e2e::karpenter::{Karpenter, Pool};
use belay_e2e::world::{Belay, Namespace, Workload, test_on};
use serde_json::{Value, json};

use crate::execute::stage::{
    INSTANCE_TYPE_LABEL, SIZES, create_instance_types, ensure_nothing_is_left, execution,
    instance_type, kill_the_leader, open, patch, plan_event_notes, singleton, start_nodes, status,
    type_name, values, wait_for_launching, wait_for_withdrawal,
};
use crate::execute::writes::{allow_writes, deny_writes, wait_for_denied_eviction};
use crate::karpenter::scene::{PATIENCE, cluster};

const DRA_DRIVER: &str = "gpu.example.com";
const CSI_DRIVER: &str = "disk.example.com";

/// The leader checks a running command every second.
const SEVERAL_CHECKS: usize = 3;

/// A pool with one pod on a node that is too large.
struct Oversized<'a> {
    ns: &'a Namespace,
    pool: Pool<'a>,
    web: Workload,
}

impl<'a> Oversized<'a> {
    async fn create(ns: &'a Namespace) -> anyhow::Result<Self> {
        let (pool, web) = singleton(ns).await?;
        Ok(Self { ns, pool, web })
    }

    /// Waits until the pool's command has ended, and the pod runs on the pool's only node, which is `new_node`.
    async fn wait_until_replaced_by(&self, new_node: &str) -> anyhow::Result<()> {
        let ended = async || {
            let record = execution(self.ns).await?;
            ensure!(record.is_null(), "{record}");
            Ok(())
        };
        self.ns
            .eventually("the command has ended", PATIENCE, ended)
            .await?;
        let nodes = self.pool.wait_until_initialized(1, PATIENCE).await?;
        ensure!(
            nodes == [new_node],
            "the pool has {nodes:?} instead of {new_node}"
        );
        self.web.available(PATIENCE).await?;
        ensure!(
            self.web.only_pod().await?.node == new_node,
            "the pod is not on the replacement"
        );
        Ok(())
    }
}

#[test]
fn commands_run_concurrently_and_check_the_launched_nodes() {
    let cluster = cluster();
    test_on(&cluster, "blocked", async |ns: &Namespace| {
        let _karpenter = Karpenter::start(&cluster, &[]).await?;
        let (free, drivers) = (
            cluster.namespace("free").await?,
            cluster.namespace("drivers").await?,
        );
        let price = cluster.namespace("price").await?;
        let mut values = values("Execute", &[ns, &free, &drivers, &price]);
        values["consolidation"]["maxConcurrent"] = json!(2);
        values["logLevel"] = json!("info,belay_execute_controller::validate=debug");
        let (belay, blocked, free, drivers, price) = tokio::try_join!(
            cluster.install_belay(values),
            Oversized::create(ns),
            Oversized::create(&free),
            Oversized::create(&drivers),
            Oversized::create(&price),
        )?;
        let mut types = SIZES.map(instance_type);
        for one in &mut types {
            one["resourceSlices"] =
                json!([{"driver": DRA_DRIVER, "devices": [{"name": "gpu-0"}, {"name": "gpu-1"}]}]);
        }
        create_instance_types(&cluster, &types).await?;

        blocked_drain_does_not_stall_another_pool(&blocked, &free, &belay)
            .await
            .context("concurrent commands")?;
        command_waits_for_drivers(&drivers, &belay)
            .await
            .context("late drivers")?;
        let withdrawals = plan_event_notes(&cluster, "ConsolidationWithdrawn").await?;
        ensure!(withdrawals.is_empty(), "{withdrawals:?}");
        replacement_that_saves_nothing_is_deleted(&price)
            .await
            .context("an expensive replacement")
    });
}

async fn blocked_drain_does_not_stall_another_pool(
    blocked: &Oversized<'_>,
    free: &Oversized<'_>,
    belay: &Belay,
) -> anyhow::Result<()> {
    let ns = blocked.ns;
    let (pod, _webhook) = (
        blocked.web.only_pod().await?,
        deny_writes(ns, &["Pod: evicted"]).await?,
    );
    open(ns).await?;
    wait_for_launching(ns).await?;
    let blocked_replacement = start_nodes(ns).await?;
    wait_for_denied_eviction(ns).await?;

    open(free.ns).await?;
    wait_for_launching(free.ns).await?;
    let status = status(ns).await?;
    let further = status["concurrentExecutions"].as_array().map(Vec::len);
    ensure!(
        status["execution"].is_object() && further == Some(1),
        "{status:#}"
    );
    kill_the_leader(ns, belay).await?;
    free.wait_until_replaced_by(&start_nodes(free.ns).await?)
        .await?;

    // The cleanup of the other command must not have changed this one.
    let (record, old_node) = (execution(ns).await?, ns.get("node", &pod.node).await?);
    ensure!(
        record["step"] == "Evicting" && blocked.web.only_pod().await?.name == pod.name,
        "{record}"
    );
    ensure!(
        old_node["spec"]["taints"]
            .to_string()
            .contains("belay.dev/consolidating"),
        "{old_node}"
    );
    let new_node = ns.get("node", &blocked_replacement).await?;
    ensure!(
        new_node["metadata"]["annotations"]["karpenter.sh/do-not-disrupt"] == "true",
        "{new_node}"
    );

    allow_writes(ns).await?;
    blocked.wait_until_replaced_by(&blocked_replacement).await?;
    ns.eventually("both commands are cleaned up", PATIENCE, async || {
        ensure_nothing_is_left(ns).await
    })
    .await
}

/// A node is initialized before its CSI and DRA drivers have started.
async fn command_waits_for_drivers(scene: &Oversized<'_>, belay: &Belay) -> anyhow::Result<()> {
    let ns = scene.ns;
    add_device_and_volume(scene).await?;
    let pod = scene.web.only_pod().await?;
    open(ns).await?;
    let claim = wait_for_launching(ns).await?;
    let claim = claim["metadata"]["name"]
        .as_str()
        .context("the NodeClaim has no name")?;
    let new_node = start_nodes(ns).await?;
    let ensure_waits_for = async |driver: &str| {
        let texts = ["waiting for a replacement node", new_node.as_str(), driver];
        belay
            .wait_for_log_lines(clock::now(), &texts, SEVERAL_CHECKS)
            .await?;
        let record = execution(ns).await?;
        ensure!(
            record["step"] == "Launching" && record["replacements"][0]["nodeClaim"] == claim,
            "{record}"
        );
        ensure!(
            ns.get("nodeclaim", claim).await?["metadata"]["deletionTimestamp"].is_null(),
            "{claim} is deleted"
        );
        ensure!(
            scene.web.only_pod().await?.name == pod.name,
            "the pod was evicted"
        );
        Ok(())
    };

    ns.apply(&resource_slice(&new_node).to_string()).await?;
    ensure_waits_for(CSI_DRIVER).await?;
    ns.kubectl(["delete", "resourceslice", &new_node])
        .ok()
        .await?;
    ensure_waits_for(CSI_DRIVER).await?;
    ns.apply(&csi_node(&new_node).to_string()).await?;
    ensure_waits_for(DRA_DRIVER).await?;
    ns.apply(&resource_slice(&new_node).to_string()).await?;

    scene.wait_until_replaced_by(&new_node).await?;
    ns.eventually("the command is cleaned up", PATIENCE, async || {
        ensure_nothing_is_left(ns).await
    })
    .await
}

/// Karpenter launches no node for a pod with a ResourceClaim, so the pod gets its claim after its node exists.
async fn add_device_and_volume(scene: &Oversized<'_>) -> anyhow::Result<()> {
    let (ns, node) = (scene.ns, scene.web.only_pod().await?.node);
    let request = json!({"name": "gpu", "exactly": {"deviceClassName": DRA_DRIVER}});
    let objects = json!([
        resource_slice(&node),
        csi_node(&node),
        {"apiVersion": "resource.k8s.io/v1", "kind": "DeviceClass", "metadata": {"name": DRA_DRIVER},
            "spec": {"selectors": [{"cel": {"expression": format!("device.driver == '{DRA_DRIVER}'")}}]}},
        {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaimTemplate", "metadata": {"name": "gpu"},
            "spec": {"spec": {"devices": {"requests": [request]}}}},
        {"apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver", "metadata": {"name": CSI_DRIVER},
            "spec": {"attachRequired": false}},
        {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "data"},
            "spec": {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteMany"],
                "csi": {"driver": CSI_DRIVER, "volumeHandle": "data"}}},
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"},
            "spec": {"storageClassName": "", "volumeName": "data", "accessModes": ["ReadWriteMany"],
                "resources": {"requests": {"storage": "1Gi"}}}},
    ]);
    ns.apply(&json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string())
        .await?;
    let spec = json!({
        "resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "gpu"}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
    });
    scene
        .web
        .patch(json!({"spec": {"template": {"spec": spec}}}))
        .await?;
    scene.web.available(PATIENCE).await?;
    ns.eventually("the previous pod is deleted", PATIENCE, async || {
        ensure!(scene.web.pods().await?.len() == 1, "there are several pods");
        Ok(())
    })
    .await
}

fn resource_slice(node: &str) -> Value {
    json!({"apiVersion": "resource.k8s.io/v1", "kind": "ResourceSlice", "metadata": {"name": node}, "spec": {
        "driver": DRA_DRIVER, "nodeName": node, "pool": {"name": node, "generation": 1, "resourceSliceCount": 1},
        "devices": [{"name": "gpu-0"}, {"name": "gpu-1"}],
    }})
}

fn csi_node(node: &str) -> Value {
    json!({"apiVersion": "storage.k8s.io/v1", "kind": "CSINode", "metadata": {"name": node},
        "spec": {"drivers": [{"name": CSI_DRIVER, "nodeID": node, "allocatable": {"count": 25}}]}})
}

/// A provider can launch a more expensive node than planned, as when a reservation falls back to on-demand. The kwok
/// provider has no reservations, so the test labels the replacement with the old node's instance type.
async fn replacement_that_saves_nothing_is_deleted(scene: &Oversized<'_>) -> anyhow::Result<()> {
    let (ns, pod) = (scene.ns, scene.web.only_pod().await?);
    open(ns).await?;
    let claim = wait_for_launching(ns).await?;
    let claim = claim["metadata"]["name"]
        .as_str()
        .context("the NodeClaim has no name")?;
    let registered = async || {
        let claim = ns.get("nodeclaim", claim).await?;
        claim["status"]["nodeName"]
            .as_str()
            .map(str::to_owned)
            .context("the NodeClaim has no node")
    };
    let new_node = ns
        .eventually("the replacement has registered", PATIENCE, registered)
        .await?;
    let labels = json!({"metadata": {"labels": {INSTANCE_TYPE_LABEL: type_name(4)}}});
    // The NodeClaim is first, because Karpenter copies its labels to the node if it repeats the registration.
    patch(ns, "nodeclaim", claim, &labels).await?;
    patch(ns, "node", &new_node, &labels).await?;
    start_nodes(ns).await?;

    let note = wait_for_withdrawal(ns, &[]).await?;
    ensure!(note.contains("(ReplacementChanged)"), "{note}");
    ensure!(
        scene.pool.wait_until_initialized(1, PATIENCE).await? == [&*pod.node],
        "the node was replaced"
    );
    ensure!(
        scene.web.only_pod().await?.name == pod.name,
        "the pod was replaced"
    );
    Ok(())
}
