//! Runs the two upgrades of a case, and measures them.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::ensure;
use belay_e2e::node_agent::IDLE_IMAGE;
use belay_e2e::world::{Cluster, Namespace};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::{Namespace as NamespaceObject, Node, Pod};
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

use super::belay_drain::BelayDrain;
use super::case::{Case, Interference, Trait, Workload};
use super::scene::{self, Scene, poll};
use crate::support::SOON;

/// The annotations that docs/operations/uninstall.md lists as remaining, and the rollout counter of Kubernetes.
const REMAINING_ANNOTATIONS: [&str; 3] = [
    "belay.dev/handovers",
    "belay.dev/restart",
    "deployment.kubernetes.io/revision",
];

/// The time from the start of a step to a user's writes. A handover has started by then, and has usually not finished.
const WRITE_AFTER: Duration = Duration::from_secs(6);

/// How long a step waits for displaced pods.
const STEP_WAIT: Duration = Duration::from_secs(30);

/// How long the pods must be unchanged before the final state is read. It covers the controllers' reaction time.
const QUIET: Duration = Duration::from_secs(5);

/// The time for the final state to settle. The hold of a canceled drain ends after `abandonAfter`, which is 6 minutes.
const SETTLED_WITHIN: Duration = Duration::from_mins(7);

/// How Belay protects the second upgrade of a pair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protection {
    /// The webhook holds the evictions of `kubectl drain`.
    Installed,
    /// Like `Installed`, but the namespace has the default policy instead of HandoverPolicies.
    DefaultPolicy,
    /// `belay drain` replaces `kubectl drain`, and nothing is installed.
    DrainCommand,
}

