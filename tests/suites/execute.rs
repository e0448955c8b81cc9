//! `Execute` mode alongside the real Karpenter: pools shrink, and failed commands are undone.
//!
//! A command is a set of nodes to remove plus at most one replacement node. Belay records its current step in the
//! ConsolidationPlan's `status.execution`, which these tests call the record.
//!
//! Belay and Karpenter both act on all nodes, so each test has its own cluster and Karpenter.

mod leader;
mod shrink;
mod stage;
mod undone;
