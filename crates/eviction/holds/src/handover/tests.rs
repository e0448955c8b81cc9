//! Table tests of the handover reconcile. Each case is named after the rule that it checks.

mod ending;
mod leaving;
mod min_ready;
mod node_deadline;
mod restart;
mod situation;
