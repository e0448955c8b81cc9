//! Tests of the repository as a whole.

mod agreement;
mod docs;
mod keys;
mod layers;
#[cfg(unix)]
mod nightly;
#[cfg(target_os = "linux")]
mod packaging;
mod sources;
