//! Runs the two drains of a pair, and measures them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, ensure};
use belay_e2e::audit::{self, Write};
use belay_e2e::availability::Availability;
use belay_e2e::node_agent::READY_AFTER;
use belay_e2e::world::{Namespace, PodInfo};
use jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::ABANDON_AFTER;
use super::case::{Case, DEADLINE, Placement, Rollout};
use super::scene::Scene;
use crate::detach::gitops::revert_drift;
use crate::support::{SOON, policy};

pub(super) const REQUESTS_PER_SECOND: u32 = 10;

/// The annotations that docs/operations/uninstall.md lists as remaining, and the rollout counter of Kubernetes.
const REMAINING_ANNOTATIONS: [&str; 3] =
    ["belay.dev/handovers", "belay.dev/restart", "deployment.kubernetes.io/revision"];

/// How long the pods must be unchanged before a drain's result is read. It covers the controllers' reaction time.
const QUIET: Duration = Duration::from_secs(3);

/// The time for a result to settle. Belay undoes an abandoned handover, and a ReplicaSet can be in its backoff.
const SETTLED_WITHIN: Duration = Duration::from_secs(ABANDON_AFTER + 60);

/// The results of one drain.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) is_finished: bool,
    pub(super) duration: Duration,
    pub(super) failed_requests: u64,
    pub(super) fewest_ready: usize,
    /// The number of ready pods at the end, without the surge pods of a rollout.
    pub(super) ready: usize,
    /// The difference between the most and the fewest ready pods in a domain of the spread constraint, at the end.
    pub(super) skew: usize,
    /// What remains of Belay's changes, other than what the manual lists.
    pub(super) leftover: Option<String>,
    pub(super) holds: Vec<Hold>,
}

/// How an EvictionHold ended.
#[derive(Debug)]
pub(super) struct Hold {
    pub(super) outcome: String,
    pub(super) message: String,
    pub(super) deadline: Timestamp,
    pub(super) ended_at: Option<Timestamp>,
    /// When Belay last denied the pod's eviction.
    pub(super) last_denied_at: Option<Timestamp>,
}

impl Hold {
    fn new(hold: &Value, writes: &[Write]) -> anyhow::Result<Self> {
        let (spec, status) = (&hold["spec"], &hold["status"]);
        let text = |field: &str| status[field].as_str().unwrap_or_default().to_owned();
        let time = |value: &Value| value.as_str()?.parse::<Timestamp>().ok();
        let is_denial = |write: &&Write| {
            write.resource == "pods/eviction"
                && write.message.contains("belay: ")
                && hold["metadata"]["namespace"] == *write.namespace
                && spec["victim"]["name"] == *write.name
        };
        Ok(Self {
            outcome: text("outcome"),
            message: text("message"),
            deadline: time(&status["deadline"]).or(time(&spec["deadline"])).context("the hold has no deadline")?,
            ended_at: time(&status["releasedAt"]).or(time(&status["completedAt"])),
            last_denied_at: writes.iter().filter(is_denial).map(|write| write.at).max(),
        })
    }
}

#[derive(Debug)]
pub(super) struct Pair {
    pub(super) plain: Outcome,
    pub(super) belay: Outcome,
}

pub(super) async fn run_pair(case: &Case, plain: &Namespace, protected: &Namespace) -> anyhow::Result<Pair> {
    let without_belay = async {
        plain.kubectl(["label", "namespace", plain.name(), "belay.dev/ignore=true"]).ok().await?;
        measure(case, &Scene::create(plain, case).await?).await
    };
    let with_belay = async {
        let scene = Scene::create(protected, case).await?;
        opt_in(case, protected).await?;
        measure(case, &scene).await
    };
    let (plain, belay) = tokio::try_join!(Box::pin(without_belay), Box::pin(with_belay))?;
    Ok(Pair { plain, belay })
}

async fn opt_in(case: &Case, ns: &Namespace) -> anyhow::Result<()> {
    ns.apply(&policy("web", &format!("handover: {}\nreadinessDeadlineSeconds: {DEADLINE}", case.handover))).await?;
    ns.eventually("the policy has a status", SOON, async || {
        ensure!(!ns.get("handoverpolicy", "web").await?["status"].is_null(), "it has none");
        Ok(())
    })
    .await?;
    if case.is_frozen { ns.freeze("web").await } else { Ok(()) }
}

async fn measure(case: &Case, scene: &Scene<'_>) -> anyhow::Result<Outcome> {
    let Some(healer) = case.self_healing else { return drain(case, scene).await };
    tokio::select! {
        result = revert_drift(scene.ns, case.replicas, healer.delay) => result.and(Err(anyhow!("the watch ended"))),
        result = drain(case, scene) => result,
    }
}

