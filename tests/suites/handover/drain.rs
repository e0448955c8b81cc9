//! Drains with `handover: Scale`. A surge pod starts first, the drained pods are removed, and the replica count is
//! restored.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::clock;
use belay_e2e::world::{Expected, Namespace, policy};
use jiff::SignedDuration;
use serde_json::{Value, json};

use crate::handover::scene::{Scene, handed_over, only_node, spread, web};
use crate::handover::stage::handover;
use crate::handover::surge::{PATIENCE, up_and_back, written_by_belay};
use crate::support::{
    SOON, deletion_requested_at, events_with, hold_in_phase, holds, ready_since, timestamp,
};

const SCALE: &str = "handover: Scale";

#[test]
fn drained_pod_is_replaced_and_removed_by_scale_down() {
    handover("one-of-three", async |ns: &Namespace| {
        ns.nodes(3).await?;
        let scene = Scene::create(
            spread(web(ns, 3).ready_after(Duration::from_secs(3))),
            SCALE,
        )
        .await?;
        ns.nodes(1).await?;
        let node = scene.pods.first().context("no pod")?.node.clone();
        let [victim] = scene.original_pods_on(&[&node])[..] else {
            anyhow::bail!("expected exactly one pod on {node}")
        };
        let victim = victim.clone();
        let drain = ns.drain(&node, &["--timeout=120s"]).await?;
        let denial = drain.line("admission webhook", SOON).await?;
        ensure!(
            denial
                .text
                .contains(&format!("belay: holding {}", victim.name)),
            "{}",
            denial.text
        );
        let exit = drain.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");

        handed_over(ns, &victim).await?;
        let final_pods = scene.at_rest().await?;
        scene.ensure_moved(&final_pods, &[&node])?;
        let peak_pods = scene.availability.max_non_terminating();
        ensure!(
            peak_pods == 4,
            "the pod count peaked at {peak_pods}, expected 4"
        );
        let written = written_by_belay(ns, "deployments", "replicas")?;
        ensure!(written == up_and_back(3), "{written:?}");
        let events = events_with(ns, "web", &["EvictionHeld"]).await?;
        let held = events
            .iter()
            .filter(|event| event.starts_with("EvictionHeld"));
        ensure!(held.count() == 1, "{events:#?}");
        scene.ensure_served().await
    });
}

#[test]
fn pods_on_one_node_move_in_turn_with_one_surge_replica() {
    handover("three-of-three", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let scene = Scene::create(web(ns, 3).ready_after(Duration::from_secs(2)), SCALE).await?;
        let node = only_node(&scene.pods)?;
        ns.nodes(2).await?;
        scene.drained(&node, "--timeout=180s").await?;
        for victim in &scene.pods {
            handed_over(ns, victim).await?;
        }
        let peak_pods = scene.availability.max_non_terminating();
        ensure!(
            peak_pods == 4,
            "the pod count peaked at {peak_pods}, expected 4"
        );
        let written = written_by_belay(ns, "deployments", "replicas")?;
        ensure!(written == up_and_back(3).repeat(3), "{written:?}");
        scene.ensure_served().await
    });
}

#[test]
fn timeout_of_a_waiting_pod_starts_with_its_turn() {
    /// The default `readinessDeadlineSeconds`, and the five seconds that Belay adds to each later turn.
    const TURN_TIMEOUT: SignedDuration = SignedDuration::from_secs(600 + 5);
    const WAITING: &str = "handover: Scale\nonBlocked: Wait";

    handover("turns", async |ns: &Namespace| {
        // The first turn gets as long as any other wait of a test. The second turn gets the default timeout.
        ns.nodes(1).await?;
        let spec = format!("{WAITING}\nreadinessDeadlineSeconds: {}", SOON.as_secs());
        let scene = Scene::create(web(ns, 2), &spec).await?;
        ns.cordon(&only_node(&scene.pods)?).await?;
        for pod in &scene.pods {
            ns.evict(&pod.name, Expected::Held).await?;
            hold_in_phase(ns, pod, "Active").await?;
        }
        ns.apply(&policy("web", WAITING)).await?;

        // The new node fits only the first replacement, so the second turn starts and does not end.
        ns.nodes_with(1, &json!({"status": {"capacity": {"pods": "1"}}}))
            .await?;
        let (first, second) = first_and_second_turn(ns).await?;
        let original_deadline = timestamp(&second["spec"]["deadline"])?;
        ns.eventually("the original deadline has passed", PATIENCE, async || {
            ensure!(clock::now() > original_deadline);
            Ok(())
        })
        .await?;
        ns.reconcile("web").await?;

        let pod = second["spec"]["victim"]["name"]
            .as_str()
            .context("no pod")?;
        let deadline = timestamp(&first["status"]["releasedAt"])? + TURN_TIMEOUT;
        let released_by = deadline.strftime("released by %H:%M:%SZ").to_string();
        ns.wait_for_dry_runs(pod, Expected::Held, SOON).await?;
        ns.request_eviction(pod)
            .await?
            .check(Expected::HeldWith(&released_by))?;

        ns.nodes(1).await?;
        for pod in &scene.pods {
            handed_over(ns, pod).await?;
        }
        scene.ensure_served().await
    });
}

/// Waits until one of two pods is handed over. Returns its hold, and then the other hold.
async fn first_and_second_turn(ns: &Namespace) -> anyhow::Result<(Value, Value)> {
    ns.eventually("one pod is handed over", SOON, async || {
        let (mut ended, mut open): (Vec<Value>, Vec<Value>) = holds(ns)
            .await?
            .into_iter()
            .partition(|hold| hold["status"]["outcome"] == "HandedOver");
        ensure!(ended.len() == 1 && open.len() == 1, "{ended:?} {open:?}");
        Ok((ended.remove(0), open.remove(0)))
    })
    .await
}

