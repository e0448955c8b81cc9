//! Upgrades from the latest release while evictions are held. Its chart and binary come from the repository's history.

use anyhow::ensure;
use belay_e2e::programs::released;
use belay_e2e::world::{Belay, Expected, Namespace, PodInfo, Workload, test_alone};

use crate::busy_support::{self, HELD_AS_BUSY, WORKING, wait_for_hints, worker};
use crate::support::{SOON, awaiting_capacity, hold_in_phase, protected_web};

const METHODS: [&str; 3] = ["Detach", "Restart", "Scale"];

/// Runs Helm with the values of the busy rules on its standard input, and waits until Belay is available.
async fn helm(ns: &Namespace, args: &[&str]) -> anyhow::Result<()> {
    let values = busy_support::values()?.to_string();
    ns.cluster()
        .helm([args, &["--namespace=belay-system", "--wait"]].concat())
        .stdin(&values)
        .ok()
        .await?;
    Belay::in_cluster(ns.cluster())
        .wait_until_available(SOON)
        .await
}

/// A handover whose replacement has no node.
struct Handover {
    ns: Namespace,
    web: Workload,
    victim: PodInfo,
}

impl Handover {
    async fn start(ns: Namespace, method: &str) -> anyhow::Result<Self> {
        ns.nodes(1).await?;
        let (web, victim) = protected_web(ns.web("web"), &awaiting_capacity(method)).await?;
        ns.cordon(&victim.node).await?;
        ns.evict(&victim.name, Expected::Held).await?;
        ns.evict(&victim.name, Expected::HeldWith("is unschedulable"))
            .await?;
        Ok(Self { ns, web, victim })
    }

    /// Adds a node, and checks that the handover completes and restores the Deployment.
    async fn complete(&self) -> anyhow::Result<()> {
        let Self { ns, web, victim } = self;
        ns.evict(&victim.name, Expected::Held).await?;
        ns.nodes(1).await?;
        let hold = hold_in_phase(ns, victim, "Completed").await?;
        ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");

        ns.eventually("the Deployment is restored", SOON, async || {
            let deployment = ns.get("deployment", "web").await?;
            let metadata = &deployment["metadata"];
            ensure!(
                deployment["spec"]["replicas"] == 1
                    && metadata["annotations"]["belay.dev/surge"].is_null()
                    && metadata["labels"]["belay.dev/min-ready-seconds"].is_null(),
                "{deployment}"
            );
            web.only_pod().await.map(drop)
        })
        .await
    }
}

#[test]
fn holds_complete_after_an_upgrade_from_the_latest_release() {
    let old_chart = released::source().unwrap().join("charts/belay");
    let old_binary = released::binary().unwrap();
    test_alone("upgraded", async |ns: &Namespace| {
        let cluster = ns.cluster();
        for crds in busy_support::PRESET_CRDS {
            cluster.install_crds(crds).await?;
        }
        Belay::prepare(cluster).await?;
        Belay::register_image(cluster, "old", old_binary);
        let install = [
            "install",
            "belay",
            &old_chart.display().to_string(),
            "--create-namespace",
            "--set=image.repository=old",
            "--values=-",
        ];
        helm(ns, &install).await?;

        ns.nodes(1).await?;
        worker(ns, "worker", "steady", "working").await?;
        ns.ready("worker", SOON).await?;
        wait_for_hints(ns, "worker", WORKING, &[]).await?;
        let mut handovers = Vec::new();
        for method in METHODS {
            let own = cluster.namespace(&method.to_lowercase()).await?;
            handovers.push(Handover::start(own, method).await?);
        }
        // The webhook has seen the pods of the handovers, so its watch has also passed the worker's readiness.
        ns.evict("worker", HELD_AS_BUSY).await?;

        let upgrade = [
            "upgrade",
            "belay",
            &Belay::chart()?,
            "--reset-then-reuse-values",
            "--set=image.repository=belay",
        ];
        helm(ns, &upgrade).await?;

        ns.evict("worker", HELD_AS_BUSY).await?;
        wait_for_hints(ns, "worker", WORKING, &[]).await?;
        for handover in &handovers {
            handover.complete().await?;
        }
        Belay::in_cluster(cluster).uninstall().await
    });
}
