use std::collections::BTreeSet;

use super::*;

/// Returns each crate that Cargo would compile, with its features.
fn crates_with_features(args: &[&str]) -> BTreeSet<String> {
    let output = cargo()
        .args(["tree", "--frozen", "--prefix=none", "--format={p} [{f}]"])
        .args(args)
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let tree = String::from_utf8(output.stdout).unwrap();
    tree.lines()
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect()
}

#[test]
fn plain_build_and_the_tests_of_each_crate_share_the_features_of_the_workspace() {
    let workspace = crates_with_features(&["--workspace"]);
    let mut selections = vec!["--edges=no-dev".to_owned()];
    for package in packages().unwrap() {
        selections.push(format!("--package={}", package.name));
    }

    for selection in selections {
        let selected = crates_with_features(&[&selection]);
        let differences: Vec<_> = selected.difference(&workspace).collect();
        assert!(
            differences.is_empty(),
            "`cargo tree {selection}` has fewer features than `cargo tree --workspace`: {differences:#?}. Enable a \
             library's features in xtask/features/libraries, and `testing` in the crate's dev-dependencies"
        );
    }
}

#[test]
fn released_binary_has_no_test_features() {
    let crates = crates_with_features(&["--package=belay", "--edges=no-dev"]);
    let for_tests: Vec<_> = crates
        .iter()
        .filter(|line| line.contains("testing]") || line.contains("test-util"))
        .collect();
    assert!(crates.len() > 100 && for_tests.is_empty(), "{for_tests:?}");
}
