//! `Execute` mode alongside the real Karpenter: pools shrink, and failed commands are undone.
//!
//! A command is a set of nodes to remove plus the nodes that replace them. Belay records its current step in the
//! ConsolidationPlan's `status.execution` or `status.concurrentExecutions`, which these tests call the record.
//!
//! Belay and Karpenter both act on all nodes, so each test has its own cluster and Karpenter.

mod bindings;
mod leader;
mod pools;
pub(crate) mod several;
mod shrink;
pub(crate) mod stage;
mod stopped;
mod undone;
pub(crate) mod writes;
