//! Shared setup. The tests run one at a time, with one cluster and one Helm release.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::audit::Write;
use belay_e2e::clock;
use belay_e2e::world::{Belay, Cluster, Namespace, test_alone, test_on};
use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

/// Timeout for a rollout of Belay, or for writing many costs, on a loaded machine.
pub(crate) const PATIENCE: Duration = Duration::from_mins(3);

/// The `settlePeriod` in most tests. This is the minimum value.
pub(crate) const SETTLE: Duration = Duration::from_secs(1);

/// How long Belay pauses the first time that another controller writes deletion costs.
pub(crate) const STAND_DOWN: Duration = Duration::from_secs(8);

/// A node pool label that Belay recognizes, and the pool of the test nodes.
pub(crate) const POOL: (&str, &str) = ("cloud.google.com/gke-nodepool", "tests");

/// Serializes the tests.
static STAGE: Mutex<()> = Mutex::new(());

/// Runs a test exclusively, in a new namespace, with deletion costs enabled for the test nodes.
pub(crate) fn cost_test(
    name: &str,
    body: impl AsyncFnOnce(&Namespace, &Belay) -> anyhow::Result<()>,
) {
    with_values(name, on(), body);
}

/// Like [`cost_test`], with custom chart values.
pub(crate) fn with_values(
    name: &str,
    values: Value,
    body: impl AsyncFnOnce(&Namespace, &Belay) -> anyhow::Result<()>,
) {
    // A failed test poisons the lock. That is harmless, because each test installs what it needs.
    let _guard = STAGE.lock().unwrap_or_else(PoisonError::into_inner);
    test_on(&Cluster::shared("cost"), name, async |ns: &Namespace| {
        install_and_run(ns, values, body).await
    });
}

/// Like [`with_values`], on a dedicated cluster. Use this if deleting the test's pods would take too long.
pub(crate) fn on_own_cluster(
    name: &str,
    values: Value,
    body: impl AsyncFnOnce(&Namespace, &Belay) -> anyhow::Result<()>,
) {
    let _guard = STAGE.lock().unwrap_or_else(PoisonError::into_inner);
    test_alone(name, async |ns: &Namespace| {
        install_and_run(ns, values, body).await
    });
}

async fn install_and_run(
    ns: &Namespace,
    values: Value,
    body: impl AsyncFnOnce(&Namespace, &Belay) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let belay = ns.cluster().install_belay(values).await?;
    wait_until_running(ns, &belay).await?;
    body(ns, &belay).await
}

/// Returns chart values that enable deletion costs for the test nodes. Most tests share them, to avoid rollouts.
pub(crate) fn on() -> Value {
    settling_in(SETTLE)
}

/// Like [`on`], with a different settle period.
pub(crate) fn settling_in(settle: Duration) -> Value {
    json!({
        "writesPerSecond": 200,
        "deletionCost": {
            "enabled": true,
            "nodePools": [POOL.1],
            "settlePeriod": format!("{}s", settle.as_secs()),
            "standDownPeriod": format!("{}s", STAND_DOWN.as_secs()),
            "writesPerSecond": 100,
        },
    })
}

/// Returns chart values that disable all writes to pods, which is the default.
pub(crate) fn off() -> Value {
    json!({ "deletionCost": { "enabled": false } })
}

/// Waits until there is a leader, the API server can call the webhooks, and old webhook pods are gone. A terminating
/// pod can still receive requests.
pub(crate) async fn wait_until_running(ns: &Namespace, belay: &Belay) -> anyhow::Result<()> {
    ns.eventually("Belay is running", PATIENCE, async || {
        belay.leader().await?;
        for pod in belay.webhook_pods().await? {
            ensure!(
                pod.ready && !pod.terminating,
                "{} is not ready or is terminating",
                pod.name
            );
        }
        let webhooks: Api<MutatingWebhookConfiguration> = Api::all(ns.client());
        for webhook in webhooks.get("belay").await?.webhooks.into_iter().flatten() {
            let trusted = webhook
                .client_config
                .ca_bundle
                .is_some_and(|bundle| !bundle.0.is_empty());
            ensure!(
                trusted,
                "the API server does not trust {} yet",
                webhook.name
            );
        }
        Ok(())
    })
    .await
}

