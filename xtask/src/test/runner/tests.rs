use super::*;

#[test]
fn tests_are_counted_over_all_summaries() {
    let log = "running 2 tests\ntest result: ok. 2 passed; 0 failed; 0 ignored\n\n\
               test result: FAILED. 40 passed; 3 failed; 0 ignored";
    assert_eq!(count_tests(log), (42, 3));
    assert_eq!(count_tests("Checking belay"), (0, 0));
}

#[test]
fn errors_and_panics_are_recorded_as_failures() {
    let logs = std::env::temp_dir().join(format!("belay-runner-{}", std::process::id()));
    let runner = Runner::new(logs.clone()).unwrap();
    assert_eq!(runner.step("passes", |log| log.run(&mut Command::new("true"))), Some(()));
    assert_eq!(runner.step("fails", |log| log.run(&mut Command::new("false"))), None);
    assert_eq!(runner.step::<()>("panics", |_| panic!("a defect")), None);
    std::fs::remove_dir_all(logs).unwrap();
    let totals = runner.into_totals();
    assert_eq!((totals.failed, totals.failed_steps), (2, vec!["fails".to_owned(), "panics".to_owned()]));
}
