//! Shared setup. The tests run one at a time, with one cluster and one Helm release.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Belay, Cluster, Namespace, PodInfo, test_on};
use serde_json::{Value, json};

use crate::busy_support::{PRESET_CRDS, ensure_hints};

/// Timeout for reconciling 100 pods, or for a rollout of Belay, on a loaded machine.
pub(crate) const PATIENCE: Duration = Duration::from_mins(3);

/// Serializes the tests.
static STAGE: Mutex<()> = Mutex::new(());

/// Returns chart values with busy hints disabled, which is the default.
pub(crate) fn off() -> Value {
    json!({ "busyHints": { "enabled": false } })
}

/// Runs a test exclusively, in a new namespace, with Belay installed with `values`.
pub(crate) fn lifecycle(
    name: &str,
    values: &Value,
    body: impl AsyncFnOnce(&Namespace, &Belay) -> anyhow::Result<()>,
) {
    // A failed test poisons the lock. That is harmless, because each test installs what it needs.
    let _guard = STAGE.lock().unwrap_or_else(PoisonError::into_inner);
    let cluster = Cluster::shared("busy");
    test_on(&cluster, name, async |ns: &Namespace| {
        for crds in PRESET_CRDS {
            cluster.install_crds(crds).await?;
        }
        let belay = cluster.install_belay(values.clone()).await?;
        wait_for_leader(ns, &belay).await?;
        body(ns, &belay).await
    });
}

/// Waits until a controller is the leader.
pub(crate) async fn wait_for_leader(ns: &Namespace, belay: &Belay) -> anyhow::Result<()> {
    ns.eventually("a leader is elected", PATIENCE, async || {
        belay.leader().await.map(drop)
    })
    .await
}

/// Waits until each runner has the given hints.
pub(crate) async fn wait_for_all_hints<'a>(
    ns: &Namespace,
    runners: impl IntoIterator<Item = (&'a String, &'a [(&'a str, &'a str)])> + Clone,
) -> anyhow::Result<()> {
    ns.eventually(
        "every runner has the expected hints",
        PATIENCE,
        async || {
            let pods = ns.pods("actions-ephemeral-runner=True").await?;
            for (name, hints) in runners.clone() {
                let pod: &PodInfo = pods
                    .iter()
                    .find(|pod| pod.name == *name)
                    .context("a runner is gone")?;
                ensure_hints(pod, hints, &[])?;
            }
            Ok(())
        },
    )
    .await
}

/// Checks that exactly these runners were written, once each, after the first `before` writes.
pub(crate) fn ensure_written(
    ns: &Namespace,
    before: usize,
    runners: &[String],
) -> anyhow::Result<()> {
    let mut written = crate::busy_support::written_pods(ns)?.split_off(before);
    let mut expected = runners.to_vec();
    written.sort();
    expected.sort();
    ensure!(
        written == expected,
        "{} pod writes, expected {}: {written:?}",
        written.len(),
        expected.len()
    );
    Ok(())
}
