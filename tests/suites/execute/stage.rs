//! Helpers shared by the `Execute` mode tests.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::karpenter::{ANNOTATION_DO_NOT_DISRUPT, Consolidation, Pool};
use belay_e2e::world::{Belay, Cluster, Namespace, Web, Workload};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

use crate::karpenter::scene::{NEVER, PATIENCE};

const TAINT: &str = "belay.dev/consolidating";
const STARTUP_TAINT: &str = "example.com/starting";
const REPLACEMENT_LABEL: &str = "belay.dev/replacement";
pub(crate) const INSTANCE_TYPE_LABEL: &str = "node.kubernetes.io/instance-type";

/// The CPU counts of the instance types that a pool can launch after [`open`]. Before that, only the largest.
pub(crate) const SIZES: [u32; 3] = [1, 2, 4];

/// The CPU count of an instance type whose pods can need several nodes of [`SIZES`].
pub(crate) const OVERSIZED: u32 = 16;

pub(crate) fn type_name(cpus: u32) -> String {
    format!("c-{cpus}x-amd64-linux")
}

/// Returns an instance type as Karpenter's kwok provider defines it.
pub(crate) fn instance_type(cpus: u32) -> Value {
    let price = f64::from(cpus) * (0.025 + 0.001 * 2.0 * f64::from(1 << 30) / 1e9);
    let requirement =
        |key: &str, value: &str| json!({"key": key, "operator": "In", "values": [value]});
    let offerings = ["a", "b", "c", "d"].map(|zone| {
        let zone = requirement("topology.kubernetes.io/zone", &format!("test-zone-{zone}"));
        json!({"Price": price, "Requirements": [requirement("karpenter.sh/capacity-type", "on-demand"), zone]})
    });
    json!({
        "name": type_name(cpus), "architecture": "amd64", "operatingSystems": ["linux"], "offerings": offerings,
        "resources": {"cpu": cpus.to_string(), "memory": format!("{}Gi", 2 * cpus), "pods": (16 * cpus).to_string()},
    })
}

/// Returns the chart values. With several pools, Belay plans each pool separately, because otherwise one command would
/// cover them all.
pub(crate) fn values(mode: &str, pools: &[&Namespace]) -> Value {
    let pools: Vec<&str> = pools.iter().map(|ns| ns.name()).collect();
    let coverage = if pools.len() > 1 {
        "NodePool"
    } else {
        "Cluster"
    };
    json!({"consolidation": {"mode": mode, "executeNodePools": pools, "instanceTypes": "types", "coverage": coverage}})
}

/// Installs Belay in `Execute` mode for the pools of these namespaces.
pub(crate) async fn install(cluster: &Cluster, pools: &[&Namespace]) -> anyhow::Result<Belay> {
    let belay = cluster.install_belay(values("Execute", pools)).await?;
    let types: Vec<Value> = SIZES
        .into_iter()
        .chain([OVERSIZED])
        .map(instance_type)
        .collect();
    create_instance_types(cluster, &types).await?;
    Ok(belay)
}

/// Creates the ConfigMap that [`values`] specifies.
pub(crate) async fn create_instance_types(
    cluster: &Cluster,
    types: &[Value],
) -> anyhow::Result<()> {
    let types = format!("--from-literal=types.json={}", json!(types));
    cluster
        .kubectl([
            "create",
            "configmap",
            "types",
            "--namespace=belay-system",
            &types,
        ])
        .ok()
        .await
        .map(drop)
}

/// Creates a pool whose new nodes keep a startup taint until the test calls [`start_nodes`].
pub(crate) async fn pool_with_startup_taint(ns: &Namespace) -> anyhow::Result<Pool<'_>> {
    let pool = Pool::create(ns, Consolidation::WhenEmptyOrUnderutilized, NEVER).await?;
    let taints = json!({"spec": {"template": {"spec": {"startupTaints": [{"key": STARTUP_TAINT, "effect": "NoSchedule"}]}}}});
    patch(ns, "nodepool", ns.name(), &taints).await?;
    Ok(pool)
}

