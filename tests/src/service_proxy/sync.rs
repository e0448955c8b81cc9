//! Limits how often routing changes take effect, as kube-proxy does.
//!
//! kube-proxy applies a change immediately, unless its last sync was less than `minSyncPeriod` ago. It then applies all
//! pending changes together when that period ends (Kubernetes, `pkg/proxy/runner/bounded_frequency_runner.go`). A pod
//! that stops just after its replacement became ready therefore receives connections for up to one more second.

use std::time::Duration;

use futures::{Stream, StreamExt as _, stream};
use tokio::time::Instant;

/// The default of kube-proxy's `--iptables-min-sync-period`.
const MIN_SYNC_PERIOD: Duration = Duration::from_secs(1);

/// Groups `changes` into syncs, and yields each sync at the time when kube-proxy would apply it.
pub(crate) fn syncs<S: Stream>(changes: S) -> impl Stream<Item = Vec<S::Item>> {
    stream::unfold(
        (Box::pin(changes.fuse()), Instant::now()),
        |(mut changes, not_before)| async move {
            let mut pending = vec![changes.next().await?];
            while Instant::now() < not_before {
                tokio::select! {
                    () = tokio::time::sleep_until(not_before) => {}
                    Some(change) = changes.next() => pending.push(change),
                }
            }
            Some((pending, (changes, Instant::now() + MIN_SYNC_PERIOD)))
        },
    )
}
