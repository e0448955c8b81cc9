//! Names the mistakes of the configuration that the controller runs with, once, when it first leads.

use tokio_util::sync::CancellationToken;

use super::{OwnPod, Shared};
use belay_api::config::Config;
use belay_cluster::live::schemas;

/// Runs until `stop`.
pub async fn run(shared: Shared, config: Config, own_pod: OwnPod, stop: CancellationToken) {
    stop.run_until_cancelled(report(&shared, &config, &own_pod)).await;
    stop.cancelled().await;
}

async fn report(shared: &Shared, config: &Config, own_pod: &OwnPod) {
    if shared.leadership.changes().wait_for(|leads| *leads).await.is_err() {
        return;
    }
    let (schemas, unread) = schemas::read(&shared.client, config.owner_kinds().collect()).await;
    for unread in unread {
        tracing::info!(%unread, "fields of an owner are not checked");
    }
    for mistake in config.mistakes(&schemas) {
        tracing::warn!(%mistake, "the configuration has a mistake, and is used as it is");
        shared.applier.publish_distinct_event(&own_pod.event(
            true,
            "ConfigurationMistake",
            "Check",
            mistake.to_string(),
        ));
    }
}
