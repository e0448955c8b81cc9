//! One upgrade on its own control plane.

use std::collections::{BTreeSet, HashSet};
use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use belay_e2e::api_proxy::ApiProxy;
use belay_e2e::availability::Availability;
use belay_e2e::clock;
use belay_e2e::world::{Cluster, Namespace, Options};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Node, Pod, PodSpec};
use kube::Api;
use kube::api::{Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use crate::workloads::{self, NODES, OPEN, Workload, ZONE};

const MAINTENANCE: Duration = Duration::from_secs(30);
const SETUP_WITHIN: Duration = Duration::from_mins(5);
const UPGRADE_WITHIN: Duration = Duration::from_hours(1);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Copy)]
pub(crate) enum Tool {
    /// A loop of `kubectl drain`, the maintenance and `kubectl uncordon`, for this many nodes at once.
    Kubectl(usize),
    /// `belay drain` with this `--parallel`.
    Belay(&'static str),
}

/// What happened to one workload.
pub(crate) struct Effect {
    pub(crate) outage: Duration,
    pub(crate) fewest_ready: usize,
    /// The number of pods that were created.
    pub(crate) moves: usize,
    /// The number of pods that share a node with an earlier replica at the end.
    pub(crate) colocated: usize,
}

pub(crate) struct Outcome {
    pub(crate) duration: Duration,
    /// The number of API requests that `belay drain` sent, including reads. Those of kubectl are not counted.
    pub(crate) requests: Option<usize>,
    /// In the order of the workloads.
    pub(crate) effects: Vec<Effect>,
}

pub(crate) fn measure(tool: Tool, workloads: &[Workload]) -> anyhow::Result<Outcome> {
    let cluster = Cluster::start(Options::default())?;
    cluster.block_on(Box::pin(async {
        let ns = cluster.namespace("upgrade").await?;
        let (nodes, watches) = create(&ns, workloads).await?;
        let mut seen = vec![HashSet::new(); workloads.len()];
        let started = Instant::now();
        let requests = tokio::select! {
            result = upgrade(&ns, tool, &nodes) => result?,
            never = record_pods(&watches, &mut seen) => match never {},
        };
        let duration = started.elapsed();

        await_ready(&ns, workloads, &watches).await?;
        let effects =
            workloads
                .iter()
                .zip(&watches)
                .zip(seen)
                .map(|((workload, watch), mut seen)| {
                    let pods: Vec<_> = watch
                        .pods()
                        .into_iter()
                        .filter(|pod| !pod.terminating)
                        .collect();
                    seen.extend(pods.iter().map(|pod| pod.uid.clone()));
                    Effect {
                        outage: watch.outage(),
                        fewest_ready: watch.min_available(),
                        moves: seen.len() - workload.nodes.len(),
                        colocated: pods.len()
                            - pods
                                .iter()
                                .map(|pod| &pod.node)
                                .collect::<BTreeSet<_>>()
                                .len(),
                    }
                });
        Ok(Outcome {
            duration,
            requests,
            effects: effects.collect(),
        })
    }))
}

async fn create(
    ns: &Namespace,
    workloads: &[Workload],
) -> anyhow::Result<(Vec<String>, Vec<Availability>)> {
    let mut nodes = Vec::new();
    for index in 0..NODES {
        let capacity =
            json!({"cpu": workloads::cpus(index).to_string(), "memory": "64Gi", "pods": "110"});
        let labels = json!({ZONE: workloads::zone(index)});
        nodes.extend(
            ns.nodes_with(
                1,
                &json!({"metadata": {"labels": labels}, "status": {"capacity": capacity}}),
            )
            .await?,
        );
    }
    let mut pinned = PodSpec::default();
    ns.pin(&mut pinned);
    let objects = workloads
        .iter()
        .flat_map(|workload| workload.objects(ns.name(), &nodes, &json!(pinned.tolerations)));
    let items: Vec<Value> = objects.chain([workloads::agent()]).collect();
    ns.apply(&json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string())
        .await?;
    let mut watches = Vec::new();
    for workload in workloads {
        let watch = Availability::watch(ns, &workload.name).await?;
        let all_pods = async || {
            Some(watch.pods())
                .filter(|pods| pods.len() == workload.nodes.len())
                .context("too few pods")
        };
        let mut pods = ns
            .eventually("the pods exist", SETUP_WITHIN, all_pods)
            .await?;
        pods.sort_by(|one, other| one.name.cmp(&other.name));
        for (pod, node) in pods.iter().zip(&workload.nodes) {
            let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": pod.name},
                "target": {"kind": "Node", "name": nodes[*node]}});
            ns.api::<Pod>()
                .create_subresource::<_, Value>(
                    "binding",
                    &pod.name,
                    &PostParams::default(),
                    &binding,
                )
                .await?;
        }
        watches.push(watch);
    }
    for node in &nodes {
        let patch = Patch::Merge(json!({"metadata": {"labels": {OPEN: "true"}}}));
        Api::<Node>::all(ns.client())
            .patch(node, &PatchParams::default(), &patch)
            .await?;
    }
    await_ready(ns, workloads, &watches).await?;
    watches.iter().for_each(Availability::reset);
    Ok((nodes, watches))
}

