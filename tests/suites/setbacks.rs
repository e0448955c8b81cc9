//! Handovers that do not go their way: drains that are given up, people who undo, pause and scale, writes that are refused.
//!
//! The tests share one control plane and one Belay, whose `abandonAfter` is as short as it may be. The tests that wait for
//! it are in `abandoned`, which runs as the separate stage `timeouts`.

mod abandoned;
mod history;
mod interference;
mod recreate;
mod removers;
mod stage;
mod switches;
mod told;
