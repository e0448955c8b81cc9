//! The preset `longhorn`, which reads Volumes as related objects.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::longhorn::{Volumes, start_instance_manager};
use belay_e2e::world::{Belay, Namespace};
use belay_e2e::{clock, evictions};

use super::stage::{PATIENCE, test};
use crate::support::{SOON, hold_in_phase};

const VOLUMES: usize = 2000;

/// The time that a change can take to reach the webhook's cache. kubectl retries after five seconds.
const WATCH_LAG: Duration = Duration::from_secs(4);

#[test]
fn one_degraded_volume_among_2000_holds_the_drain_until_it_recovers() {
    test("volumes", async |ns: &Namespace, belay: &Belay| {
        // This namespace is not deleted, which saves the CPU time for deleting the Volumes.
        let ns = &ns.cluster().namespace("longhorn-system").await?;
        let pod = start_instance_manager(ns, SOON).await?;
        let volumes = Volumes::create(ns, VOLUMES).await?;
        volumes.degrade(VOLUMES - 1).await?;
        belay.held_by_all(ns, &pod.name, PATIENCE).await?;

        let drain = ns.drain(&pod.node, &["--force"]).await?;
        drain.line("waiting for Longhorn to rebuild a degraded volume", SOON).await?;
        hold_in_phase(ns, &pod, "Active").await?;
        ensure!(!ns.pod_info(&pod.name).await?.terminating, "the pod was evicted before the recovery");
        volumes.recover(VOLUMES - 1).await?;
        let visible = clock::now() + WATCH_LAG;
        let exit = drain.exit(SOON).await?;
        ensure!(exit.success(), "{exit}");

        let attempts = evictions::attempts(ns)?.pop().context("no eviction was requested")?;
        eprintln!("{}: {} denials, waited {:#}", ns.name(), attempts.denials(), attempts.waited());
        let was_denied_later = attempts.answers.iter().any(|(at, code)| *code == 429 && *at > visible);
        ensure!(!was_denied_later, "an eviction was denied after {visible}: {attempts:?}");
        ensure!(ns.pod_writes()?.is_empty(), "Belay wrote to the instance manager");
        Ok(())
    });
}
