use std::collections::BTreeSet;
use std::process::Command;

use serde_json::Value;

use super::*;
use crate::workspace;

fn stages_of(runs: &[Run]) -> impl Iterator<Item = &'static Stage> {
    STAGES
        .iter()
        .filter(|stage| runs.iter().any(|run| run.includes(stage.tier)))
}

#[test]
fn ci_builds_only_karpenter() {
    let needs: BTreeSet<Need> = stages_of(&[Run::Default, Run::Extended])
        .flat_map(|stage| stage.needs)
        .copied()
        .collect();
    // KEDA's CRD is only downloaded.
    assert_eq!(needs, BTreeSet::from([Need::Karpenter, Need::KedaCrd]));
}

#[test]
fn ci_has_the_suites_that_guard_safety() {
    let ci: Vec<&str> = stages_of(&[Run::Default, Run::Extended])
        .map(|stage| stage.name)
        .collect();
    for test in [
        "execute::leader::a",
        "faults::leader::a",
        "security::limits::a",
        "differential::a",
        "drain::crashes::a",
        "forecast::differential::a",
    ] {
        assert!(ci.contains(&stage_of(SUITES, test).unwrap()), "{test}");
    }
}

#[test]
fn ci_runs_the_default_and_the_extended_stages() {
    let script = std::fs::read_to_string(workspace::root_dir().join(".ci/run")).unwrap();
    let commands: Vec<&str> = script
        .lines()
        .filter(|line| line.starts_with("cargo xtask"))
        .collect();
    assert_eq!(
        commands,
        ["cargo xtask test", "cargo xtask test --extended"]
    );
}

#[test]
fn default_run_installs_no_package_and_no_tool() {
    for stage in stages_of(&[Run::Default]) {
        let uses_only_cargo = matches!(
            stage.work,
            Work::Format | Work::Lint | Work::Unit | Work::Suite(_)
        );
        assert!(
            uses_only_cargo && stage.package.is_none() && stage.needs.is_empty(),
            "{}",
            stage.name
        );
    }
}

#[test]
fn test_belongs_to_stage_with_longest_prefix() {
    for (binary, test, expected) in [
        (SUITES, "setbacks::history::undo", Some("setbacks")),
        (SUITES, "setbacks::abandoned::drain", Some("timeouts")),
        (SUITES, "cost::bind::new_pods", Some("cost-order")),
        (SUITES, "new_suite::test", None),
        ("chart", "plan::rbac", Some("chart")),
        ("chart", "schemas::every_version", Some("chart-oracles")),
    ] {
        assert_eq!(stage_of(binary, test), expected, "{test}");
    }
}

#[test]
fn no_two_stages_have_the_same_prefix() {
    let mut seen = BTreeSet::new();
    for suite in STAGES.iter().filter_map(Stage::suite) {
        for prefix in suite.prefixes {
            assert!(seen.insert((suite.binary, prefix)), "{prefix}");
        }
    }
}

/// Returns the steps of a job in the workflow that a release runs.
fn workflow_steps(job: &str) -> Vec<Value> {
    let path = workspace::root_dir().join(".github/workflows/ci.yml");
    let workflow: Value = serde_saphyr::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    workflow["jobs"][job]["steps"].as_array().unwrap().clone()
}

#[test]
fn workflow_installs_micromamba_before_the_stages_that_need_it() {
    for (job, runs) in [
        ("default", &[Run::Default]),
        ("programs", &[Run::All]),
        ("stage", &[Run::All]),
    ] {
        let has = |step: &Value, field: &str, text: &str| {
            step[field].as_str().unwrap_or_default().contains(text)
        };
        let is_installed = workflow_steps(job)
            .iter()
            .take_while(|step| !has(step, "run", "cargo xtask"))
            .any(|step| has(step, "uses", "setup-micromamba") && step["if"].is_null());
        let is_needed = stages_of(runs).any(Stage::needs_micromamba);
        assert_eq!(is_installed, is_needed, "{job}");
    }
}

#[test]
fn workflow_runs_exactly_the_stages_that_need_root_as_root() {
    // The functions print the command instead of running it.
    const STAND_INS: &str = r#"sudo() { echo "root $*"; }; cargo() { echo "user cargo $*"; }"#;
    let steps = workflow_steps("stage");
    let step = steps.iter().find(|step| step["name"] == "Run the stage");
    let step = step.unwrap();
    assert!(step["if"].is_null());
    let script = format!("{STAND_INS}\n{}", step["run"].as_str().unwrap());

    for stage in STAGES {
        let output = Command::new("bash")
            .args(["-ec", &script])
            .envs([("RUN", "--all"), ("STAGE", stage.name)])
            .output()
            .unwrap();
        let line = String::from_utf8(output.stdout).unwrap();
        assert_eq!(line.starts_with("root "), stage.needs_root, "{line}");
        let command = format!(" cargo xtask test {} --all\n", stage.name);
        assert!(line.ends_with(&command), "{}: {line}", stage.name);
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