async fn drain(case: &Case, scene: &Scene<'_>) -> anyhow::Result<Outcome> {
    let ns = scene.ns;
    let pods = Availability::watch(ns, "web").await?;
    // A failed rollout with a lossy strategy can leave no ready pod.
    let load = if pods.min_available() > 0 { Some(ns.load("web", REQUESTS_PER_SECOND).await?) } else { None };
    if case.rollout == Rollout::InProgress {
        scene.web.roll_out("2").await?;
    }
    let audit_log = ns.cluster().control_plane().audit_log();
    let audit_offset = std::fs::metadata(&audit_log)?.len();
    let (original, started) = (user_objects(ns).await?, Instant::now());
    let is_finished = case.client.drain(ns, scene.drained_node(), &pods).await?;
    let duration = started.elapsed();
    let leftover = settle(case, scene, &pods, &original).await.err().map(|error| format!("{error:#}"));
    let failed_requests = match load {
        Some(load) => load.stop().await.failed(),
        None => 0,
    };
    let ready: Vec<PodInfo> = pods.pods().into_iter().filter(|pod| pod.ready && !pod.terminating).collect();
    let holds = ns.holds().await?;
    let writes = if holds.is_empty() { Vec::new() } else { audit::writes_since(&audit_log, audit_offset, "")?.0 };
    Ok(Outcome {
        is_finished,
        duration,
        failed_requests,
        fewest_ready: pods.min_available(),
        ready: ready.len().min(case.replicas),
        skew: skew(case, scene, &ready),
        leftover,
        holds: holds.iter().map(|hold| Hold::new(hold, &writes)).collect::<anyhow::Result<_>>()?,
    })
}

/// Waits until no pod is starting or terminating, and Belay has undone its changes.
async fn settle(case: &Case, scene: &Scene<'_>, pods: &Availability, original: &Value) -> anyhow::Result<()> {
    let mut last_change = (Vec::new(), Instant::now());
    let is_settled = async || {
        let pods = pods.pods();
        let states: Vec<_> = pods.iter().map(|pod| (pod.uid.clone(), pod.node.clone(), pod.ready)).collect();
        if states != last_change.0 {
            last_change = (states, Instant::now());
        }
        pods.iter().try_for_each(ensure_at_rest)?;
        ensure!(last_change.1.elapsed() >= QUIET, "the pods have just changed");
        let mut current = user_objects(scene.ns).await?;
        // A documented leftover: Belay cannot lower the count, and an autoscaler without metrics never does.
        if case.is_frozen && case.autoscaler_headroom.is_some() {
            current[0]["spec"]["replicas"] = original[0]["spec"]["replicas"].clone();
        }
        ensure!(current == *original, "the objects were changed from {original} to {current}");
        let sets = scene.web.replica_sets().await?;
        let desired: i32 = sets.iter().filter_map(|set| set.spec.replicas).sum();
        ensure!(desired as usize == pods.len(), "the ReplicaSets have {} of {desired} pods", pods.len());
        Ok(())
    };
    scene.ns.eventually("the drain's result to settle", SETTLED_WITHIN, is_settled).await
}

fn ensure_at_rest(PodInfo { name, pod, ready, terminating, node, .. }: &PodInfo) -> anyhow::Result<()> {
    let is_stuck = node.is_empty() || pod.annotations().get(READY_AFTER).is_some_and(|time| time == "never");
    ensure!(!terminating && (*ready || is_stuck), "pod {name} is starting or terminating");
    ensure!(pod.owner_references().iter().all(|owner| owner.kind == "ReplicaSet"), "pod {name} is detached");
    let is_belays = |key: &&String| key.starts_with("belay.dev/") || key.starts_with("cluster-autoscaler.");
    let mut keys = pod.labels().keys().chain(pod.annotations().keys()).filter(is_belays);
    let leftover = keys.find(|key| !REMAINING_ANNOTATIONS.contains(&key.as_str()));
    ensure!(leftover.is_none(), "pod {name} has {leftover:?}");
    Ok(())
}

/// Returns the parts of the Deployment and its autoscaler that Belay must not change permanently.
async fn user_objects(ns: &Namespace) -> anyhow::Result<Value> {
    let mut objects = ns.list("deployments,horizontalpodautoscalers").await?;
    for object in &mut objects {
        for path in ["/metadata/annotations", "/spec/template/metadata/annotations"] {
            if let Some(annotations) = object.pointer_mut(path).and_then(Value::as_object_mut) {
                annotations.retain(|key, _| !REMAINING_ANNOTATIONS.contains(&key.as_str()));
            }
        }
        let annotations = object["metadata"]["annotations"].as_object().cloned().unwrap_or_default();
        *object = json!({"labels": object["metadata"]["labels"], "annotations": annotations, "spec": object["spec"]});
    }
    Ok(objects.into())
}

fn skew(case: &Case, scene: &Scene<'_>, ready: &[PodInfo]) -> usize {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (node, zone) in &scene.nodes {
        let domain = match case.placement {
            Placement::Anywhere => return 0,
            Placement::ZoneSpread | Placement::PreferredZoneSpread | Placement::ZoneAntiAffinity => zone,
            Placement::HostSpread | Placement::HostAntiAffinity => node.as_str(),
        };
        *counts.entry(domain).or_default() += ready.iter().filter(|pod| pod.node == *node).count();
    }
    counts.values().max().unwrap_or(&0) - counts.values().min().unwrap_or(&0)
}