/// Adds nodes with capacity for `pods` pods each, round-robin across three zones.
pub(crate) async fn nodes(ns: &Namespace, count: usize, pods: u32) -> anyhow::Result<Vec<String>> {
    let capacity = json!({ "cpu": "16", "memory": "64Gi", "pods": pods.to_string() });
    let overrides =
        json!({ "metadata": { "labels": { POOL.0: POOL.1 } }, "status": { "capacity": capacity } });
    ns.nodes_with(count, &overrides).await
}

/// Sums a metric over the controller pods that are not terminating.
pub(crate) async fn counted(belay: &Belay, metric: &str, labels: &str) -> anyhow::Result<u64> {
    let mut pods = belay.controller_pods().await?;
    pods.retain(|pod| !pod.terminating);
    belay.metric_sum(&pods, metric, labels).await
}

/// Returns how many times Belay has ranked the nodes.
pub(crate) async fn passes(belay: &Belay) -> anyhow::Result<u64> {
    counted(
        belay,
        "belay_deletion_cost_passes_total",
        "result=\"Ranked\"",
    )
    .await
}

/// Waits for `count` more ranking passes. A pass needs a watch event after [`SETTLE`] has elapsed, so this keeps
/// changing an irrelevant node annotation.
pub(crate) async fn after_passes(ns: &Namespace, belay: &Belay, count: u64) -> anyhow::Result<()> {
    let nodes: Api<Node> = Api::all(ns.client());
    let pod = ns
        .pods("")
        .await?
        .into_iter()
        .find(|pod| !pod.node.is_empty())
        .context("this test has no pods")?;
    let before = passes(belay).await?;
    let mut attempt = 0;
    ns.eventually(&format!("Belay completes {count} ranking passes"), PATIENCE, async || {
        attempt += 1;
        let annotation_patch =
            json!({ "metadata": { "annotations": { "example.com/seen": format!("{before}-{attempt}") } } });
        nodes.patch(&pod.node, &PatchParams::default(), &Patch::Merge(annotation_patch)).await?;
        let completed = passes(belay).await?.saturating_sub(before);
        ensure!(completed >= count, "only {completed} passes so far");
        Ok(())
    })
    .await
}

/// Waits until the test's pods have settled and Belay has ranked the nodes again.
pub(crate) async fn wait_until_settled(ns: &Namespace, belay: &Belay) -> anyhow::Result<()> {
    wait_until_settled_for(ns, belay, SETTLE).await
}

/// Like [`wait_until_settled`], with a different settle period.
pub(crate) async fn wait_until_settled_for(
    ns: &Namespace,
    belay: &Belay,
    settle: Duration,
) -> anyhow::Result<()> {
    let pods = ns.pods("").await?;
    let youngest = pods
        .into_iter()
        .filter_map(|pod| pod.pod.metadata.creation_timestamp)
        .max();
    let youngest = youngest.context("this test has no pods")?.0;
    // Pods settle in batches, one to two settle periods after creation. Timestamps have one-second precision.
    let min_age_secs = 2 * settle.as_secs() as i64 + 1;
    ns.eventually("all pods have settled", PATIENCE, async || {
        let age = clock::now().duration_since(youngest);
        ensure!(
            age.as_secs() >= min_age_secs,
            "the youngest pod is only {age:#} old"
        );
        Ok(())
    })
    .await?;
    after_passes(ns, belay, 2).await
}

/// Returns Belay's writes in the whole cluster, oldest first. Omits Leases, token and access reviews, and dry runs
/// such as the self-probe.
pub(crate) fn all_writes(ns: &Namespace) -> anyhow::Result<Vec<Write>> {
    let mut writes = ns
        .cluster()
        .writes_by("system:serviceaccount:belay-system:")?;
    let is_ignored =
        |resource: &str| matches!(resource, "leases" | "tokenreviews" | "subjectaccessreviews");
    writes.retain(|write| !write.dry_run && !is_ignored(&write.resource));
    Ok(writes)
}
