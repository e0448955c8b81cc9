use clap::Parser;

use super::*;

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    selection: SelectionArgs,
}

/// Selects the stages for a command line, without earlier results.
fn select(line: &str) -> Result<Vec<Selected>, String> {
    let cli = Cli::try_parse_from(["test"].into_iter().chain(line.split_whitespace()))
        .map_err(|error| error.to_string())?;
    let directory = std::env::temp_dir().join(format!(
        "belay-selection-{}-{:?}",
        std::process::id(),
        std::thread::current().id()
    ));
    let selected = cli.selection.select(&Results::open(&directory).unwrap());
    std::fs::remove_dir_all(directory).unwrap();
    selected
        .map(|selection| selection.selected)
        .map_err(|error| error.to_string())
}

fn names(line: &str) -> Vec<&'static str> {
    stage_names(&select(line).unwrap())
}

#[test]
fn flags_select_stages() {
    assert_eq!(names("--quick"), ["format", "lint", "unit"]);
    assert_eq!(names("--quick --skip lint"), ["format", "unit"]);
    assert_eq!(names("soak unit unit"), ["unit", "soak"]);
    assert_eq!(names("unit --filter a"), ["unit"]);
    let searched = names("--filter a");
    assert!(
        ["e2e", "faults", "soak"]
            .iter()
            .all(|name| searched.contains(name))
            && !searched.contains(&"unit")
    );
}

#[test]
fn release_run_has_each_stage_of_ci_and_the_remaining_ones() {
    let (default, extended, all) = (names(""), names("--extended"), names("--all"));
    assert!(default.iter().all(|name| !extended.contains(name)));
    let remaining: Vec<&str> = all
        .iter()
        .copied()
        .filter(|name| !default.contains(name) && !extended.contains(name))
        .collect();
    assert_eq!(
        default.len() + extended.len() + remaining.len(),
        STAGES.len()
    );
    let expected = "image certificate-modes certificates drain-upgrades situations execute cost \
                    karpenter-comparisons karpenter-launches steering upgrade timeouts soak prometheus \
                    mass-drain busy install rollouts argo-cd descheduler kustomize oldest-kubernetes requests harness \
                    chart-keys chart-oracles cost-large doc";
    assert_eq!(remaining.join(" "), expected);
}

#[test]
fn only_the_release_run_builds_kubernetes_for_suites_that_do_not_require_it() {
    for (line, expected) in [
        ("faults --filter a", &[][..]),
        ("faults --all", &[Need::NewestKubernetes]),
        ("e2e --all", &[]),
        ("chart --all", &[]),
        ("execute --all", &[Need::NewestKubernetes, Need::Karpenter]),
        ("requests", &[Need::NewestKubernetes]),
        ("oldest-kubernetes --all", &[Need::OldestKubernetes]),
        ("oracles --all", &[Need::Oracles]),
    ] {
        assert_eq!(select(line).unwrap()[0].needs(), expected, "{line}");
    }
}

#[test]
fn unknown_stage_and_empty_selection_are_errors() {
    for (line, expected) in [
        ("uint", "no stage \"uint\""),
        ("--skip pages", "no stage \"pages\""),
        ("unit --skip unit", "leaves no stage"),
        ("--failed", "no failed test is recorded"),
        ("--failed unit", "cannot be used with"),
        ("format --filter a", "--filter applies only to"),
        ("--skip e2e unit", "separate them with commas"),
        ("--filter=", "a value is required"),
    ] {
        let error = select(line).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn commands_of_ci_reuse_no_pass() {
    for (line, expected) in [
        ("", false),
        ("--extended", false),
        ("faults", false),
        ("--changed", true),
        ("--all", true),
    ] {
        let cli = Cli::parse_from(["test"].into_iter().chain(line.split_whitespace()));
        assert_eq!(cli.selection.reuses_passes(), expected, "{line}");
    }
}

#[test]
fn changed_runs_only_quick_stages_and_suggests_the_affected_suites() {
    struct Case {
        line: &'static str,
        file: &'static str,
        runs: &'static str,
        suggests: &'static [&'static str],
        omits: &'static [&'static str],
    }
    let graph = Graph::read().unwrap();
    for case in [
        Case {
            line: "--changed",
            file: "crates/drain/src/run.rs",
            runs: "format lint unit",
            suggests: &["drain", "recovery"],
            omits: &["e2e", "image", "doc"],
        },
        Case {
            line: "--changed",
            file: "crates/decide/src/cost/cluster.rs",
            runs: "format lint unit",
            suggests: &["e2e", "faults", "chart", "cost"],
            omits: &["certificates", "book"],
        },
        Case {
            line: "--changed",
            file: "docs/guides/drain.md",
            runs: "unit chart-docs",
            suggests: &["book"],
            omits: &["chart", "chart-docs", "drain"],
        },
        Case {
            line: "--changed",
            file: "charts/belay/values.yaml",
            runs: "format lint unit chart chart-docs",
            suggests: &["chart-live", "chart-keys", "e2e"],
            omits: &["chart", "oracles"],
        },
        Case {
            line: "--changed",
            file: "Cargo.lock",
            runs: "format lint unit",
            suggests: &["e2e", "deny"],
            omits: &["image"],
        },
        Case {
            line: "--quick --changed",
            file: "docs/guides/drain.md",
            runs: "unit",
            suggests: &["chart-docs"],
            omits: &["unit"],
        },
        Case {
            line: "--all --changed",
            file: "crates/drain/src/run.rs",
            runs: "format lint unit image drain-upgrades drain recovery oldest-kubernetes doc",
            suggests: &[],
            omits: &["drain", "e2e"],
        },
    ] {
        let cli = Cli::parse_from(["test"].into_iter().chain(case.line.split_whitespace()));
        let files = [case.file.to_owned()];
        let Selection {
            selected,
            suggested,
        } = cli.selection.for_changes(&graph, Some(&files));

        let context = format!("{} for {} suggests {suggested:?}", case.line, case.file);
        assert_eq!(stage_names(&selected).join(" "), case.runs, "{context}");
        let is_suggested = |name| suggested.contains(name);
        assert!(case.suggests.iter().all(is_suggested), "{context}");
        assert!(!case.omits.iter().any(is_suggested), "{context}");
    }
}

#[test]
fn unknown_base_treats_every_file_as_changed() {
    assert_eq!(
        names("--changed no-such-branch"),
        ["format", "lint", "unit", "chart", "chart-docs"]
    );
    assert_eq!(names("--all --changed no-such-branch"), names("--all"));
}
