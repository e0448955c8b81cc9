use super::*;

#[test]
fn tests_are_counted_over_all_summaries() {
    let log = "running 2 tests\ntest result: ok. 2 passed; 0 failed; 0 ignored\n\n\
               test result: FAILED. 40 passed; 3 failed; 0 ignored";
    assert_eq!(count_tests(log), (42, 3));
    assert_eq!(count_tests("Checking belay"), (0, 0));
}

#[test]
fn failed_tests_are_read_from_the_closing_list() {
    let output = "test a ... FAILED\n\nfailures:\n\n---- a stdout ----\nfailures:\n    output\n";
    let closing = "\nfailures:\n    a\n    b::c\n\ntest result: FAILED. 0 passed; 2 failed;";
    assert_eq!(failed_tests(&format!("{output}{closing}")), ["a", "b::c"]);
    assert_eq!(failed_tests(output), [""; 0]);
}

#[test]
fn failed_and_missing_programs_are_recorded_as_failures() {
    let logs = std::env::temp_dir().join(format!("belay-runner-{}", std::process::id()));
    let runner = Runner::new(logs.clone()).unwrap();
    for (program, expected) in [("true", true), ("false", false), ("missing-program", false)] {
        assert_eq!(
            runner
                .step("unit", program, &mut Command::new(program))
                .has_passed,
            expected
        );
    }
    std::fs::remove_dir_all(logs).unwrap();
    let totals = runner.finish(Duration::ZERO);
    assert_eq!(
        (totals.failed, totals.failed_steps),
        (2, vec!["false".to_owned(), "missing-program".to_owned()])
    );
}

#[test]
fn every_run_appends_the_times_of_its_steps() {
    let logs = std::env::temp_dir().join(format!("belay-times-{}", std::process::id()));
    for program in ["true", "false"] {
        let runner = Runner::new(logs.clone()).unwrap();
        runner.step("unit", program, &mut Command::new(program));
        runner.finish(Duration::from_millis(61_500));
    }
    let times = std::fs::read_to_string(logs.join(TIMES)).unwrap();
    std::fs::remove_dir_all(logs).unwrap();
    let rows: Vec<Vec<&str>> = times.lines().map(|row| row.split('\t').collect()).collect();
    let results: Vec<String> = rows
        .iter()
        .map(|row| format!("{} {}", row[1], row[3]))
        .collect();
    assert_eq!(
        results,
        [
            "step result",
            "true ok",
            "total ok",
            "false failed",
            "total failed"
        ]
    );
    assert_eq!(rows[2][2], "61.5");
    assert_eq!((rows[0][4], rows[1][4]), ("cpu_seconds", rows[2][4]));
}
