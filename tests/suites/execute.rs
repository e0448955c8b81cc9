//! The mode `Execute` beside the real Karpenter: pools shrink, and what fails is undone.
//!
//! Each test has a cluster and a Karpenter of its own, since both concern all of a cluster's nodes.

mod leader;
mod shrink;
mod stage;
mod undone;
