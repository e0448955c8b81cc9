//! An API server that does not serve EvictionRequests, which is the default.

use anyhow::ensure;
use belay_e2e::world::{Cluster, Namespace, test_on};

use crate::busy_support::{self, worker};
use crate::requests::stage::responders;
use crate::support::{SOON, hold_in_phase, policy, protected};

#[test]
fn holds_work_without_eviction_request_api() {
    test_on(
        &Cluster::shared("requests-unserved"),
        "unserved",
        async |ns: &Namespace| {
            for crds in busy_support::PRESET_CRDS {
                ns.cluster().install_crds(crds).await?;
            }
            let belay = ns.cluster().belay_with(busy_support::values()?).await?;
            ns.nodes(2).await?;
            let web = ns.web("web").replicas(0).create().await?;
            ns.apply(&policy("web", "")).await?;
            crate::support::condition(ns, "web", "Protected", "False", "ZeroReplicas").await?;
            web.scale(1).await?;
            web.available(SOON).await?;
            protected(ns, "web").await?;
            let victim = web.only_pod().await?;
            worker(ns, "worker", "patient", "working").await?;
            let busy = ns.ready("worker", SOON).await?;
            for pod in [&victim, &busy] {
                ensure!(
                    responders(pod).is_empty(),
                    "{} has responders {:?}",
                    pod.name,
                    responders(pod)
                );
            }
            let exit = ns
                .drain(&victim.node, &["--timeout=60s", "--pod-selector=app=web"])
                .await?
                .exit(SOON)
                .await?;
            ensure!(
                exit.success() && exit.text().contains("belay: holding"),
                "{exit}"
            );
            let hold = hold_in_phase(ns, &victim, "Completed").await?;
            ensure!(
                hold["spec"]["trigger"] == "Eviction" && hold["status"]["outcome"] == "HandedOver",
                "{hold}"
            );

            for pods in [belay.webhook_pods().await?, belay.controller_pods().await?] {
                for pod in pods {
                    let metrics = belay.metrics(&pod).await?;
                    let healthy_series =
                        r#"belay_watch_failing{kind="Eviction.lifecycle.k8s.io"} 0"#;
                    ensure!(
                        metrics.contains(healthy_series),
                        "{} fails to watch:\n{metrics}",
                        pod.name
                    );
                }
            }
            let logs = belay.logs();
            let mention = logs.lines().find(|line| line.contains("lifecycle.k8s.io"));
            ensure!(
                mention.is_none(),
                "Belay logged about the unserved API: {mention:?}"
            );
            Ok(())
        },
    );
}
