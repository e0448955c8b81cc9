//! Tests of the harness itself on a real control plane. The other end-to-end tests rely on this behavior.

mod arc;
mod autoscaling;
mod belay;
mod ends;
mod instances;
mod nodes;
mod objects;
mod programs;
mod serving;
mod webhooks;

use belay_e2e::world::{Cluster, Namespace, test_on};

/// Runs a test on this suite's cluster, where Belay is not installed.
fn test(name: &str, body: impl AsyncFnOnce(&Namespace) -> anyhow::Result<()>) {
    test_on(&Cluster::shared("harness"), name, body);
}
