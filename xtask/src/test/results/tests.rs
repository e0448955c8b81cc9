use super::*;
use crate::test::selection::{Tests, stage_names};
use crate::test::stages::STAGES;

/// A repository with one file, and a directory for the results.
struct Fixture(PathBuf);

impl Fixture {
    fn new(name: &str) -> Self {
        let fixture =
            Self(std::env::temp_dir().join(format!("belay-results-{name}-{}", std::process::id())));
        std::fs::create_dir_all(fixture.0.join("repository")).unwrap();
        workspace::git(
            Command::new("git").current_dir(fixture.0.join("repository")),
            &["init"],
        )
        .unwrap();
        fixture.write("first");
        fixture
    }

    fn write(&self, text: &str) {
        self.write_to("untracked", text);
    }

    fn write_to(&self, file: &str, text: &str) -> PathBuf {
        let path = self.0.join("repository").join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text).unwrap();
        path
    }

    fn start_run(&self) -> Results {
        self.start_run_with(&[]).unwrap()
    }

    fn start_run_with(&self, variables: &[&str]) -> anyhow::Result<Results> {
        let variables = variables
            .iter()
            .map(|name| (name.into(), "1".into()))
            .collect();
        Results::for_repository(&self.0, self.0.join("repository"), variables)
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        std::fs::remove_dir_all(&self.0).unwrap();
    }
}

fn faults(is_release: bool, tests: Tests) -> Selected {
    Selected {
        is_release,
        tests,
        ..Selected::whole(STAGES.iter().find(|stage| stage.name == "faults").unwrap())
    }
}

/// Records one of a stage's two steps. `failed` is `None` if it passed, and empty if it crashed.
fn record(results: &Results, selected: &Selected, tests: &str, failed: Option<&str>) {
    let names = |text: &str| text.split_whitespace().map(str::to_owned).collect();
    let (name, target, command) = (
        "faults-1".to_owned(),
        "suites".to_owned(),
        Command::new("true"),
    );
    let step = Step {
        selected,
        name,
        steps_in_stage: 2,
        load: 0,
        tests: names(tests),
        target,
        command,
    };
    results.record(
        &step,
        &Outcome {
            has_passed: failed.is_none(),
            failed_tests: names(failed.unwrap_or_default()),
        },
    );
}

fn pass(results: &Results, selected: &Selected) {
    record(results, selected, "a b", None);
    record(results, selected, "c d", None);
}

#[test]
fn pass_counts_only_for_the_same_inputs() {
    let (fixture, release) = (Fixture::new("same"), faults(true, Tests::All));
    pass(&fixture.start_run(), &release);
    assert!(fixture.start_run().has_passed(&release));
    assert!(!fixture.start_run().has_passed(&faults(false, Tests::All)));
    assert!(
        !fixture
            .start_run_with(&["BELAY_DRAIN_PAIRS"])
            .unwrap()
            .has_passed(&release)
    );
    let with_other_binary = fixture.start_run_with(&[workspace::BELAY_BIN]).unwrap();
    pass(&with_other_binary, &release);
    assert!(!with_other_binary.has_passed(&release));
    fixture.write("second");
    assert!(!fixture.start_run().has_passed(&release));
    fixture.write("first");
    assert!(fixture.start_run().has_passed(&release));
}

#[test]
fn edit_repeats_only_the_stages_that_it_can_affect() {
    let fixture = Fixture::new("edits");
    let results = fixture.start_run();
    let all = Selected::every(results.graph());
    for selected in &all {
        pass(&results, selected);
    }
    let except = |skipped: &[&str]| {
        STAGES
            .iter()
            .map(|stage| stage.name)
            .filter(|name| !skipped.contains(name))
            .collect()
    };
    for (file, expected) in [
        (
            "docs/guides/drain.md",
            vec!["unit", "chart-docs", "chart-oracles", "book"],
        ),
        (
            "crates/drain/src/run.rs",
            vec![
                "format",
                "lint",
                "unit",
                "image",
                "drain-upgrades",
                "drain",
                "recovery",
                "oldest-kubernetes",
                "doc",
            ],
        ),
        (
            "crates/decide/src/hold.rs",
            except(&["deny", "workflows", "book"]),
        ),
        ("Cargo.lock", except(&[])),
    ] {
        let path = fixture.write_to(file, "edited");
        let results = fixture.start_run();
        let repeated = stage_names(all.iter().filter(|one| !results.has_passed(one)));
        assert_eq!(repeated, expected, "{file}");
        std::fs::remove_file(path).unwrap();
    }
}

