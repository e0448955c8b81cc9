//! Makes `Protected: True` apply to every replica, even if its cache is behind the controller's.
//!
//! Before a replica treats a workload as unprotected, it reads the namespace's policies from the API server. If one
//! reports the workload as protected, the replica waits for its cache. If that takes too long, [`super::stale_cache`]
//! holds the pod.

use std::time::Duration;

use belay_holds::hold::{self, stale_cache};
use belay_holds::policy::is_opted_out;
use tokio::time::Instant;

use super::eviction_review::EvictionReview;

/// The limit for the read and the wait. It leaves time for the other live reads of the request.
const TIMEOUT: Duration = Duration::from_millis(400);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns whether a policy reports the pod's workload as protected, although the cache still does not after a short
/// wait. If the read fails, the cache decides.
pub(super) async fn is_cache_behind(review: EvictionReview<'_>) -> bool {
    let hold::Request {
        namespace,
        name,
        evictor,
        ..
    } = *review.request;
    let is_cached_as_unprotected = || {
        review
            .with_facts(|facts| stale_cache::needs_policy(review.request, facts, review.now().wall))
    };

    let Some(reader) = review.live() else {
        return false;
    };
    if !review.settings.hold_enabled || !review.can_hold() || !is_cached_as_unprotected() {
        return false;
    }

    let Some(workload) = review.handlers.index.workload_of_pod(namespace, name) else {
        return false;
    };
    // An opt-out applies immediately, even if no controller updates the policy's status.
    if is_opted_out(workload.handover.as_deref()) {
        return false;
    }

    let deadline = Instant::now() + TIMEOUT;
    let is_reported_protected = reader.is_reported_protected(&workload, evictor);
    match tokio::time::timeout_at(deadline, is_reported_protected).await {
        Ok(Ok(true)) => {}
        Ok(Ok(false)) => return false,
        failure => {
            tracing::debug!(%namespace, pod = %name, ?failure, "failed to read the HandoverPolicies; using the cache");
            return false;
        }
    }

    while is_cached_as_unprotected() {
        if Instant::now() >= deadline {
            return true;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    false
}
