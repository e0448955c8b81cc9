//! Handovers that run into problems: abandoned drains, concurrent undo, pause and scale commands, and rejected writes.
//!
//! The tests share one control plane and one Belay installation with the shortest valid `abandonAfter`. The tests that
//! wait for it are in `abandoned`, which runs as the separate stage `timeouts`.

mod abandoned;
mod history;
mod interference;
mod recreate;
mod removers;
mod stage;
mod switches;
mod told;
