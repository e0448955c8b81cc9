//! Restarted controllers recover all of their state from the cluster.

use anyhow::{Context as _, bail, ensure};
use belay_e2e::arc::{ArcSimulator, Listener};
use belay_e2e::world::{Belay, Namespace};
use serde_json::json;

use crate::busy::stage::{
    PATIENCE, ensure_written, lifecycle, wait_for_all_hints, wait_for_leader,
};
use crate::busy_support::{IDLE, KARPENTER, WORKING, values, wait_for_hints, written_pods};

#[test]
fn restarted_controllers_write_only_missed_changes() {
    let values = values().unwrap();
    lifecycle("restart", &values, async |ns: &Namespace, belay: &Belay| {
        ns.nodes(1).await?;
        let arc = ArcSimulator::start(ns).await?;
        let set = arc.create_set("linux", &json!({})).await?;
        let runners = arc.create_runners(&set, 10, PATIENCE).await?;
        let [first, stripped, later_busy, marker, rest @ ..] = runners.as_slice() else {
            bail!("{runners:?}")
        };
        for runner in [first, stripped] {
            arc.assign(runner, Listener::New).await?;
            wait_for_hints(ns, runner, WORKING, &[]).await?;
        }
        let writes_before = written_pods(ns)?.len();
        ensure!(
            writes_before == 2,
            "expected 2 pod writes, got {writes_before}"
        );

        for controller in belay.controller_pods().await? {
            belay.kill(&controller)?;
        }
        wait_for_restart(ns, belay).await?;
        arc.assign(marker, Listener::Old).await?;
        wait_for_hints(ns, marker, WORKING, &[]).await?;
        ensure_written(ns, writes_before, std::slice::from_ref(marker))?;

        scale(ns, belay, 0).await?;
        arc.assign(later_busy, Listener::New).await?;
        ns.kubectl(["annotate", "pod", stripped, &format!("{KARPENTER}-")])
            .ok()
            .await?;
        scale(ns, belay, 2).await?;
        let busy = [first, stripped, later_busy, marker]
            .into_iter()
            .map(|name| (name, WORKING));
        wait_for_all_hints(ns, busy.chain(rest.iter().map(|name| (name, IDLE)))).await?;
        ensure_written(
            ns,
            writes_before + 1,
            &[stripped.clone(), later_busy.clone()],
        )
    });
}

/// Waits until the killed controllers have restarted and one is the leader.
async fn wait_for_restart(ns: &Namespace, belay: &Belay) -> anyhow::Result<()> {
    ns.eventually("the controllers have restarted", PATIENCE, async || {
        for pod in belay.controller_pods().await? {
            let containers = pod
                .pod
                .status
                .as_ref()
                .and_then(|status| status.container_statuses.clone());
            let container = containers
                .into_iter()
                .flatten()
                .next()
                .context("no container")?;
            ensure!(
                pod.ready && container.restart_count > 0,
                "{}: {} restarts",
                pod.name,
                container.restart_count
            );
        }
        Ok(())
    })
    .await?;
    wait_for_leader(ns, belay).await
}

async fn scale(ns: &Namespace, belay: &Belay, replicas: usize) -> anyhow::Result<()> {
    let count = format!("--replicas={replicas}");
    let args = [
        "--namespace",
        "belay-system",
        "scale",
        "deployment",
        "belay-controller",
        &count,
    ];
    ns.cluster().kubectl(args).ok().await?;
    ns.eventually("the controllers are scaled", PATIENCE, async || {
        let pods = belay.controller_pods().await?;
        ensure!(
            pods.len() == replicas && pods.iter().all(|pod| pod.ready),
            "{} controller pods exist",
            pods.len()
        );
        Ok(())
    })
    .await
}
