//! End-to-end tests with real `kubectl drain` and Deployments, simulated runners, and Belay installed by its chart.
//!
//! These tests share one control plane and one Belay installation. They run in parallel, each with its own namespace
//! and nodes. Tests that would disturb others, for example by killing replicas, are in `faults`. Tests that enable or
//! disable hints are in `busy`.

mod busy_arc;
mod busy_drain;
mod busy_explain;
mod busy_foreign;
mod busy_hints;
mod busy_jobs;
mod busy_presets;
mod columns;
mod command_line;
mod edges;
mod handover;
mod kubeconfigs;
