//! Compares Belay's predictions with upstream code. The oracles are small Go programs that call upstream packages.
//!
//! No cluster is needed. Cases come from a custom generator instead of a property test, because all cases are sent to
//! one run of the oracle. The cases are deterministic, and `BELAY_ORACLE_SEED` selects other cases.
//!
//! CI uses the responses in `recorded/` instead of building the oracles.

#![expect(clippy::expect_used, reason = "a helper fails its test by panicking")]

mod ask;
mod autoscaler;
mod chance;
mod consolidation;
mod daemon_sets;
mod devices;
mod files;
mod filters;
mod fit;
mod multi_node;
mod plan;
mod planners;
mod referee;
mod removal;
mod scheduler;
mod simulation;
mod spread;
mod steps;
mod volumes;
