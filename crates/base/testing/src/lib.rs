//! Helpers for the tests of all crates.
//!
//! This crate depends on no other crate of Belay.

#![expect(
    clippy::expect_used,
    clippy::missing_panics_doc,
    reason = "only tests call this code"
)]

pub mod chance;
pub mod generated;
mod properties;
mod time;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

pub use properties::runner;
pub use time::{START, after};

/// Returns the root directory of the repository.
pub fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(3)
        .expect("this crate is in crates/base/")
}

/// A temporary directory that is removed when the value is dropped.
pub struct TempDir(PathBuf);

impl TempDir {
    /// Creates an empty directory.
    #[expect(
        clippy::new_without_default,
        reason = "a default value should not create a directory"
    )]
    pub fn new() -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let dir = std::env::temp_dir().join(format!("belay-test-{}-{number}", std::process::id()));
        std::fs::create_dir_all(&dir).expect("failed to create the temporary directory");
        Self(dir)
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Writes a file into the directory and returns its path.
    pub fn write(&self, name: &str, text: &str) -> PathBuf {
        let file = self.0.join(name);
        std::fs::write(&file, text).expect("failed to write the file");
        file
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
