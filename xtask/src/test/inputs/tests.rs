use std::path::PathBuf;

use super::*;
use crate::test::selection::Selected;

fn affected_by(graph: &Graph, files: &str) -> Vec<Selected> {
    let mut selected = Selected::every(graph);
    selected.retain(|one| !one.inputs(graph, files.split_whitespace()).is_empty());
    selected
}

fn affected(graph: &Graph, files: &str) -> BTreeSet<&'static str> {
    let selected = affected_by(graph, files);
    selected.iter().map(|one| one.stage.name).collect()
}

#[test]
fn files_select_the_stages_that_use_them() {
    let graph = Graph::read().unwrap();
    for (files, selected, skipped) in [
        (
            "crates/planner/src/lib.rs",
            "plan execute karpenter oracles image doc",
            "busy faults cost chart book",
        ),
        (
            "crates/packing/src/lib.rs",
            "plan execute oracles",
            "busy faults",
        ),
        (
            "crates/forecast/src/lib.rs",
            "forecast page",
            "busy handover chart",
        ),
        (
            "crates/drain/src/lib.rs",
            "drain drain-upgrades recovery image",
            "execute certificates forecast e2e",
        ),
        (
            "crates/manifests/src/lib.rs",
            "forecast fit",
            "busy faults certificates",
        ),
        ("crates/simulate/src/lib.rs", "detach setbacks plan", "book"),
        (
            "docs/examples/snapshot-role.yaml",
            "forecast book",
            "e2e drain",
        ),
        (
            "crates/webhook/src/lib.rs",
            "e2e faults plan chart",
            "oracles book",
        ),
        (
            "crates/controllers/src/lib.rs",
            "e2e cost execute",
            "oracles chart",
        ),
        (
            "crates/core/src/lib.rs",
            "e2e plan oracles chart",
            "book deny workflows",
        ),
        ("src/main.rs", "e2e plan", "oracles chart"),
        (
            "charts/belay/values.yaml",
            "chart chart-oracles e2e upgrade",
            "oracles doc",
        ),
        (
            "docs/introduction.md",
            "book chart-docs",
            "e2e oracles chart",
        ),
        ("tests/src/world.rs", "e2e harness chart", "oracles"),
        ("tests/programs/src/lib.rs", "e2e oracles chart", "book"),
        (
            "tests/chart/golden/default.yaml",
            "chart chart-oracles",
            "e2e oracles",
        ),
        (
            "tests/suites/karpenter/scene.rs",
            "karpenter execute",
            "page chart oracles",
        ),
        ("tests/suites/e2e/edges.rs", "e2e", "page plan"),
        ("tests/suites/page/contrast.js", "page", "e2e plan chart"),
        (
            ".github/workflows/ci.yml deny.toml",
            "workflows deny",
            "e2e book",
        ),
    ] {
        let actual = affected(&graph, files);
        for (names, expected) in [(selected, true), (skipped, false)] {
            for name in names.split(' ') {
                assert!(
                    STAGES.iter().any(|stage| stage.name == name),
                    "there is no stage {name}"
                );
                assert_eq!(actual.contains(name), expected, "{name} for {files}");
            }
        }
    }
}

#[test]
fn unit_tests_and_benchmarks_select_no_suite() {
    let graph = Graph::read().unwrap();
    for files in [
        "CHANGELOG.md release/package.sh benches/figures/main.rs",
        "crates/core/src/a/tests.rs src/tests/layers.rs",
    ] {
        assert_eq!(
            affected(&graph, files),
            BTreeSet::from(["format", "lint", "unit"]),
            "{files}"
        );
    }
}

#[test]
fn every_subject_matches_a_file() {
    for prefix in STAGES.iter().flat_map(|stage| stage.subject) {
        let exists = |path: String| workspace::root_dir().join(path).exists();
        assert!(
            exists((*prefix).to_owned()) || exists(format!("{prefix}.rs")),
            "{prefix}"
        );
    }
}

