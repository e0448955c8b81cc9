//! Tests of the repository as a whole.

mod agreement;
mod docs;
mod layers;
#[cfg(unix)]
mod nightly;
#[cfg(target_os = "linux")]
mod packaging;
mod sources;
