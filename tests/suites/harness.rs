//! Tests of the harness itself, on the real control plane: what the other end-to-end tests take for granted.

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
