//! Lets `cargo build` and `cargo xtask test` share their compiled crates, as a default member of the workspace.
//!
//! `cargo install` and `cargo build --package belay` do not select it, so a released binary has no test features.
//! It cannot be part of `library-features`, because an edit of `belay-cache` would then rebuild all tests.
