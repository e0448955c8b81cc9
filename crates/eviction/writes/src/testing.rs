//! An applier for the tests of this and other crates.

use std::sync::Arc;

use belay_client::lease::Leadership;
use belay_client::rate::TokenBucket;
use belay_client::tasks::Tasks;
use belay_client::testing::ApiServer;
use belay_client::watch::discovery::Resources;
use belay_metrics::Metrics;
use tokio_util::sync::CancellationToken;

use crate::Applier;

/// Returns an applier that is the leader and has a high rate limit, with its leadership and metrics.
pub fn leading_applier(
    api: &ApiServer,
    resources: Resources,
    pod_name: Option<&str>,
) -> (Arc<Applier>, Arc<Leadership>, Arc<Metrics>) {
    let (leadership, metrics) = (
        Arc::new(Leadership::default()),
        Arc::new(Metrics::default()),
    );
    leadership.win();
    let applier = Applier::start(
        api.client.clone(),
        Arc::clone(&leadership),
        Arc::new(TokenBucket::new(1000)),
        resources,
        pod_name.map(str::to_owned),
        Arc::clone(&metrics),
        &Tasks::new(CancellationToken::new()),
    );
    (applier, leadership, metrics)
}
