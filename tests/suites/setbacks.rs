//! Handovers that do not go their way: drains that are given up, people who undo, pause and scale, writes that are refused.
//!
//! The tests share one control plane and one Belay, whose `abandonAfter` is as short as it may be. Those that wait for it
//! come first by their names.

mod abandoned;
#[allow(dead_code, reason = "the words are shared with other test binaries, and not every word is needed here")]
#[path = "busy_support.rs"]
mod busy_support;
mod history;
mod interference;
mod recreate;
mod removers;
mod stage;
#[allow(dead_code, reason = "the words are shared with other test binaries, and not every word is needed here")]
#[path = "support.rs"]
mod support;
#[allow(dead_code, reason = "the words are shared with other test binaries, and not every word is needed here")]
#[path = "handover/surge.rs"]
mod surge;
mod switches;
mod told;
