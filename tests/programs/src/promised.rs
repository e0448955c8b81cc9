//! The commit whose behaviour, stored data and speed every later one keeps.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};

use super::cache_folder;

/// Its name.
pub const COMMIT: &str = "78c12ca";

/// The folder with its files, which are taken out of the repository where they are missing.
///
/// # Errors
/// When the repository does not have the commit, or the cache cannot be written.
pub fn source() -> anyhow::Result<PathBuf> {
    let folder = cache_folder()?.join(COMMIT);
    if folder.is_dir() {
        return Ok(folder);
    }
    let script = r#"mkdir -p "$1.new" && git archive --output "$1.tar" "$0" && tar -xf "$1.tar" -C "$1.new" &&
        rm "$1.tar" && mv "$1.new" "$1""#;
    let mut command = Command::new("sh");
    command.args(["-c", script, COMMIT]).arg(&folder).current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
    let status = command.status().context("cannot run sh")?;
    ensure!(status.success(), "commit {COMMIT} is not there; a shallow clone needs `git fetch --unshallow`");
    Ok(folder)
}