#[test]
fn concurrent_drains_cause_no_downtime() {
    handover("two-drains", async |ns: &Namespace| {
        ns.nodes(3).await?;
        let scene = Scene::create(
            spread(web(ns, 3).ready_after(Duration::from_secs(2))),
            SCALE,
        )
        .await?;
        ns.nodes(2).await?;
        let nodes = [scene.pods[0].node.clone(), scene.pods[1].node.clone()];
        let (first_drain, second_drain) =
            tokio::try_join!(ns.drain(&nodes[0], &[]), ns.drain(&nodes[1], &[]))?;
        for drain in [first_drain, second_drain] {
            let exit = drain.exit(PATIENCE).await?;
            ensure!(exit.success(), "{exit}");
        }
        let final_pods = scene.at_rest().await?;
        scene.ensure_moved(&final_pods, &[&nodes[0], &nodes[1]])?;
        let written = written_by_belay(ns, "deployments", "replicas")?;
        ensure!(written == up_and_back(3).repeat(2), "{written:?}");
        ensure!(holds(ns).await?.len() == 2);
        scene.ensure_served().await
    });
}

#[test]
fn surge_replicas_sets_number_of_concurrent_handovers() {
    handover("surge-of-two", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let spec = "handover: Scale\nsurgeReplicas: 2";
        let scene = Scene::create(web(ns, 3).ready_after(Duration::from_secs(2)), spec).await?;
        let node = only_node(&scene.pods)?;
        ns.nodes(2).await?;
        let gate = scene.web.block_readiness();
        let open_at_two_surge_pods = async {
            ns.eventually("two surge pods exist", SOON, async || {
                let count = scene.web.pods().await?.len();
                ensure!(count >= 5, "{count} pods");
                Ok(())
            })
            .await?;
            gate.open();
            Ok(())
        };
        tokio::try_join!(
            scene.drained(&node, "--timeout=180s"),
            open_at_two_surge_pods
        )?;
        let peak_pods = scene.availability.max_non_terminating();
        ensure!(
            peak_pods == 5,
            "the pod count peaked at {peak_pods}, expected 5"
        );
        let written = written_by_belay(ns, "deployments", "replicas")?;
        ensure!(
            written.iter().all(|number| number
                .as_i64()
                .is_some_and(|number| (3..=5).contains(&number))),
            "{written:?}"
        );
        ensure!(
            written.last().is_some_and(|last| *last == 3),
            "the replica count was not restored: {written:?}"
        );
        scene.ensure_served().await
    });
}

#[test]
fn single_replica_is_handed_over_to_surge_pod() {
    handover("one-of-one", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let scene = Scene::create(web(ns, 1).ready_after(Duration::from_secs(3)), SCALE).await?;
        let node = only_node(&scene.pods)?;
        ns.nodes(1).await?;
        let final_pods = scene.drained(&node, "--timeout=120s").await?;
        ensure!(
            final_pods[0].hash == scene.pods[0].hash,
            "the template has changed"
        );
        let written = written_by_belay(ns, "deployments", "replicas")?;
        ensure!(written == up_and_back(1), "{written:?}");
        scene.ensure_served().await
    });
}

#[test]
fn drain_finishes_behind_pdb_that_allows_no_disruptions() {
    handover("budget", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let scene = Scene::create(web(ns, 3).ready_after(Duration::from_secs(2)), SCALE).await?;
        ns.apply(
            "apiVersion: policy/v1\nkind: PodDisruptionBudget\nmetadata: {name: web}\nspec: {maxUnavailable: 0, selector: \
             {matchLabels: {app: web}}}",
        )
        .await?;
        let node = only_node(&scene.pods)?;
        ns.nodes(2).await?;
        scene.drained(&node, "--timeout=180s").await?;
        let written = written_by_belay(ns, "deployments", "replicas")?;
        ensure!(written == up_and_back(3).repeat(3), "{written:?}");
        scene.ensure_served().await
    });
}

#[test]
fn surge_pod_counts_only_after_min_ready_seconds() {
    handover("min-ready", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let scene = Scene::create(web(ns, 1).min_ready_seconds(9), SCALE).await?;
        let node = only_node(&scene.pods)?;
        ns.nodes(1).await?;
        let victim = &scene.pods[0];
        let drain = ns.drain(&node, &["--timeout=120s"]).await?;
        let mut terminating_pod = None;
        while drain.is_running() {
            let pods = scene.web.pods().await?;
            terminating_pod = pods
                .into_iter()
                .find(|pod| pod.uid == victim.uid && pod.terminating)
                .or(terminating_pod);
        }
        let exit = drain.exit(SOON).await?;
        ensure!(exit.success(), "{exit}");
        let final_pods = scene.at_rest().await?;
        let deleted_at = terminating_pod
            .as_ref()
            .and_then(|victim| deletion_requested_at(&victim.pod))
            .context("the pod was not deleted")?;
        let ready_at = ready_since(&final_pods[0].pod).context("the surge pod is not ready")?;
        let overlap = deleted_at.duration_since(ready_at);
        // Both timestamps have a resolution of one second.
        ensure!(
            overlap.as_secs() >= 8,
            "deleted {overlap:#} after the surge pod was ready: {deleted_at}, {ready_at}"
        );
        scene.ensure_served().await
    });
}
