//! Reports mistakes in the controller's configuration once, when this replica first becomes the leader.
//!
//! # Events
//!
//! - `ConfigurationMistake` (Warning, Check, leader's pod): The configuration has a mistake, such as a busy rule
//!   expression that reads an unknown field. Belay uses the configuration unchanged. Correct it, and validate it with
//!   `belay check-config`.

use tokio_util::sync::CancellationToken;

use super::{OwnPod, Shared};
use belay_cache::live::schemas;
use belay_config::Config;

/// Runs until `stop` is cancelled.
pub fn run(
    shared: Shared,
    config: Config,
    own_pod: OwnPod,
    stop: CancellationToken,
) -> crate::ControlLoop {
    Box::pin(async move {
        stop.run_until_cancelled(report(&shared, &config, &own_pod))
            .await;
        stop.cancelled().await;
    })
}

async fn report(shared: &Shared, config: &Config, own_pod: &OwnPod) {
    let mut leadership = shared.leadership.changes();
    if leadership.wait_for(|is_leader| *is_leader).await.is_err() {
        return;
    }

    let (schemas, unread_schemas) =
        schemas::read(&shared.client, config.rule_kinds().collect()).await;
    for unread in unread_schemas {
        tracing::info!(
            %unread,
            "cannot read the schema of a kind that a busy rule reads; busy rules still apply, but their field names \
             are not validated"
        );
    }

    for mistake in config.mistakes(&schemas) {
        tracing::warn!(
            %mistake,
            "found a mistake in the configuration; using the configuration unchanged until you fix the Helm values"
        );
        let event = own_pod.event(true, "ConfigurationMistake", "Check", mistake.to_string());
        shared.applier.publish_distinct_event(&event);
    }
}
