//! Belay's open connections to the API server drop packets without a reset.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::world::{Belay, Expected, Namespace, Silenced};

use crate::faults::stage::{PATIENCE, fault, metric_sum};
use crate::support::{SOON, evict_until_allowed, hold_in_phase, policy};

/// How soon Belay must have closed its silent connections. The kernel closes them after 10 to 20 s, regardless of load.
const CLOSED_WITHIN: Duration = Duration::from_secs(30);

#[test]
fn workload_created_during_silence_is_handed_over() {
    fault("silence", async |ns: &Namespace, belay: &Belay| {
        ns.nodes(2).await?;
        // Leaves a connection in the pool for live reads.
        ns.request_eviction("absent")
            .await?
            .check(Expected::AllowedOrNotFound)?;
        let pods = [belay.webhook_pods().await?, belay.controller_pods().await?].concat();
        let silenced = Silenced::connections_of(ns.cluster(), &pods)?;

        let reported = ns.eventually("every pod reports a failing watch", SOON, {
            let mut unreported = pods.clone();
            async move || {
                for pod in unreported.clone() {
                    if metric_sum(belay, &pod, "belay_watch_failing", "").await? > 0.0 {
                        unreported.retain(|other| other.uid != pod.uid);
                    }
                }
                ensure!(
                    unreported.is_empty(),
                    "{} pods report no failing watch",
                    unreported.len()
                );
                Ok(())
            }
        });
        let closed = ns.eventually("the connections are closed", CLOSED_WITHIN, async || {
            silenced.ensure_closed()
        });
        let handed_over = async {
            ns.apply(&policy("web", "")).await?;
            let web = ns.web("web").create().await?;
            web.available(SOON).await?;
            let victim = web.only_pod().await?;
            ns.cordon(&victim.node).await?;
            // The replicas cannot see the pod yet, and must still hold it.
            ns.request_eviction(&victim.name)
                .await?
                .check(Expected::Held)?;
            evict_until_allowed(ns, &victim).await?;
            let hold = hold_in_phase(ns, &victim, "Completed").await?;
            ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
            Ok(())
        };
        tokio::try_join!(reported, closed, handed_over)?;

        ns.eventually("no watch is failing", PATIENCE, async || {
            for pod in &pods {
                ensure!(
                    metric_sum(belay, pod, "belay_watch_failing", "").await? == 0.0,
                    "{} has one",
                    pod.name
                );
            }
            Ok(())
        })
        .await
    });
}
