//! Lets `cargo test -p CRATE` and `cargo xtask test` share their compiled libraries. The manifest is all that it needs.
//!
//! Cargo enables only the features that the selected packages request, and compiles a library and its dependents again
//! for each set of features (doc.rust-lang.org/cargo/reference/resolver.html#features). The tests of each crate depend
//! on this one, so they request the same set. Cargo's `resolver.feature-unification` replaces it, once that is stable.
