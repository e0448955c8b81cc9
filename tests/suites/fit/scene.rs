//! Helpers for the fit tests: a node group with a simulated GPU driver, and the CLI.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::node_agent::IDLE_IMAGE;
use belay_e2e::tools::{Exit, Tool};
use belay_e2e::world::{Namespace, merge};
use serde_json::{Value, json};

/// Timeout for controllers and the scheduler on a loaded machine.
pub(crate) const SOON: Duration = Duration::from_mins(1);

/// The node group, and the DeviceClass of its devices.
pub(crate) const GPU: &str = "gpu";

/// GPUs per node.
pub(crate) const GPUS: usize = 3;

/// CPUs per node.
pub(crate) const CPUS: i64 = 4;

const DRIVER: &str = "gpu.example.com";

/// A startup taint that keeps other pods off a new node until the DaemonSet pods have their devices.
const STARTUP_TAINT: &str = "test.belay.dev/starting";

/// Creates the DeviceClass, a LimitRange with default CPU and memory, and a RuntimeClass with 500m CPU of overhead.
pub(crate) async fn prepare(ns: &Namespace) -> anyhow::Result<()> {
    let objects = [
        json!({"apiVersion": "resource.k8s.io/v1", "kind": "DeviceClass", "metadata": {"name": GPU},
            "spec": {"selectors": [{"cel": {"expression": format!("device.driver == {DRIVER:?}")}}]}}),
        json!({"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": "sandbox"},
            "handler": "sandbox", "overhead": {"podFixed": {"cpu": "500m", "memory": "128Mi"}}}),
        json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "defaults"},
            "spec": {"limits": [{"type": "Container", "defaultRequest": {"cpu": "1"}, "default": {"memory": "256Mi"}}]}}),
    ];
    ns.apply(&documents(&objects)).await?;
    ns.kubectl([
        "label",
        "namespace",
        ns.name(),
        "resource.kubernetes.io/admin-access=true",
    ])
    .ok()
    .await
    .map(drop)
}

/// Joins objects into one multi-document YAML string.
pub(crate) fn documents(objects: &[Value]) -> String {
    objects
        .iter()
        .map(Value::to_string)
        .collect::<Vec<_>>()
        .join("\n---\n")
}

/// Returns a ResourceClaimTemplate for one GPU, with `overrides` merged into its request.
pub(crate) fn claim_template(name: &str, overrides: &Value) -> Value {
    let mut exactly = json!({"deviceClassName": GPU});
    merge(&mut exactly, overrides);
    json!({"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaimTemplate", "metadata": {"name": name},
        "spec": {"spec": {"devices": {"requests": [{"name": "card", "exactly": exactly}]}}}})
}

/// Returns a Deployment, or a DaemonSet if `replicas` is `None`. Its pods use the ResourceClaimTemplate `claim`, and
/// `overrides` is merged into their spec.
pub(crate) fn workload(
    name: &str,
    replicas: Option<usize>,
    claim: &str,
    overrides: &Value,
) -> Value {
    let keys = ["test.belay.dev/namespace"]
        .into_iter()
        .chain(replicas.is_none().then_some(STARTUP_TAINT));
    let mut pod = json!({
        "containers": [{"name": "main", "image": IDLE_IMAGE}],
        "tolerations": keys.map(|key| json!({"key": key, "operator": "Exists"})).collect::<Vec<_>>(),
        "resourceClaims": [{"name": GPU, "resourceClaimTemplateName": claim}],
    });
    merge(&mut pod, overrides);
    let mut object = json!({"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": name}, "spec": {
        "selector": {"matchLabels": {"app": name}}, "template": {"metadata": {"labels": {"app": name}}, "spec": pod}}});
    if let Some(replicas) = replicas {
        merge(
            &mut object,
            &json!({"kind": "Deployment", "spec": {"replicas": replicas}}),
        );
    }
    object
}

