//! The real descheduler counts only the evictions that succeed, so a hold would make it exceed its limit.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::descheduler::Descheduler;
use belay_e2e::world::{Expected, Namespace};

use super::comparison::{Capacity, compare, seen, with_default_policy};
use crate::support::SOON;

const TAINT: &str = "example.com/retired";

/// Longer than the test, so the descheduler runs one cycle.
const INTERVAL: Duration = Duration::from_hours(1);

const LIMIT: usize = 2;

#[test]
fn moves_as_many_pods_as_without_belay() {
    with_default_policy(Capacity::Ample, "descheduler", async |ns: &Namespace| {
        let moved = compare(ns, async |ns: &Namespace| {
            let node = ns.nodes(1).await?.remove(0);
            for number in 0..6 {
                let web = ns.web(&format!("web-{number}")).grace(1).create().await?;
                web.available(SOON).await?;
                seen(ns, &web, Expected::Held).await?;
            }
            ns.nodes(1).await?;
            let taint = format!("{TAINT}=:NoSchedule");
            ns.kubectl(["taint", "node", &node, &taint]).ok().await?;

            let descheduler = Descheduler::start(ns, TAINT, INTERVAL, Some(LIMIT)).await?;
            ns.eventually("the cycle has ended", SOON, async || {
                let log = descheduler.log()?;
                ensure!(log.contains("Number of evictions"), "{log}");
                Ok(())
            })
            .await?;
            descheduler.stop().await;

            let pods = ns.pods("").await?;
            let remaining = pods
                .iter()
                .filter(|pod| pod.node == node && !pod.terminating);
            Ok((6 - remaining.count(), ns.holds().await?.len()))
        });
        let moved = moved.await?;
        ensure!(
            moved.with_belay == (LIMIT, 0) && moved.without_belay == (LIMIT, 0),
            "the moved pods and the holds: {moved:?}"
        );
        Ok(())
    });
}