pub(crate) fn request_cpu<'a>(web: Web<'a>, cpu: &'static str) -> Web<'a> {
    web.edit(move |deployment| {
        let spec = deployment.spec.template.spec.get_or_insert_default();
        spec.containers[0].resources =
            serde_json::from_value(json!({"requests": {"cpu": cpu}})).ok();
    })
}

/// Creates one pod in a [`pool_with_startup_taint`], on a node that is four times as large as the pod and its
/// replacement need.
pub(crate) async fn singleton(ns: &Namespace) -> anyhow::Result<(Pool<'_>, Workload)> {
    let pool = pool_with_startup_taint(ns).await?;
    let web = request_cpu(
        ns.web("web")
            .ready_after(Duration::from_secs(2))
            .pre_stop(2),
        "400m",
    )
    .create()
    .await?;
    start_nodes(ns).await?;
    web.available(PATIENCE).await?;
    pool.wait_until_initialized(1, PATIENCE).await?;
    Ok((pool, web))
}

/// Enables consolidation of a namespace's pool, and allows smaller instance types. A NodePool disruption budget stops
/// Karpenter from removing underutilized nodes, which leaves them to Belay.
pub(crate) async fn open(ns: &Namespace) -> anyhow::Result<()> {
    open_with_sizes(ns, &SIZES).await
}

/// Like [`open`], with the instance types that have these CPU counts.
pub(crate) async fn open_with_sizes(ns: &Namespace, sizes: &[u32]) -> anyhow::Result<()> {
    let mut pool_patch = sizes_patch(sizes);
    let budgets = json!([{"nodes": "100%"}, {"nodes": "0", "reasons": ["Underutilized"]}]);
    pool_patch["spec"]["disruption"] = json!({"consolidateAfter": "0s", "budgets": budgets});
    patch(ns, "nodepool", ns.name(), &pool_patch).await
}

/// Restricts a namespace's pool to the instance types that have these CPU counts.
pub(crate) async fn allow_sizes(ns: &Namespace, sizes: &[u32]) -> anyhow::Result<()> {
    patch(ns, "nodepool", ns.name(), &sizes_patch(sizes)).await
}

fn sizes_patch(sizes: &[u32]) -> Value {
    let types: Vec<String> = sizes.iter().copied().map(type_name).collect();
    json!({"spec": {"template": {"spec": {"requirements": [
        {"key": INSTANCE_TYPE_LABEL, "operator": "In", "values": types},
        {"key": "karpenter.sh/capacity-type", "operator": "In", "values": ["on-demand"]},
    ]}}}})
}

pub(crate) async fn patch(
    ns: &Namespace,
    resource: &str,
    name: &str,
    patch: &Value,
) -> anyhow::Result<()> {
    ns.kubectl([
        "patch",
        resource,
        name,
        "--type=merge",
        "-p",
        &patch.to_string(),
    ])
    .ok()
    .await
    .map(drop)
}

/// Waits for a starting node in the namespace's pool, removes its startup taint, and returns its name once it is
/// initialized or deleted.
pub(crate) async fn start_nodes(ns: &Namespace) -> anyhow::Result<String> {
    let starting = async || start_node(ns).await?.context("no starting node");
    let name = ns
        .eventually("a node is starting", PATIENCE, starting)
        .await?;
    // Karpenter adds the taint again if it repeats the node's registration, as it does after a failed status update.
    ns.eventually("the node is initialized", PATIENCE, async || {
        let nodes = ns.list("nodes").await?;
        let is_waiting = |node: &&Value| {
            let meta = &node["metadata"];
            meta["name"] == name
                && meta["deletionTimestamp"].is_null()
                && meta["labels"]["karpenter.sh/initialized"] != "true"
        };
        let Some(node) = nodes.iter().find(is_waiting) else {
            return Ok(());
        };
        if node["spec"]["taints"].to_string().contains(STARTUP_TAINT) {
            ns.kubectl(["taint", "node", &name, &format!("{STARTUP_TAINT}-")])
                .ok()
                .await?;
        }
        anyhow::bail!("{name} is not initialized")
    })
    .await?;
    Ok(name)
}

