//! Without any controller, the webhook replicas still release every hold at its deadline.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::tools::Running;
use belay_e2e::world::{Belay, Namespace};

use crate::faults::stage::{PATIENCE, Scene, fault, finally, metric, strand_controllers};
use crate::faults::webhook::kill_and_await;
use crate::support::{SOON, hold_in_phase, restarts};

/// Denies the eviction after Belay's release, so that the client keeps retrying.
const PDB: &str = "apiVersion: policy/v1\nkind: PodDisruptionBudget\nmetadata: {name: web}\nspec:\n  minAvailable: \
                      1\n  selector: {matchLabels: {app: web}}\n";

/// The message that kubectl prints when the PodDisruptionBudget denies the eviction.
const PDB_DENIAL: &str = "would violate the pod's disruption budget";

#[test]
fn hold_expires_without_controllers_and_across_webhook_restarts() {
    fault("no-controllers", async |ns: &Namespace, belay: &Belay| {
        let scene =
            Scene::create(ns, Duration::from_secs(1), "readinessDeadlineSeconds: 12").await?;
        let body = Box::pin(async {
            strand_controllers(ns, belay, true).await?;
            ns.apply(PDB).await?;
            let drain = scene.drain(ns).await?;
            drain
                .line(&format!("belay: holding {}", scene.victim.name), SOON)
                .await?;
            drain.line("belay: the hold timed out", PATIENCE).await?;
            drain.line(PDB_DENIAL, PATIENCE).await?;

            for replica in belay.webhook_pods().await? {
                kill_and_await(ns, belay, &replica).await?;
            }
            let lines_before = drain.lines().len();
            wait_for_two_more_denials(ns, &drain).await?;
            let mut released = 0.0;
            for replica in belay.webhook_pods().await? {
                let series =
                    "belay_eviction_reviews_total{decision=\"Allow\",reason=\"DeadlinePassed\"}";
                released += metric(belay, &replica, series).await?;
            }
            // The replicas read the deadline from the EvictionHold. The API server did not just fail open.
            ensure!(
                released > 0.0,
                "no replica released the hold after the restarts"
            );
            let later: Vec<_> = drain
                .lines()
                .split_off(lines_before)
                .into_iter()
                .map(|line| line.text)
                .collect();
            ensure!(
                !later.iter().any(|line| line.contains("belay: holding")),
                "held again: {later:#?}"
            );

            ns.kubectl(["delete", "pdb", "web"]).ok().await?;
            let exit = drain.exit(PATIENCE).await?;
            ensure!(exit.success(), "{exit}");
            ensure!(
                restarts(ns, "web").await? == 0,
                "the Deployment was restarted"
            );
            Ok(())
        });
        finally(body, strand_controllers(ns, belay, false)).await?;
        let hold = hold_in_phase(ns, &scene.victim, "Completed").await?;
        ensure!(hold["status"]["outcome"] == "Expired", "{hold}");
        Ok(())
    });
}

/// Waits until the PodDisruptionBudget has denied the eviction two more times.
async fn wait_for_two_more_denials(ns: &Namespace, drain: &Running) -> anyhow::Result<()> {
    let denial_count = || {
        drain
            .lines()
            .iter()
            .filter(|line| line.text.contains(PDB_DENIAL))
            .count()
    };
    let goal = denial_count() + 2;
    ns.eventually(
        "the PodDisruptionBudget denies the eviction twice more",
        PATIENCE,
        async || {
            let count = denial_count();
            ensure!(drain.is_running(), "the drain has exited");
            (count >= goal)
                .then_some(())
                .with_context(|| format!("only {count} of {goal} denials"))
        },
    )
    .await
}