async fn await_ready(
    ns: &Namespace,
    workloads: &[Workload],
    watches: &[Availability],
) -> anyhow::Result<()> {
    ns.eventually("all pods are ready", SETUP_WITHIN, async || {
        for (workload, watch) in workloads.iter().zip(watches) {
            ensure!(
                watch.available() == workload.nodes.len(),
                "{} has too few ready pods",
                workload.name
            );
        }
        Ok(())
    })
    .await
}

async fn record_pods(watches: &[Availability], seen: &mut [HashSet<String>]) -> Infallible {
    loop {
        for (watch, seen) in watches.iter().zip(&mut *seen) {
            seen.extend(watch.pods().into_iter().map(|pod| pod.uid));
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Upgrades the nodes. For Belay, returns the number of its API requests.
async fn upgrade(ns: &Namespace, tool: Tool, nodes: &[String]) -> anyhow::Result<Option<usize>> {
    match tool {
        Tool::Kubectl(at_once) => {
            let steps = stream::iter(nodes).map(async |node| {
                let exit = ns.drain(node, &[]).await?.exit(UPGRADE_WITHIN).await?;
                ensure!(exit.success(), "{exit}");
                tokio::time::sleep(MAINTENANCE).await;
                ns.uncordon(node).await
            });
            steps.buffer_unordered(at_once).try_collect::<()>().await?;
            Ok(None)
        }
        Tool::Belay(parallel) => upgrade_with_belay(ns, parallel, nodes).await.map(Some),
    }
}

async fn upgrade_with_belay(
    ns: &Namespace,
    parallel: &str,
    nodes: &[String],
) -> anyhow::Result<usize> {
    let selector = format!("{OPEN}=true");
    let exec = format!("sleep {}", MAINTENANCE.as_secs());
    let args = [
        "drain",
        "-l",
        &selector,
        "--exec",
        &exec,
        "--parallel",
        parallel,
        "--yes",
        "--accept",
        "restarts",
    ];
    let proxy = ApiProxy::start(ns.cluster(), &ns.cluster().kubeconfig()).await?;
    let running = ns
        .cluster()
        .tool(&ns.cluster().belay_binary().await?, args)
        .env("KUBECONFIG", proxy.kubeconfig())
        .start()
        .await?;

    let leases = Api::<Lease>::namespaced(ns.client(), "kube-node-lease");
    let started = Instant::now();
    while running.is_running() && started.elapsed() < UPGRADE_WITHIN {
        let lines = running.lines();
        let has = |node: &str, event: &str| {
            lines
                .iter()
                .any(|line| line.text.ends_with(&format!(" {node} {event}")))
        };
        // A kubelet renews its Lease as soon as it starts. The simulated one does that only every 10 seconds.
        // The uncordon shows that Belay has seen this renewal. Later ones arrive at the usual interval.
        for node in nodes
            .iter()
            .filter(|node| has(node, "ExecFinished") && !has(node, "Uncordoned"))
        {
            let patch = Patch::Merge(json!({"spec": {"renewTime": clock::micro_time()}}));
            leases.patch(node, &PatchParams::default(), &patch).await?;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    let exit = running.exit(POLL_INTERVAL * 40).await?;
    eprintln!("{exit}");
    ensure!(exit.success(), "belay drain failed");
    Ok(proxy.requests())
}