/// Like [`start_nodes`], without waiting.
pub(crate) async fn start_node(ns: &Namespace) -> anyhow::Result<Option<String>> {
    let nodes = ns.list("nodes").await?;
    let is_starting = |node: &&Value| {
        let (labels, taints) = (
            &node["metadata"]["labels"],
            node["spec"]["taints"].to_string(),
        );
        let is_not_disrupted = node["metadata"]["deletionTimestamp"].is_null()
            && !taints.contains("karpenter.sh/disrupted");
        labels["karpenter.sh/nodepool"] == ns.name()
            && labels["karpenter.sh/registered"] == "true"
            && taints.contains(STARTUP_TAINT)
            && is_not_disrupted
    };
    let Some(name) = nodes
        .iter()
        .find(is_starting)
        .and_then(|node| node["metadata"]["name"].as_str())
    else {
        return Ok(None);
    };
    ns.kubectl(["taint", "node", name, &format!("{STARTUP_TAINT}-")])
        .ok()
        .await?;
    Ok(Some(name.to_owned()))
}

/// Kills the leader with SIGKILL, and deletes its Lease so that the next leader starts immediately. The next leader
/// has no backoff state.
pub(crate) async fn kill_the_leader(ns: &Namespace, belay: &Belay) -> anyhow::Result<()> {
    belay
        .force_delete(
            &ns.eventually("a leader is elected", PATIENCE, async || {
                belay.leader().await
            })
            .await?,
        )
        .await?;
    let delete_lease = [
        "delete",
        "lease/belay-controller",
        "--namespace=belay-system",
    ];
    ns.cluster().kubectl(delete_lease).ok().await.map(drop)
}

/// Waits until a command is cleaned up and has one `ConsolidationWithdrawn` Event not in `before`. Returns its note.
pub(crate) async fn wait_for_withdrawal(
    ns: &Namespace,
    before: &[String],
) -> anyhow::Result<String> {
    ns.eventually(
        "the command is withdrawn with one Event",
        PATIENCE,
        async || {
            ensure_nothing_is_left(ns).await?;
            let mut notes = plan_event_notes(ns.cluster(), "ConsolidationWithdrawn").await?;
            notes.retain(|note| !before.contains(note));
            ensure!(notes.len() == 1, "{notes:?}");
            Ok(notes.swap_remove(0))
        },
    )
    .await
}

/// Returns the status of the ConsolidationPlan.
pub(crate) async fn status(ns: &Namespace) -> anyhow::Result<Value> {
    Ok(ns.get("consolidationplan", "cluster").await?["status"].take())
}

/// Returns the records of all running commands.
fn executions(status: &Value) -> impl Iterator<Item = &Value> {
    let concurrent = status["concurrentExecutions"]
        .as_array()
        .into_iter()
        .flatten();
    status.get("execution").into_iter().chain(concurrent)
}

/// Returns the record of the command that removes nodes from the namespace's pool, or null.
pub(crate) async fn execution(ns: &Namespace) -> anyhow::Result<Value> {
    let (status, pool) = (status(ns).await?, json!(ns.name()));
    let is_in_pool = |record: &&Value| {
        record["nodePools"]
            .as_array()
            .is_some_and(|pools| pools.contains(&pool))
    };
    Ok(executions(&status)
        .find(is_in_pool)
        .cloned()
        .unwrap_or_default())
}

/// Waits until the pool's command is in the `Launching` step and its first replacement exists. Returns the NodeClaim.
pub(crate) async fn wait_for_launching(ns: &Namespace) -> anyhow::Result<Value> {
    ns.eventually(
        "a command waits for its replacement",
        PATIENCE,
        async || {
            let record = execution(ns).await?;
            let status = status(ns).await?;
            ensure!(record["step"] == "Launching", "{status:#}");
            ns.get(
                "nodeclaim",
                record["replacements"][0]["nodeClaim"]
                    .as_str()
                    .context("no NodeClaim yet")?,
            )
            .await
        },
    )
    .await
}

