//! Finds the source files of the workspace.

use std::path::{Path, PathBuf};

use belay_testing::repository;

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
}

/// Returns the directories of the root crate and of the library crates.
pub(super) fn product_crates() -> Vec<PathBuf> {
    let root = repository();
    entries(&root.join("crates"))
        .chain([root.to_owned(), root.join("webhook-certs")])
        .collect()
}

/// Returns the Rust files below a directory, except for test code.
pub(super) fn sources(directory: &Path) -> Vec<PathBuf> {
    let is_test_code = |path: &PathBuf| {
        path.file_stem()
            .is_some_and(|name| name == "tests" || name == "testing")
    };
    let mut files = Vec::new();
    for path in entries(directory).filter(|path| !is_test_code(path)) {
        if path.is_dir() {
            files.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files
}
