//! Pods get their deletion cost in the same write that binds them to a node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::watching::{Change, changes};
use belay_e2e::world::{Belay, Namespace, PodInfo, Web, Workload, merge};
use futures::StreamExt as _;
use k8s_openapi::api::core::v1::{Pod, PodSchedulingGate};
use kube::api::{Patch, PatchParams};
use kube::runtime::watcher;
use parking_lot::Mutex;
use serde_json::json;
use tokio_util::task::AbortOnDropHandle;

use crate::busy_support::{COST, mark, written_pods};
use crate::cost::stage::{PATIENCE, nodes, settling_in, wait_until_settled_for, with_values};
use crate::cost::values::{belay_cost, cost, only_on, ranked_in_order, ready_pods, resize};
use crate::cost::zones::over_zones;
use crate::support::SOON;

/// The `settlePeriod` in these tests. It covers the time that a loaded machine needs to bind a pod and make it
/// Ready. A pod that takes longer is treated as down.
const LONG_SETTLE: Duration = Duration::from_secs(8);

/// The API server's metric for bindings that it allowed because the webhook did not respond.
const FAILED_OPEN: &str =
    "apiserver_admission_webhook_fail_open_count{name=\"binding.cost.belay.dev\"";

#[test]
fn new_pods_need_no_patch_after_binding() {
    with_long_settle("bind", async |ns: &Namespace, belay: &Belay| {
        let order = ranked_nodes(ns, belay).await?;
        let web = ensure_scale_ups_need_no_patch(ns, belay, ns.web("web")).await?;
        ranked_in_order(ns, &web, &order.iter().collect::<Vec<_>>()).await?;
        ensure_scale_ups_need_no_patch(ns, belay, over_zones(ns.web("spread")))
            .await
            .map(drop)
    });
}

#[test]
fn binding_keeps_the_cost_from_the_pod_template() {
    with_long_settle("template", async |ns: &Namespace, belay: &Belay| {
        ranked_nodes(ns, belay).await?;
        let writes_before = written_pods(ns)?.len();
        let web = ns
            .web("web")
            .replicas(3)
            .grace(1)
            .pod_annotation(COST, "42")
            .create()
            .await?;
        web.available(SOON).await?;
        wait_until_settled_for(ns, belay, LONG_SETTLE).await?;
        for pod in ready_pods(&web).await? {
            ensure!(cost(&pod) == 42, "{} has cost {}", pod.name, cost(&pod));
            ensure!(
                crate::busy_support::record(&pod)?.is_empty(),
                "{} has a record",
                pod.name
            );
        }
        let patched = written_pods(ns)?.split_off(writes_before);
        ensure!(patched.is_empty(), "Belay patched the pods {patched:?}");
        Ok(())
    });
}

#[test]
fn long_pending_pods_need_no_patch_after_binding() {
    with_long_settle("bind-late", async |ns: &Namespace, belay: &Belay| {
        ranked_nodes(ns, belay).await?;
        let binds = Binds::start(ns, belay).await?;
        gated(ns.web("web")).create().await?;
        gated(over_zones(ns.web("spread"))).create().await?;
        let pending_pods = ns
            .eventually("all pods wait for a node", SOON, async || {
                let mut pods = ns.pods("app in (web, spread)").await?;
                pods.retain(|pod| pod.node.is_empty());
                ensure!(
                    pods.len() == 12,
                    "{} pods are unscheduled, expected 12",
                    pods.len()
                );
                Ok(pods)
            })
            .await?;
        // Wait until all pods have settled, so that the gated pods are no longer treated as new.
        wait_until_settled_for(ns, belay, LONG_SETTLE).await?;
        for pod in pending_pods {
            let patch = Patch::Json::<()>(serde_json::from_value(
                json!([{ "op": "remove", "path": "/spec/schedulingGates" }]),
            )?);
            ns.api::<Pod>()
                .patch(&pod.name, &PatchParams::default(), &patch)
                .await?;
        }
        for name in ["web", "spread"] {
            wait_until_bound(ns, &Workload::named(ns, name)).await?;
        }
        binds.ensure_costs_set_at_binding(ns, belay, 12).await
    });
}

/// Runs a test with a long settle period and one webhook replica. A loaded API server alternates between replicas,
/// and a replica does not know about concurrent bindings that another replica handles.
fn with_long_settle(name: &str, body: impl AsyncFnOnce(&Namespace, &Belay) -> anyhow::Result<()>) {
    let mut values = settling_in(LONG_SETTLE);
    merge(&mut values, &json!({ "webhook": { "replicas": 1 } }));
    with_values(name, values, body);
}

/// Scales a workload up by many pods and by one pod, and checks that Belay patches no pod after binding.
async fn ensure_scale_ups_need_no_patch(
    ns: &Namespace,
    belay: &Belay,
    web: Web<'_>,
) -> anyhow::Result<Workload> {
    let binds = Binds::start(ns, belay).await?;
    let workload = web.replicas(9).grace(1).create().await?;
    wait_until_bound(ns, &workload).await?;
    for replicas in [10, 18] {
        resize(ns, &workload, replicas).await?;
        wait_until_bound(ns, &workload).await?;
    }
    binds.ensure_costs_set_at_binding(ns, belay, 18).await?;
    Ok(workload)
}

