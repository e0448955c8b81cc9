//! `Execute` mode alongside the real Karpenter: pools shrink, and failed commands are undone.
//!
//! Belay and Karpenter both act on all nodes, so each test has its own cluster and Karpenter.

mod leader;
mod shrink;
mod stage;
mod undone;
