//! Tests for enabling and disabling busy hints in a running cluster.
//!
//! A Helm release affects the whole cluster, so these tests run sequentially on a dedicated cluster (see [`stage`]).

mod leaving;
mod mistakes;
mod restart;
mod stage;
mod switching_on;