/// Adds a scheduling gate to the pods.
fn gated(web: Web<'_>) -> Web<'_> {
    web.replicas(6).grace(1).edit(|deployment| {
        let gate = PodSchedulingGate {
            name: "test.belay.dev/later".into(),
        };
        deployment
            .spec
            .template
            .spec
            .get_or_insert_default()
            .scheduling_gates = Some(vec![gate]);
    })
}

/// Creates three nodes in three zones, and returns them in rank order. Their pod counts differ enough that a few
/// more pods do not change the order.
async fn ranked_nodes(ns: &Namespace, belay: &Belay) -> anyhow::Result<Vec<String>> {
    let nodes = nodes(ns, 3, 110).await?;
    for (index, node) in nodes.iter().enumerate() {
        let name = format!("base-{}", index + 1);
        let base = only_on(ns.web(&name).replicas(4 + 12 * index as i32).grace(1), node)
            .create()
            .await?;
        base.available(SOON).await?;
    }
    wait_until_settled_for(ns, belay, LONG_SETTLE).await?;
    let bases = ["base-1", "base-2", "base-3"].map(|name| Workload::named(ns, name));
    ns.eventually(
        "the nodes are ranked by their numbers of pods",
        PATIENCE,
        async || {
            let mut ranks = Vec::new();
            for base in &bases {
                let pods = ready_pods(base).await?;
                ranks.push(belay_cost(pods.first().context("no pod")?)?);
            }
            ensure!(ranks.is_sorted_by(|one, next| one < next), "{ranks:?}");
            Ok(())
        },
    )
    .await?;
    Ok(nodes)
}

/// Waits until all pods of a workload are bound and Ready.
async fn wait_until_bound(ns: &Namespace, workload: &Workload) -> anyhow::Result<()> {
    ns.eventually(
        &format!("all pods of {} are bound", workload.name()),
        SOON,
        async || ready_pods(workload).await.map(drop),
    )
    .await
}

/// The history of a namespace's pods since they were bound.
struct Binds {
    /// Every deletion cost that each pod had, in order.
    cost_history: Arc<Mutex<BTreeMap<String, Vec<Option<String>>>>>,
    writes_before: usize,
    failed_open_before: u64,
    stamped_before: u64,
    _task: AbortOnDropHandle<()>,
}

impl Binds {
    /// Starts recording.
    async fn start(ns: &Namespace, belay: &Belay) -> anyhow::Result<Self> {
        let cost_history: Arc<Mutex<BTreeMap<String, Vec<Option<String>>>>> = Arc::default();
        let (recorded, pods) = (cost_history.clone(), ns.api::<Pod>());
        let task = ns.cluster().runtime().spawn(async move {
            let mut changes = std::pin::pin!(changes::<Pod>(pods, watcher::Config::default()));
            while let Some(change) = changes.next().await {
                let Change::Applied(pod) = change else {
                    continue;
                };
                let pod = PodInfo::from(pod);
                if pod.node.is_empty() {
                    continue;
                }
                let value = mark(&pod, COST);
                let mut histories = recorded.lock();
                let history = histories.entry(pod.name).or_default();
                if history.last() != Some(&value) {
                    history.push(value);
                }
            }
        });
        Ok(Self {
            cost_history,
            writes_before: written_pods(ns)?.len(),
            failed_open_before: failed_open(ns).await?,
            stamped_before: stamped(belay).await?,
            _task: AbortOnDropHandle::new(task),
        })
    }

    /// Checks that `count` pods were bound, and that each got its final deletion cost at binding.
    async fn ensure_costs_set_at_binding(
        &self,
        ns: &Namespace,
        belay: &Belay,
        count: u64,
    ) -> anyhow::Result<()> {
        wait_until_settled_for(ns, belay, LONG_SETTLE).await?;
        let patched = written_pods(ns)?.split_off(self.writes_before);
        let cost_history = self.cost_history.lock().clone();
        let changed: Vec<_> = patched
            .iter()
            .map(|pod| (pod, cost_history.get(pod)))
            .collect();
        let failed_open_count = failed_open(ns).await? - self.failed_open_before;
        ensure!(
            failed_open_count == 0,
            "{failed_open_count} pods were bound without a response from Belay, and patched: {changed:?}"
        );
        ensure!(
            patched.is_empty(),
            "{} of {count} pods were patched after binding: {changed:?}",
            patched.len()
        );
        let stamped = stamped(belay).await? - self.stamped_before;
        ensure!(
            stamped == count,
            "only {stamped} of {count} pods got their cost at binding"
        );
        for (pod, history) in cost_history {
            ensure!(
                matches!(&history[..], [Some(_)]),
                "expected one cost on {pod} since binding, got {history:?}"
            );
        }
        Ok(())
    }
}

/// Returns how many bindings the API server allowed because the webhook did not respond.
async fn failed_open(ns: &Namespace) -> anyhow::Result<u64> {
    let metrics = ns
        .cluster()
        .kubectl(["get", "--raw", "/metrics"])
        .ok()
        .await?;
    let mut sum = 0;
    for line in metrics.lines().filter(|line| line.starts_with(FAILED_OPEN)) {
        sum += line
            .rsplit(' ')
            .next()
            .unwrap_or_default()
            .parse::<u64>()
            .with_context(|| format!("bad metric: {line}"))?;
    }
    Ok(sum)
}

/// Returns how many pods got a deletion cost from the webhook at binding.
async fn stamped(belay: &Belay) -> anyhow::Result<u64> {
    belay
        .metric_sum(
            &belay.webhook_pods().await?,
            "belay_deletion_cost_stamps_total",
            "",
        )
        .await
}
