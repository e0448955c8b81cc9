//! The mode `Execute` beside the real Karpenter: pools shrink, and what fails is undone.
//!
//! Each test has a cluster and a Karpenter of its own, since both concern all of a cluster's nodes.

#![expect(clippy::expect_used, reason = "a helper that cannot go on fails the test that called it")]

mod leader;
#[allow(dead_code, reason = "the words are shared with other test binaries, and not every word is needed here")]
#[path = "karpenter/scene.rs"]
mod scene;
mod shrink;
mod stage;
mod undone;
#[allow(dead_code, reason = "the words are shared with other test binaries, and not every word is needed here")]
#[path = "karpenter/values.rs"]
mod values;
