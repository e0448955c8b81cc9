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
    let mut crates = crates_in(&root.join("crates"));
    crates.extend([root.to_owned(), root.join("webhook-certs")]);
    crates
}

/// Returns the directories of the crates at any depth below a directory.
pub(super) fn crates_in(directory: &Path) -> Vec<PathBuf> {
    if directory.join("Cargo.toml").is_file() {
        return vec![directory.to_owned()];
    }
    entries(directory)
        .filter(|path| path.is_dir())
        .flat_map(|path| crates_in(&path))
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
