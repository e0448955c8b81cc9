//! A hold cannot be recorded.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::world::{Belay, Namespace};

use crate::faults::stage::{PATIENCE, RevokedPermission, Scene, fault, finally, metric_sum};
use crate::support::{SOON, holds, restarts};

/// Each replica holds an unrecorded pod for 30 s, and kubectl retries every 5 s from 0 s. That is seven denials, or
/// eight if the last request arrives slightly early.
const MAX_DENIALS: f64 = 8.0;

#[test]
fn unrecorded_hold_is_released_after_30s_with_a_warning() {
    fault("unrecorded", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(1), "").await?;
        let before = denials_per_replica(belay).await?;
        let permission =
            RevokedPermission::revoke(ns, "webhook", "create", "evictionholds.belay.dev").await?;
        let body = async {
            let drain = scene.drain(ns).await?;
            drain
                .line(&format!("belay: holding {}", scene.victim.name), SOON)
                .await?;
            let exit = drain.exit(PATIENCE).await?;
            ensure!(exit.success(), "{exit}");
            let warning =
                "belay: the hold could not be recorded as an EvictionHold; the eviction is allowed";
            ensure!(exit.text().contains(warning), "{exit}");
            Ok(())
        };
        finally(body, permission.restore()).await?;

        ensure!(holds(ns).await?.is_empty(), "the hold was recorded");
        ensure!(
            restarts(ns, "web").await? == 0,
            "an unrecorded hold restarted the Deployment"
        );
        let (mut forbidden_writes, mut unrecorded_releases) = (0.0, 0.0);
        for replica in belay.webhook_pods().await? {
            forbidden_writes += metric_sum(
                belay,
                &replica,
                "belay_hold_records_total",
                "result=\"Forbidden\"",
            )
            .await?;
            unrecorded_releases += metric_sum(
                belay,
                &replica,
                "belay_eviction_reviews_total",
                "reason=\"NotRecorded\"",
            )
            .await?;
        }
        ensure!(
            forbidden_writes > 0.0 && unrecorded_releases > 0.0,
            "{forbidden_writes} rejected writes, {unrecorded_releases} NotRecorded releases"
        );
        for (now, before) in denials_per_replica(belay).await?.into_iter().zip(before) {
            ensure!(
                now - before <= MAX_DENIALS,
                "a replica denied the eviction {} times",
                now - before
            );
        }
        let logs = belay.logs();
        let failure_lines = logs
            .lines()
            .filter(|line| line.contains("hold not recorded") && line.contains(&scene.victim.name));
        let permission_lines: Vec<_> = failure_lines
            .filter(|line| line.contains("missing permission for EvictionHold"))
            .collect();
        ensure!(
            !permission_lines.is_empty(),
            "the log does not name the missing permission:\n{logs}"
        );
        Ok(())
    });
}

/// Returns how many evictions each replica has denied.
async fn denials_per_replica(belay: &Belay) -> anyhow::Result<Vec<f64>> {
    let mut counts = Vec::new();
    for pod in belay.webhook_pods().await? {
        counts.push(
            metric_sum(
                belay,
                &pod,
                "belay_eviction_reviews_total",
                "decision=\"Hold\"",
            )
            .await?,
        );
    }
    Ok(counts)
}
