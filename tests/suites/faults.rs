//! Fault injection: Belay or the API server is killed, hangs or lacks a permission.
//!
//! The faults are real: SIGKILL, SIGSTOP, an API server outage, or a verb removed from a ClusterRole. They would
//! disturb other tests, so these tests run sequentially on a dedicated cluster (see [`stage`]).
//!
//! Under every fault, the drain completes, a workload is restarted at most once per held pod, and hints become
//! correct. If Belay held the eviction, no request to the workload fails.

mod api_server;
mod attack;
mod busy;
mod deadline;
mod detach;
mod leader;
mod probe;
mod record;
mod silence;
pub(crate) mod stage;
mod standby;
mod surges;
mod webhook;
