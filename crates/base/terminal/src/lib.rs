//! Lays out text, tables and colors for a terminal.
//!
//! This crate may depend only on `belay-messages`.

pub mod page;
pub mod words;
