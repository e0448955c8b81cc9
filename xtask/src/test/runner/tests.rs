use super::*;

#[test]
fn tests_are_counted_over_all_summaries() {
    let log = "running 2 tests\ntest result: ok. 2 passed; 0 failed; 0 ignored\n\n\
               test result: FAILED. 40 passed; 3 failed; 0 ignored";
    assert_eq!(count_tests(log), (42, 3));
    assert_eq!(count_tests("Checking belay"), (0, 0));
}
