//! A fake API server and fixtures, for the tests of this and other crates.

#![allow(
    clippy::expect_used,
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    reason = "only tests call this code"
)]


use std::sync::Arc;

use belay_holds::view::surge::SurgeRecord;
use jiff::Timestamp;
use tokio_util::sync::CancellationToken;

pub use belay_client::testing::{ApiServer, Kind, RecordedRequest, Reply};
pub use belay_config::testing::{REQUIRED_KEYS, config, config_with_rules, rules};

use belay_writes::Applier;
use belay_client::lease::Leadership;
use belay_metrics::Metrics;
use belay_client::rate::TokenBucket;
use belay_client::tasks::Tasks;
use belay_client::watch::discovery::Resources;

/// Returns a surge from three replicas to four for the Deployment with UID `d`. `original` is the value to restore.
pub fn surge(original: Option<i32>) -> SurgeRecord {
    SurgeRecord {
        workload: "d".into(),
        original,
        base: 3,
        floor: 3,
        surge: 1,
        awaited: Vec::new(),
        released: Vec::new(),
        since: Timestamp::UNIX_EPOCH,
        renewed: false,
        revision: None,
    }
}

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
