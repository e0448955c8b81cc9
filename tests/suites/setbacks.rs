//! Handovers that do not go their way: drains that are given up, people who undo, pause and scale, writes that are refused.
//!
//! The tests share one control plane and one Belay, whose `abandonAfter` is as short as it may be. Those that wait for it
//! come first by their names.

mod abandoned;
mod history;
mod interference;
mod recreate;
mod removers;
mod stage;
mod switches;
mod told;