/// The results of one upgrade.
#[derive(Clone, Debug, Default)]
pub(super) struct Outcome {
    pub(super) steps: Vec<Step>,
    /// In the order of the case's workloads.
    pub(super) workloads: Vec<Measurement>,
    /// The errors of Helm and of server-side apply.
    pub(super) failed_writes: Vec<String>,
    /// Why the final state is not at rest, or how it differs from the state without Belay.
    pub(super) leftover: Option<String>,
    /// The policies that were not protected, and the last state of each hold.
    pub(super) notes: BTreeMap<String, String>,
    /// The workloads whose handover made `belay drain` exit with code 5.
    pub(super) stalled: BTreeSet<String>,
    /// The output of each run of `belay drain`.
    pub(super) transcript: Vec<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) drains: Vec<Drain>,
    /// The summed outage of all workloads until the next step.
    pub(super) outage: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Drain {
    pub(super) is_finished: bool,
    pub(super) duration: Duration,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Measurement {
    /// The total time without a ready pod.
    pub(super) outage: Duration,
    pub(super) fewest_ready: usize,
    pub(super) finally_ready: usize,
    pub(super) timeline: String,
}

impl Outcome {
    pub(super) fn outage(&self) -> Duration {
        self.workloads.iter().map(|workload| workload.outage).sum()
    }

    pub(super) fn drains(&self) -> impl Iterator<Item = &Drain> {
        self.steps.iter().flat_map(|step| &step.drains)
    }
}

#[derive(Debug)]
pub(super) struct Pair {
    pub(super) plain: Outcome,
    pub(super) belay: Outcome,
}

pub(super) async fn run_pair(
    cluster: &Cluster,
    case: &Case,
    protection: Protection,
) -> anyhow::Result<Pair> {
    let plain = scene::namespace(cluster, &format!("plain-{}", case.name)).await?;
    let protected = scene::namespace(cluster, &format!("belay-{}", case.name)).await?;
    let pair = Box::pin(run_in(case, protection, &plain, &protected));
    let pair = if case
        .workloads
        .iter()
        .any(|workload| workload.has(Trait::PodAffinity))
    {
        let spare = scene::namespace(cluster, &format!("spare-{}", case.name)).await?;
        let pair = tokio::select! {
            pair = pair => pair,
            Err(error) = wake_scheduler(&spare) => Err(error),
        };
        spare.clean_up().await;
        pair
    } else {
        pair.await
    };
    tokio::join!(plain.clean_up(), protected.clean_up());
    pair
}

/// Cordons and uncordons an unused node forever.
///
/// kube-scheduler does not retry a pod when the last pod that its affinity selects is deleted, but does when any node is
/// uncordoned. Without this, an upgrade would profit from the other cases only if it ran while they did.
async fn wake_scheduler(ns: &Namespace) -> anyhow::Result<Infallible> {
    let (name, nodes) = (ns.nodes(1).await?.remove(0), Api::<Node>::all(ns.client()));
    let (mut interval, mut is_cordoned) = (tokio::time::interval(Duration::from_secs(1)), false);
    loop {
        interval.tick().await;
        is_cordoned = !is_cordoned;
        let patch = Patch::Merge(json!({"spec": {"unschedulable": is_cordoned}}));
        nodes.patch(&name, &PatchParams::default(), &patch).await?;
    }
}

async fn run_in(
    case: &Case,
    protection: Protection,
    plain: &Namespace,
    protected: &Namespace,
) -> anyhow::Result<Pair> {
    label_namespace(plain, "belay.dev/ignore").await?;
    if protection == Protection::DefaultPolicy {
        label_namespace(protected, "belay.dev/protect").await?;
    }

    let without_belay = async {
        let scene = Scene::create(plain, case, protection).await?;
        let mut outcome = upgrade(&scene).await?;
        settle(&scene, &mut outcome, None).await?;
        let expected = final_state(&scene).await?;
        change_replicas(&scene, &mut outcome).await;
        anyhow::Ok((outcome, expected))
    };
    let with_belay = async {
        let scene = Scene::create(protected, case, protection).await?;
        if protection == Protection::DrainCommand {
            let outcome = upgrade_with_belay_drain(&scene).await?;
            return Ok((scene, outcome));
        }
        let unprotected = match protection {
            Protection::Installed => scene.opt_in().await?,
            _ => Vec::new(),
        };
        let mut outcome = upgrade(&scene).await?;
        outcome
            .notes
            .extend(unprotected.into_iter().map(|line| (line.clone(), line)));
        anyhow::Ok((scene, outcome))
    };
    let ((plain, expected), (scene, mut belay)) =
        tokio::try_join!(Box::pin(without_belay), Box::pin(with_belay))?;
    settle(&scene, &mut belay, Some(&expected)).await?;
    change_replicas(&scene, &mut belay).await;
    Ok(Pair { plain, belay })
}

async fn label_namespace(ns: &Namespace, key: &str) -> anyhow::Result<()> {
    let label = Patch::Merge(json!({"metadata": {"labels": {key: "true"}}}));
    Api::<NamespaceObject>::all(ns.client())
        .patch(ns.name(), &PatchParams::default(), &label)
        .await?;
    Ok(())
}

async fn upgrade(scene: &Scene<'_>) -> anyhow::Result<Outcome> {
    let mut outcome = Outcome::default();
    scene.pods.iter().for_each(|pods| pods.reset());
    for (index, nodes) in scene.case.steps.iter().enumerate() {
        if scene.case.waits_for_pods {
            // An upgrade tool continues after its wait. The judge reports pods that remain unready.
            let _ = poll(STEP_WAIT, async || scene.ensure_ready()).await;
        }
        close_step(scene, &mut outcome);
        let drains = try_join_all(nodes.iter().map(|&node| maintain(scene, node)));
        let (drains, failed_writes) =
            tokio::try_join!(drains, write_during_drain(scene, index == 0))?;
        outcome.steps.push(Step {
            drains,
            outage: Duration::ZERO,
        });
        outcome.failed_writes.extend(failed_writes);
        note_holds(scene, &mut outcome).await?;
    }
    Ok(outcome)
}

async fn upgrade_with_belay_drain(scene: &Scene<'_>) -> anyhow::Result<Outcome> {
    let mut outcome = Outcome::default();
    scene.pods.iter().for_each(|pods| pods.reset());
    let mut command = BelayDrain::start(scene).await?;
    for (index, node) in scene.case.steps.concat().into_iter().enumerate() {
        command.wait_for("Cordoned", node).await?;
        close_step(scene, &mut outcome);
        let (drain, failed_writes) =
            tokio::try_join!(command.follow(node), write_during_drain(scene, index == 0))?;
        outcome.steps.push(Step {
            drains: vec![drain],
            outage: Duration::ZERO,
        });
        outcome.failed_writes.extend(failed_writes);
    }
    command.finish(&mut outcome).await?;
    Ok(outcome)
}

/// Assigns the outage since the last step started to that step.
fn close_step(scene: &Scene<'_>, outcome: &mut Outcome) {
    let total: Duration = scene.pods.iter().map(|pods| pods.outage()).sum();
    if let Some((last, earlier)) = outcome.steps.split_last_mut() {
        last.outage = total.saturating_sub(earlier.iter().map(|step| step.outage).sum());
    }
}

/// Drains a node with kubectl, and uncordons it after its maintenance.
async fn maintain(scene: &Scene<'_>, node: usize) -> anyhow::Result<Drain> {
    let limit = scene.case.limit.duration();
    let kubectl = scene
        .ns
        .drain(
            &scene.nodes[node],
            &[&format!("--timeout={}s", limit.as_secs())],
        )
        .await?;
    let exit = kubectl.exit(limit + SOON).await?;
    ensure!(exit.success() || exit.took >= limit, "{exit}");
    if exit.success() {
        tokio::time::sleep(scene.case.maintenance).await;
    }
    scene
        .patch_node(node, json!({"spec": {"unschedulable": false}}))
        .await?;
    Ok(Drain {
        is_finished: exit.success(),
        duration: exit.took,
    })
}

/// Makes the writes of users and appliers during a step. Returns the errors of the appliers.
async fn write_during_drain(scene: &Scene<'_>, is_first_step: bool) -> anyhow::Result<Vec<String>> {
    let interference = scene.case.interference.filter(|_| is_first_step);
    if interference.is_none() && !scene.case.workloads.iter().any(Workload::has_applier) {
        return Ok(Vec::new());
    }
    tokio::time::sleep(WRITE_AFTER).await;
    match interference {
        Some(Interference::BadRollout) => scene.start_bad_rollout(&scene.case.workloads[0]).await?,
        Some(Interference::Cordon(node)) => {
            scene
                .patch_node(node, json!({"spec": {"unschedulable": true}}))
                .await?;
        }
        None => {}
    }
    Ok(reapply(scene, 0).await)
}

/// Checks that the appliers can still change the replica count.
async fn change_replicas(scene: &Scene<'_>, outcome: &mut Outcome) {
    outcome.failed_writes.extend(reapply(scene, 1).await);
}

/// Applies the workloads that have an applier again. A Helm release gets a new image. Returns the errors.
async fn reapply(scene: &Scene<'_>, added_replicas: usize) -> Vec<String> {
    let mut errors = Vec::new();
    for workload in scene
        .case
        .workloads
        .iter()
        .filter(|workload| workload.has_applier())
    {
        let edit = |spec: &mut Value| {
            spec["replicas"] = json!(workload.nodes.len() + added_replicas);
            if workload.has(Trait::Helm) {
                spec["template"]["spec"]["containers"][0]["image"] =
                    json!(format!("{IDLE_IMAGE}:2"));
            }
        };
        errors.extend(
            scene
                .deploy(workload, edit)
                .await
                .err()
                .map(|error| format!("{error:#}")),
        );
    }
    errors
}

async fn note_holds(scene: &Scene<'_>, outcome: &mut Outcome) -> anyhow::Result<()> {
    for hold in scene.holds().await? {
        let paths = [
            "/metadata/creationTimestamp",
            "/spec/victim/name",
            "/spec/reason",
            "/status/method",
            "/status/reason",
            "/status/outcome",
            "/status/releasedAt",
            "/status/message",
        ];
        let fields: Vec<&str> = paths
            .iter()
            .filter_map(|path| hold.pointer(path)?.as_str())
            .collect();
        outcome.notes.insert(
            fields[..fields.len().min(2)].join(" "),
            format!("hold {}", fields.join(" ")),
        );
    }
    Ok(())
}

/// Waits until the pods are at rest and the final state is the expected one. Then completes the outcome.
async fn settle(
    scene: &Scene<'_>,
    outcome: &mut Outcome,
    expected: Option<&Value>,
) -> anyhow::Result<()> {
    let mut last_change = (Vec::new(), Instant::now());
    let is_settled = async || {
        let pods: Vec<_> = scene.pods.iter().flat_map(|pods| pods.pods()).collect();
        let states: Vec<_> = pods
            .iter()
            .map(|pod| (pod.uid.clone(), pod.node.clone(), pod.ready))
            .collect();
        if states != last_change.0 {
            last_change = (states, Instant::now());
        }
        scene.ensure_ready()?;
        ensure!(
            pods.iter().all(|pod| !pod.terminating),
            "a pod is terminating"
        );
        ensure!(last_change.1.elapsed() >= QUIET, "the pods keep changing");
        let Some(expected) = expected else {
            return ensure_rolled_out(scene);
        };
        let current = final_state(scene).await?;
        for (key, value) in current.as_object().into_iter().flatten() {
            ensure!(
                *value == expected[key],
                "{key} is {value}, but {} without Belay",
                expected[key]
            );
        }
        Ok(())
    };
    outcome.leftover = poll(SETTLED_WITHIN, is_settled)
        .await
        .err()
        .map(|error| format!("{error:#}"));
    close_step(scene, outcome);
    let measurements = scene.pods.iter().map(|pods| Measurement {
        outage: pods.outage(),
        fewest_ready: pods.min_available(),
        finally_ready: pods.available(),
        timeline: pods.timeline(),
    });
    outcome.workloads = measurements.collect();
    note_holds(scene, outcome).await
}

/// Fails while the rollout of a Helm upgrade has a surge pod.
fn ensure_rolled_out(scene: &Scene<'_>) -> anyhow::Result<()> {
    for (workload, pods) in scene
        .workloads()
        .filter(|(workload, _)| workload.has(Trait::Helm))
    {
        ensure!(
            pods.pods().len() == workload.nodes.len(),
            "the rollout of {} has not finished",
            workload.name
        );
    }
    Ok(())
}

/// Returns everything that Belay must not change permanently, in a form that is the same in both namespaces.
async fn final_state(scene: &Scene<'_>) -> anyhow::Result<Value> {
    let mut state = json!({});
    for mut object in scene
        .ns
        .list("deployments,statefulsets,horizontalpodautoscalers")
        .await?
    {
        for path in [
            "/metadata/annotations",
            "/spec/template/metadata/annotations",
        ] {
            if let Some(annotations) = object.pointer_mut(path).and_then(Value::as_object_mut) {
                annotations.retain(|key, _| !REMAINING_ANNOTATIONS.contains(&key.as_str()));
            }
        }
        let metadata = &object["metadata"];
        let annotations = metadata["annotations"]
            .as_object()
            .cloned()
            .unwrap_or_default();
        state[format!("{} {}", object["kind"], metadata["name"])] = json!({"labels": metadata["labels"], "annotations": annotations, "spec": object["spec"]});
    }
    for (workload, pods) in scene.workloads() {
        let mut summaries: Vec<String> = pods
            .pods()
            .iter()
            .map(|pod| describe_pod(&pod.pod))
            .collect();
        summaries.sort();
        state[format!("the list of pods of {}", workload.name)] = json!(summaries);
    }
    let holds = scene.holds().await?;
    state["the number of open holds"] = json!(
        holds
            .iter()
            .filter(|hold| hold["status"]["outcome"].is_null())
            .count()
    );
    Ok(serde_json::from_str(
        &state.to_string().replace(scene.ns.name(), "namespace"),
    )?)
}

/// Returns the kinds of a pod's owners, and the keys of its labels and annotations.
fn describe_pod(pod: &Pod) -> String {
    let owners = pod
        .owner_references()
        .iter()
        .map(|owner| owner.kind.as_str());
    let keys = pod
        .labels()
        .keys()
        .chain(pod.annotations().keys())
        .map(String::as_str);
    // The other tool's webhook marks each pod that any client has updated.
    let keys =
        keys.filter(|key| !REMAINING_ANNOTATIONS.contains(key) && !key.starts_with("example.com/"));
    owners.chain(keys).collect::<Vec<_>>().join(" ")
}
