use super::*;

fn affected(graph: &Graph, files: &str) -> Result<BTreeSet<&'static str>, String> {
    let files: Vec<String> = files.split_whitespace().map(str::to_owned).collect();
    graph.affected(&files).map_err(|error| error.to_string())
}

#[test]
fn files_select_the_stages_that_use_them() {
    let graph = Graph::read().unwrap();
    for (files, selected, skipped) in [
        (
            "crates/planner/src/lib.rs",
            "plan execute karpenter upgrade oracles image doc",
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
            "forecast fit upgrade",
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
        ("docs/introduction.md", "book chart", "e2e oracles"),
        ("tests/src/world.rs", "e2e harness chart", "oracles"),
        ("tests/programs/src/lib.rs", "e2e oracles chart", "book"),
        (
            "tests/chart/golden/default.yaml",
            "chart chart-oracles",
            "e2e oracles",
        ),
        (
            "tests/suites/karpenter/scene.rs",
            "karpenter execute upgrade",
            "page chart oracles",
        ),
        ("tests/suites/page/contrast.js", "page", "e2e plan chart"),
        (
            ".github/workflows/ci.yml deny.toml",
            "workflows deny",
            "e2e book",
        ),
    ] {
        let actual = affected(&graph, files).unwrap();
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
        "",
        "CHANGELOG.md release/package.sh benches/figures/main.rs",
        "crates/core/src/a/tests.rs src/tests/layers.rs",
    ] {
        assert_eq!(
            affected(&graph, files).unwrap(),
            BTreeSet::from(["format", "lint", "unit"]),
            "{files}"
        );
    }
}

#[test]
fn changed_subject_adds_its_stages() {
    for (file, expected) in [
        (
            "webhook-certs/src/cert.rs",
            "certificate-modes certificates",
        ),
        (
            "crates/controllers/src/certificates.rs",
            "certificate-modes certificates",
        ),
        ("crates/controllers/src/eviction_requests.rs", "requests"),
        ("charts/belay/values.yaml", "chart-keys chart-oracles"),
        ("crates/drain/src/run.rs", "drain"),
        ("Dockerfile", "image"),
        ("crates/planner/src/lib.rs", ""),
    ] {
        assert_eq!(
            with_changed_subject(&[file.to_owned()]),
            expected.split_whitespace().collect(),
            "{file}"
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
fn files_with_unknown_effect_are_reported() {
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
        assert_eq!(
            affected(&graph, &format!("README.md {file}")),
            Err(format!("{file} can affect any stage"))
        );
    }
}

#[test]
fn changes_are_committed_uncommitted_and_untracked_files_since_the_common_ancestor() {
    let repository = std::env::temp_dir().join(format!("belay-changes-{}", std::process::id()));
    std::fs::create_dir_all(&repository).unwrap();
    let script = "commit() { git add --all; git -c user.name=a -c user.email=a@example.com commit --message a; }
        git init --initial-branch=base
        for file in same moved edited; do echo $file > $file; done; echo ignored > .gitignore; commit
        git branch work; touch only-in-base; commit; git switch work
        git mv moved renamed; commit; echo more >> edited; touch untracked ignored";
    let mut shell = Command::new("sh");
    shell
        .env_clear()
        .envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    let output = shell
        .args(["-ec", script])
        .current_dir(&repository)
        .output()
        .unwrap();
    let changed = changed_files(&repository, "base");
    let without_base = changed_files(&repository, "missing");
    std::fs::remove_dir_all(repository).unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert_eq!(
        changed.unwrap(),
        ["edited", "moved", "renamed", "untracked"]
    );
    assert!(
        without_base
            .unwrap_err()
            .to_string()
            .starts_with("missing is not a usable base")
    );
}
