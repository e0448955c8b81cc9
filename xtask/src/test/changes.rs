//! Finds the files that `--changed` compares.

use std::path::Path;
use std::process::Command;

use anyhow::Context as _;

use crate::workspace;

/// Returns the files that differ from the common ancestor of `base` and HEAD, including uncommitted and untracked ones.
pub(super) fn changed_files(repository: &Path, base: &str) -> anyhow::Result<Vec<String>> {
    let git = |args: &[&str]| workspace::git(Command::new("git").current_dir(repository), args);
    let ancestor = git(&["merge-base", "--end-of-options", base, "HEAD"]).with_context(|| {
        format!("{base} is not a usable base (specify a commit or branch, as in `--changed main`)")
    })?;
    // A moved file affects the stages of both its paths.
    let tracked = git(&[
        "diff",
        "--name-only",
        "--no-renames",
        "-z",
        ancestor.trim(),
        "--",
    ])?;
    let untracked = git(&["ls-files", "--others", "--exclude-standard", "-z"])?;
    Ok(tracked
        .split_terminator('\0')
        .chain(untracked.split_terminator('\0'))
        .map(str::to_owned)
        .collect())
}

#[cfg(test)]
mod tests;