/// Checks that the pool has one node, which is not `old_node`, and that nothing is left of the command.
pub(crate) async fn ensure_replaced(
    ns: &Namespace,
    pool: &Pool<'_>,
    old_node: &str,
) -> anyhow::Result<()> {
    let nodes = pool.nodes().await?;
    ensure!(
        matches!(&nodes[..], [node] if node.metadata.name.as_deref() != Some(old_node)),
        "{} nodes",
        nodes.len()
    );
    ensure_nothing_is_left(ns).await
}

/// Checks that no record, taint, label, annotation or nomination of a command remains in the cluster, and that every
/// NodeClaim has a node.
pub(crate) async fn ensure_nothing_is_left(ns: &Namespace) -> anyhow::Result<()> {
    let status = status(ns).await?;
    let records: Vec<&Value> = executions(&status).collect();
    ensure!(records.is_empty(), "{}", json!(records));
    ensure_nodes_are_clean(ns).await?;
    for pod in Api::<Pod>::all(ns.client())
        .list(&ListParams::default())
        .await?
    {
        let nominated = pod
            .status
            .as_ref()
            .and_then(|status| status.nominated_node_name.as_deref());
        ensure!(
            nominated.is_none_or(str::is_empty),
            "{} is nominated for {nominated:?}",
            pod.name_any()
        );
    }
    Ok(())
}

/// Like [`ensure_nothing_is_left`], but checks only nodes and NodeClaims, so it needs no ConsolidationPlan.
pub(crate) async fn ensure_nodes_are_clean(ns: &Namespace) -> anyhow::Result<()> {
    for object in ns.list("nodes,nodeclaims").await? {
        let (meta, taints) = (&object["metadata"], object["spec"]["taints"].to_string());
        let is_marked = !meta["labels"][REPLACEMENT_LABEL].is_null()
            || !meta["annotations"][ANNOTATION_DO_NOT_DISRUPT].is_null();
        ensure!(!is_marked && !taints.contains(TAINT), "{meta}: {taints}");
        ensure!(
            !taints.contains(STARTUP_TAINT) && meta["deletionTimestamp"].is_null(),
            "{} has not settled",
            meta["name"]
        );
        ensure!(
            object["kind"] == "Node" || object["status"]["nodeName"].is_string(),
            "{} has no node",
            meta["name"]
        );
    }
    Ok(())
}

/// Returns the notes of the ConsolidationPlan's Events with this reason.
pub(crate) async fn plan_event_notes(
    cluster: &Cluster,
    reason: &str,
) -> anyhow::Result<Vec<String>> {
    let selector =
        format!("--field-selector=involvedObject.kind=ConsolidationPlan,reason={reason}");
    let output_format = r#"--output=jsonpath={range .items[*]}{.message}{"\n"}{end}"#;
    let exit = cluster
        .kubectl([
            "get",
            "events",
            "--all-namespaces",
            &selector,
            output_format,
        ])
        .output()
        .await?;
    ensure!(exit.success(), "{exit}");
    Ok(exit.stdout().lines().map(str::to_owned).collect())
}

/// Returns the names of the NodeClaims on which `user` has performed `verb` since `since`.
pub(crate) fn written_node_claims(
    cluster: &Cluster,
    user: &str,
    verb: &str,
    since: Timestamp,
) -> anyhow::Result<Vec<String>> {
    let mut writes = cluster.writes_by(user)?;
    writes.retain(|write| {
        write.at >= since
            && write.resource == "nodeclaims"
            && write.verb == verb
            && write.code < 300
    });
    Ok(writes
        .into_iter()
        .map(|write| write.name)
        .collect::<BTreeSet<_>>()
        .into_iter()
        .collect())
}

/// Returns the node count and the hourly cost of these pools.
pub(crate) async fn nodes_and_cost(pools: &[&Pool<'_>]) -> anyhow::Result<(usize, f64)> {
    let (mut nodes, mut hourly_cost) = (0, 0.0);
    for pool in pools {
        for node in pool.nodes().await? {
            nodes += 1;
            hourly_cost += node
                .labels()
                .get("eks-node-viewer/instance-price")
                .context("a node without a price")?
                .parse::<f64>()?;
        }
    }
    Ok((nodes, hourly_cost))
}
