//! A hold cannot be recorded.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::world::{Belay, Namespace};

use crate::faults::stage::{PATIENCE, RevokedPermission, Scene, fault, finally, metric_sum};
use crate::support::{SOON, holds, restarts};

/// Each replica holds an unrecorded pod for 30 s, and kubectl retries every 5 s from 0 s. That is seven denials, or
/// eight if the last request arrives slightly early.
const MOST_HOLDS: f64 = 8.0;

#[test]
fn unrecorded_hold_is_released_after_30s_with_a_warning() {
    fault("unrecorded", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(1), "").await?;
        let before = held(belay).await?;
        let right = RevokedPermission::revoke(ns, "webhook", "create", "evictionholds.belay.dev").await?;
        let body = async {
            let drain = scene.drain(ns).await?;
            drain.line(&format!("belay: holding {}", scene.victim.name), SOON).await?;
            let exit = drain.exit(PATIENCE).await?;
            ensure!(exit.success(), "{exit}");
            let warning = "belay: the hold could not be recorded as an EvictionHold; the eviction is allowed";
            ensure!(exit.text().contains(warning), "{exit}");
            Ok(())
        };
        finally(body, right.restore()).await?;

        ensure!(holds(ns).await?.is_empty(), "the hold was recorded");
        ensure!(restarts(ns, "web").await? == 0, "an unrecorded hold restarted the Deployment");
        let (mut refused, mut let_go) = (0.0, 0.0);
        for replica in belay.webhook_pods().await? {
            refused += metric_sum(belay, &replica, "belay_hold_records_total", "result=\"Forbidden\"").await?;
            let_go += metric_sum(belay, &replica, "belay_eviction_reviews_total", "reason=\"NotRecorded\"").await?;
        }
        ensure!(refused > 0.0 && let_go > 0.0, "{refused} rejected writes, {let_go} NotRecorded releases");
        for (now, before) in held(belay).await?.into_iter().zip(before) {
            ensure!(now - before <= MOST_HOLDS, "a replica denied the eviction {} times", now - before);
        }
        let logs = belay.logs();
        let told = logs.lines().filter(|line| line.contains("hold not recorded") && line.contains(&scene.victim.name));
        let telling: Vec<_> = told.filter(|line| line.contains("missing permission for EvictionHold")).collect();
        ensure!(!telling.is_empty(), "the log does not name the missing permission:\n{logs}");
        Ok(())
    });
}

/// Returns how many evictions each replica has denied.
async fn held(belay: &Belay) -> anyhow::Result<Vec<f64>> {
    let mut all = Vec::new();
    for pod in belay.webhook_pods().await? {
        all.push(metric_sum(belay, &pod, "belay_eviction_reviews_total", "decision=\"Hold\"").await?);
    }
    Ok(all)
}
