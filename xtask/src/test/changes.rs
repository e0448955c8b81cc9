//! Finds the files that `--changed` compares, and the packages whose unit tests they can affect.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::Context as _;

use crate::workspace::{self, Package};

/// The packages whose tests check the whole repository, including the manual.
const REPOSITORY_CHECKS: [&str; 2] = ["belay", "xtask"];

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

/// The tests of another package compile this file through `#[path]`.
const SHARED_MODULE: &str = "webhook-server/src/tests/child.rs";

/// Returns the names of the packages whose unit tests the files can affect.
pub(super) fn affected_packages<'a>(
    packages: &'a [Package],
    files: &[String],
) -> BTreeSet<&'a str> {
    let mut changed = BTreeSet::new();
    let mut with_changed_tests = BTreeSet::new();
    for file in files {
        with_changed_tests.extend(REPOSITORY_CHECKS);
        if is_page(file) {
            continue;
        }

        // Any test can read a file that is not Rust code, such as a manifest, a fixture or the chart.
        let owner = match owner(packages, file) {
            Some(owner) if has_extension(file, "rs") && file != SHARED_MODULE => owner,
            _ => return packages.iter().map(|package| &*package.name).collect(),
        };
        if is_test(file) {
            with_changed_tests.insert(&*owner.name);
        } else {
            changed.insert(&*owner.name);
        }
    }

    add_dependents(packages, &mut changed);
    for package in packages {
        if package
            .dev_dependencies
            .iter()
            .any(|name| changed.contains(&**name))
        {
            with_changed_tests.insert(&*package.name);
        }
    }
    &changed | &with_changed_tests
}

fn add_dependents<'a>(packages: &'a [Package], names: &mut BTreeSet<&'a str>) {
    while let Some(dependent) = packages.iter().find(|package| {
        !names.contains(&*package.name)
            && package
                .dependencies
                .iter()
                .any(|name| names.contains(&**name))
    }) {
        names.insert(&dependent.name);
    }
}

/// Returns the innermost package whose directory contains the file.
fn owner<'a>(packages: &'a [Package], file: &str) -> Option<&'a Package> {
    let path = workspace::root_dir().join(file);
    packages
        .iter()
        .filter(|package| path.starts_with(&package.directory))
        .max_by_key(|package| package.directory.components().count())
}

/// A crate's own Markdown is not a page, because its doc comments can include it.
pub(super) fn is_page(file: &str) -> bool {
    has_extension(file, "md")
        && (file.starts_with("contributing/") || file.starts_with("docs/") || !file.contains('/'))
}

fn is_test(file: &str) -> bool {
    let mut below_sources = file.split('/').skip_while(|part| *part != "src");
    below_sources.any(|part| part == "tests" || part == "tests.rs")
}

fn has_extension(file: &str, extension: &str) -> bool {
    Path::new(file)
        .extension()
        .is_some_and(|actual| actual == extension)
}

#[cfg(test)]
mod tests;