/// Adds a node to the group, and removes its startup taint when it has `daemons` DaemonSet pods.
pub(crate) async fn node(ns: &Namespace, daemons: usize) -> anyhow::Result<String> {
    let taints = json!([
        {"key": "test.belay.dev/namespace", "value": ns.name(), "effect": "NoSchedule"},
        {"key": STARTUP_TAINT, "effect": "NoSchedule"},
    ]);
    let machine = json!({
        "metadata": {"labels": {"eks.amazonaws.com/nodegroup": GPU, "node.kubernetes.io/instance-type": "g3"}},
        "spec": {"taints": taints},
        "status": {"capacity": {"cpu": CPUS.to_string(), "memory": "16Gi", "pods": "20"}},
    });
    let name = ns
        .nodes_with(1, &machine)
        .await?
        .pop()
        .context("no node was created")?;
    let device = |number| json!({"name": format!("gpu-{number}"), "capacity": {"memory": {"value": "80Gi"}}});
    let slice = json!({"apiVersion": "resource.k8s.io/v1", "kind": "ResourceSlice", "metadata": {"name": name}, "spec": {
        "driver": DRIVER, "nodeName": name, "pool": {"name": name, "generation": 1, "resourceSliceCount": 1},
        "devices": (0..GPUS).map(device).collect::<Vec<_>>()}});
    ns.apply(&slice.to_string()).await?;
    ns.eventually(
        &format!("{name} has {daemons} DaemonSet pods"),
        SOON,
        async || {
            let pod_count = ns
                .pods("")
                .await?
                .into_iter()
                .filter(|pod| pod.node == name)
                .count();
            ensure!(pod_count >= daemons, "the node has only {pod_count} pods");
            Ok(())
        },
    )
    .await?;
    ns.kubectl(["taint", "node", &name, &format!("{STARTUP_TAINT}-")])
        .ok()
        .await?;
    Ok(name)
}

/// Waits until a workload has the given numbers of running and unschedulable pods. Returns the running pod count per
/// node, and the names of the unschedulable pods.
pub(crate) async fn settled(
    ns: &Namespace,
    app: &str,
    (running, unschedulable_count): (usize, usize),
) -> anyhow::Result<(BTreeMap<String, usize>, Vec<String>)> {
    ns.eventually(
        &format!("{running} pods of {app} run and {unschedulable_count} are unschedulable"),
        SOON,
        async || {
            let (mut nodes, mut pending) = (BTreeMap::new(), Vec::new());
            for pod in ns.pods(&format!("app={app}")).await? {
                let mut conditions = pod
                    .pod
                    .status
                    .iter()
                    .flat_map(|status| status.conditions.iter().flatten());
                if pod.ready {
                    *nodes.entry(pod.node).or_default() += 1;
                } else if conditions.any(|one| one.reason.as_deref() == Some("Unschedulable"))
                    && has_claims(&pod.pod)
                {
                    pending.push(pod.name);
                }
            }
            ensure!(
                (nodes.values().sum(), pending.len()) == (running, unschedulable_count),
                "running {nodes:?}, pending {pending:?}"
            );
            Ok((nodes, pending))
        },
    )
    .await
}

/// Returns whether the pod's ResourceClaims exist. Until then, the pod is unschedulable for that reason.
fn has_claims(pod: &k8s_openapi::api::core::v1::Pod) -> bool {
    pod.status
        .as_ref()
        .is_some_and(|status| status.resource_claim_statuses.is_some())
}

/// Returns the items of a JSON array.
pub(crate) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Returns a JSON string, or an empty string for other values.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Parses a quantity into thousandths. Returns 0 if it is absent.
#[expect(
    clippy::expect_used,
    reason = "an amount that cannot be parsed fails the test"
)]
pub(crate) fn milli(amount: &Value) -> i64 {
    const UNITS: [(&str, i64); 8] = [
        ("m", 1),
        ("k", 1_000_000),
        ("M", 1_000_000_000),
        ("G", 1_000_000_000_000),
        ("Ki", 1000 << 10),
        ("Mi", 1000 << 20),
        ("Gi", 1000 << 30),
        ("Ti", 1000 << 40),
    ];
    let amount = amount.as_str().unwrap_or("0");
    let with_unit = UNITS
        .iter()
        .find_map(|(suffix, factor)| Some((amount.strip_suffix(suffix)?, *factor)));
    let (number, factor) = with_unit.unwrap_or((amount, 1000));
    number
        .parse::<i64>()
        .expect("a whole number with a known unit")
        * factor
}

/// Runs the CLI as cluster administrator, with `input` on standard input.
pub(crate) async fn belay(ns: &Namespace, args: &[&str], input: &str) -> anyhow::Result<Exit> {
    let cluster = ns.cluster();
    let tool = Tool::new(
        cluster.control_plane().spawner().clone(),
        &cluster.belay_binary().await?,
        args,
    );
    tool.env("KUBECONFIG", cluster.kubeconfig())
        .stdin(input)
        .output()
        .await
}

/// Like [`belay`], but returns the parsed JSON output.
pub(crate) async fn belay_json(
    ns: &Namespace,
    args: &[&str],
    input: &str,
) -> anyhow::Result<Value> {
    let exit = belay(ns, &[args, &["-o", "json"]].concat(), input).await?;
    ensure!(exit.success(), "{exit}");
    serde_json::from_str(&exit.stdout()).with_context(|| format!("the output is not JSON: {exit}"))
}
