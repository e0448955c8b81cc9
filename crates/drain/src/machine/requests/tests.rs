use super::*;

#[test]
fn denials_are_retried_for_a_minute_after_each_restart() {
    let start = Timestamp::UNIX_EPOCH;
    let mut denials = AuthFailures::default();
    let table = [
        (0, true),
        (10, true),
        (20, true),
        (30, true),
        (40, true),
        (50, true),
        (60, false),
        (3600, true),
    ];
    for (second, expected) in table {
        assert_eq!(
            denials.tolerates(start + SignedDuration::from_secs(second)),
            expected,
            "{second}"
        );
    }
}
