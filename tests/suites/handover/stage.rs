//! The Belay installation that the handover tests share.

use std::time::Duration;

use belay_e2e::keda;
use belay_e2e::world::{Cluster, Namespace, test_on};
use serde_json::{Value, json};

/// `signalStability` in these tests. It is long enough to check several times that no handover starts early.
pub(crate) const STABILITY: Duration = Duration::from_secs(6);

/// Returns the chart values for these tests.
pub(crate) fn values() -> Value {
    json!({ "evictionHold": { "doom": { "signalStability": format!("{}s", STABILITY.as_secs()) } } })
}

/// Runs a test in its own namespace with the shared Belay installation.
pub(crate) fn handover(name: &str, body: impl AsyncFnOnce(&Namespace) -> anyhow::Result<()>) {
    test_on(
        &Cluster::shared("handover"),
        name,
        async |ns: &Namespace| {
            // Create the CRD first. A running Belay takes up to 30 seconds to discover a new kind.
            keda::install_crd(ns.cluster()).await?;
            ns.cluster().belay_with(values()).await?;
            body(ns).await
        },
    );
}
