use super::*;

#[test]
fn tests_are_counted_over_all_summaries() {
    let log = "running 2 tests\ntest result: ok. 2 passed; 0 failed; 0 ignored\n\n\
               test result: FAILED. 40 passed; 3 failed; 0 ignored";
    assert_eq!(count_tests(log), (42, 3));
    assert_eq!(count_tests("Checking belay"), (0, 0));
}

#[test]
fn failed_and_missing_programs_are_recorded_as_failures() {
    let logs = std::env::temp_dir().join(format!("belay-runner-{}", std::process::id()));
    let runner = Runner::new(logs.clone(), 1, false).unwrap();
    for (program, expected) in [("true", true), ("false", false), ("missing-program", false)] {
        assert_eq!(runner.step(program, &mut Command::new(program)), expected);
        assert_eq!(runner.has_stopped(), !expected);
    }
    std::fs::remove_dir_all(logs).unwrap();
    let totals = runner.finish();
    assert_eq!(
        (totals.failed, totals.failed_steps),
        (2, vec!["false".to_owned(), "missing-program".to_owned()])
    );
}
