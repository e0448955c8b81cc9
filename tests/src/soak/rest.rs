//! Measures Belay's memory use and API writes in steady state.

use std::time::Duration;

use anyhow::ensure;
use tokio::time::Instant;

use super::judge::{Finding, Invariant};
use crate::audit::{self, Write};
use crate::world::{BELAY_USER_PREFIX, Belay, Cluster, eventually, resident_memory};

/// Time without writes that counts as steady state. Events and status updates follow a change within seconds. It
/// must exceed the 10 seconds after which a failed self-probe is repeated, because the last fault can still affect that.
const QUIET: Duration = Duration::from_secs(12);

/// Timeout for reaching steady state.
const QUIET_WITHIN: Duration = Duration::from_mins(3);

/// How long the steady state is observed.
const OBSERVE_FOR: Duration = Duration::from_secs(20);

/// Returns each component's resident memory in bytes, as the maximum over its replicas.
pub(super) async fn memory(belay: &Belay) -> anyhow::Result<Vec<(String, u64)>> {
    let mut components = Vec::new();
    for (name, pods) in [
        ("webhook", belay.webhook_pods().await?),
        ("controller", belay.controller_pods().await?),
    ] {
        let mut max_bytes = 0;
        for pod in &pods {
            max_bytes = max_bytes.max(resident_memory(pod)?);
        }
        components.push((name.to_owned(), max_bytes));
    }
    Ok(components)
}

/// Waits until Belay stops writing, then reports any further write.
pub(super) async fn writes(cluster: &Cluster) -> anyhow::Result<Vec<Finding>> {
    let log = cluster.control_plane().audit_log();
    let mut offset = std::fs::metadata(&log)?.len();
    let mut last_write_at = Instant::now();
    let mut newest = None;
    let settled = eventually("Belay to stop writing", QUIET_WITHIN, async || {
        let (new_writes, end) = belay_writes(&log, offset)?;
        offset = end;
        if let Some(write) = new_writes.into_iter().next_back() {
            (last_write_at, newest) = (Instant::now(), Some(write));
        }
        ensure!(
            last_write_at.elapsed() >= QUIET,
            "Belay is still writing; latest write: {newest:?}"
        );
        Ok(())
    });
    if let Err(error) = settled.await {
        return Ok(vec![Finding::new(
            Invariant::SteadyStateWrite,
            "belay",
            format!("{error:#}"),
        )]);
    }
    // This is a fixed sleep because the check is for the absence of writes.
    tokio::time::sleep(OBSERVE_FOR).await;
    let (new_writes, _) = belay_writes(&log, offset)?;
    Ok(new_writes
        .iter()
        .map(|write| {
            Finding::new(
                Invariant::SteadyStateWrite,
                &write.name,
                format!("{write:?}"),
            )
        })
        .collect())
}

/// Returns Belay's writes after this log offset. Ignores dry runs, and Leases, which the leader renews every few seconds.
fn belay_writes(log: &std::path::Path, offset: u64) -> anyhow::Result<(Vec<Write>, u64)> {
    let (mut writes, end) = audit::writes_since(log, offset, BELAY_USER_PREFIX)?;
    writes.retain(|write| write.resource != "leases" && !write.dry_run);
    Ok((writes, end))
}