#[test]
fn each_crate_has_its_own_pass_and_failure() {
    let fixture = Fixture::new("crates");
    let results = fixture.start_run();
    let mut crates = Selected::every(results.graph());
    crates.retain(|one| one.package.is_some());
    for selected in &crates {
        pass(&results, selected);
    }
    let core = crates.iter().find(|one| one.name() == "unit-belay-core");
    record(&fixture.start_run(), core.unwrap(), "a b", Some("a"));
    fixture.write_to("docs/guides/drain.md", "edited");

    let results = fixture.start_run();
    crates.retain(|one| !results.has_passed(one));
    let repeated: Vec<_> = crates.iter().map(Selected::name).collect();
    assert_eq!(repeated, ["unit-belay", "unit-belay-core"]);
    assert!(results.failure("unit-belay").is_none());
    assert!(results.failure("unit-belay-core").is_some());
}

#[test]
fn unrelated_edit_during_a_run_keeps_the_pass() {
    let fixture = Fixture::new("unrelated");
    let selected = faults(false, Tests::All);
    let results = fixture.start_run();
    fixture.write_to("docs/guides/drain.md", "edited");
    pass(&results, &selected);
    assert!(fixture.start_run().has_passed(&selected));
}

#[test]
fn incomplete_or_outdated_pass_does_not_count() {
    let (fixture, release) = (Fixture::new("incomplete"), faults(true, Tests::All));
    for _ in 0..2 {
        record(&fixture.start_run(), &release, "a b", None);
    }
    assert!(
        !fixture.start_run().has_passed(&release),
        "each run was interrupted"
    );

    pass(
        &fixture.start_run(),
        &faults(true, Tests::Containing(vec!["a".to_owned()])),
    );
    assert!(
        !fixture.start_run().has_passed(&release),
        "the run had a filter"
    );

    let results = fixture.start_run();
    fixture.write("second");
    pass(&results, &release);
    fixture.write("first");
    assert!(
        !fixture.start_run().has_passed(&release),
        "a file was edited during the run"
    );

    pass(&fixture.start_run(), &release);
    record(&fixture.start_run(), &release, "a b", Some("a"));
    assert!(
        !fixture.start_run().has_passed(&release),
        "a test has failed since"
    );
}

#[test]
fn test_stays_failed_until_it_passes() {
    let (fixture, selected) = (Fixture::new("failed"), faults(true, Tests::All));
    for (tests, failed, expected) in [
        ("a b", Some("b"), "b"),
        ("c d", Some(""), "b c d"),
        ("a", None, "b c d"),
        ("b c", Some("c"), "c d"),
        ("c d", None, ""),
    ] {
        record(&fixture.start_run(), &selected, tests, failed);
        let ids = fixture
            .start_run()
            .failure("faults")
            .map(|failure| failure.ids)
            .unwrap_or_default();
        assert_eq!(
            ids,
            expected
                .split_whitespace()
                .map(|test| steps::id("suites", test))
                .collect(),
            "after {tests}"
        );
    }
}

#[test]
fn damaged_file_is_an_error() {
    let fixture = Fixture::new("damaged");
    std::fs::write(fixture.start_run().path(), "{").unwrap();
    let error = fixture.start_run_with(&[]).err().unwrap();
    assert!(
        error.to_string().ends_with("results.json; delete the file"),
        "{error}"
    );
}
