//! The preset `longhorn`, which reads Volumes as related objects.

use anyhow::{Context as _, ensure};
use belay_e2e::evictions;
use belay_e2e::longhorn::{Volumes, start_instance_manager};
use belay_e2e::world::{Belay, Expected, Namespace};

use super::stage::{PATIENCE, test_alone};
use crate::support::{SOON, hold_in_phase};

const VOLUMES: usize = 2000;

#[test]
fn one_degraded_volume_among_2000_holds_the_drain_until_it_recovers() {
    // Creating the Volumes can saturate the API server for a minute. Belay's live reads for any other test would time out.
    test_alone("volumes", async |ns: &Namespace, _: &Belay| {
        // This namespace is not deleted, which saves the CPU time for deleting the Volumes.
        let ns = &ns.cluster().namespace("longhorn-system").await?;
        let pod = start_instance_manager(ns, SOON).await?;
        let volumes = Volumes::create(ns, VOLUMES).await?;
        volumes.degrade(VOLUMES - 1).await?;
        ns.wait_for_dry_runs(&pod.name, Expected::Held, PATIENCE)
            .await?;

        let drain = ns.drain(&pod.node, &["--force"]).await?;
        drain
            .line("waiting for Longhorn to rebuild a degraded volume", SOON)
            .await?;
        hold_in_phase(ns, &pod, "Active").await?;
        ensure!(
            !ns.pod_info(&pod.name).await?.terminating,
            "the pod was evicted before the recovery"
        );
        volumes.recover(VOLUMES - 1).await?;
        // A review that takes over a second is denied, so the number of further denials depends on the machine.
        let exit = drain.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");

        let attempts = evictions::attempts(ns)?
            .pop()
            .context("no eviction was requested")?;
        eprintln!(
            "{}: {} denials, waited {:#}",
            ns.name(),
            attempts.denials(),
            attempts.waited()
        );
        ensure!(
            attempts.was_allowed(),
            "the pod was not evicted: {attempts:?}"
        );
        ensure!(
            ns.pod_writes()?.is_empty(),
            "Belay wrote to the instance manager"
        );
        Ok(())
    });
}