#[test]
fn file_with_unknown_effect_affects_every_stage() {
    let graph = Graph::read().unwrap();
    for file in [
        ".cargo/config.toml",
        "Cargo.lock",
        "crates/planner/Cargo.toml",
        "crates/removed/src/lib.rs",
        "tests/fixtures/crds/agones.dev.yaml",
        "tests/go/oracles/go.mod",
        "tests/suites/main.rs",
        "xtask/src/test/stages.rs",
    ] {
        assert_eq!(affected(&graph, file).len(), STAGES.len(), "{file}");
    }
}

#[test]
fn file_affects_the_unit_tests_of_its_crate_and_of_the_dependents() {
    struct Case {
        file: &'static str,
        crates: &'static str,
    }
    let graph = Graph::read().unwrap();
    for Case { file, crates } in [
        Case {
            file: "crates/drain/src/run.rs",
            crates: "belay belay-cleanup belay-drain xtask",
        },
        Case {
            file: "crates/drain/Cargo.toml",
            crates: "belay belay-cleanup belay-drain xtask",
        },
        Case {
            file: "crates/core/src/eviction/tests.rs",
            crates: "belay belay-core xtask",
        },
        Case {
            file: "xtask/src/test.rs",
            crates: "belay xtask xtask-cluster",
        },
        Case {
            file: "docs/guides/drain.md",
            crates: "belay",
        },
        Case {
            file: "docs/examples/upgrade-cluster.yaml",
            crates: "belay belay-inspect xtask",
        },
        Case {
            file: "contributing/benchmarks.md",
            crates: "belay xtask",
        },
    ] {
        let selected = affected_by(&graph, file);
        let actual: BTreeSet<&str> = selected
            .iter()
            .filter_map(|one| Some(one.package.as_ref()?.name.as_str()))
            .collect();
        assert_eq!(actual, crates.split(' ').collect(), "{file}");
    }

    let all = Selected::every(&graph).len();
    assert_eq!(affected_by(&graph, "Cargo.lock").len(), all);
}

/// Returns the repository's files that the string literals of a source file refer to.
fn files_named_in(source: &Path) -> Vec<PathBuf> {
    let root = workspace::root_dir();
    let text = std::fs::read_to_string(source).unwrap();
    // Product code names pages only in its messages.
    let is_test = is_unit_test(source.strip_prefix(&root).unwrap().to_str().unwrap());

    let mut files = Vec::new();
    for literal in text.split('"') {
        // Of a path with a variable part, only the directory is known.
        let fixed = literal.split('{').next().unwrap();
        let base = if fixed.starts_with("../../") {
            source.parent().unwrap()
        } else if is_test && has_prefix(fixed, &[CHARTS, "contributing/", "docs/", "tests/"]) {
            &root
        } else {
            continue;
        };
        if let Ok(path) = base.join(fixed).canonicalize() {
            files.push(if path.is_dir() {
                path.join("file")
            } else {
                path
            });
        }
    }
    files
}

#[test]
fn every_file_that_a_crate_names_is_an_input_of_its_unit_tests() {
    let graph = Graph::read().unwrap();
    let root = workspace::root_dir().canonicalize().unwrap();
    let mut count = 0;
    // These tests have the names of pages as examples.
    for package in graph.packages().iter().filter(|one| one.name != "xtask") {
        let sources = package.directory.join("src");
        if !sources.exists() {
            continue;
        }
        for source in rust_files(&sources).unwrap() {
            for path in files_named_in(&source) {
                let file = path.strip_prefix(&root).unwrap().to_str().unwrap();
                let inputs = graph.unit_test_inputs(package, [file].into_iter());
                assert!(
                    inputs == [file],
                    "{} reads {file}; add it to OUTSIDE_FILES",
                    source.display()
                );
                count += 1;
            }
        }
    }
    assert!(count > 30, "found only {count} files");
}
