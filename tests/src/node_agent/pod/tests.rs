use super::*;

#[test]
fn a_grace_period_can_only_be_shortened() {
    let now = Instant::now();
    let in_seconds = |seconds| Some(now + Duration::from_secs(seconds));
    for (case, known, deadline, expected) in [
        ("not deleted", None, None, None),
        ("deleted", None, in_seconds(30), in_seconds(30)),
        (
            "deleted again with a shorter grace period",
            in_seconds(30),
            in_seconds(5),
            in_seconds(5),
        ),
        (
            "a later update must not extend the deadline",
            in_seconds(5),
            in_seconds(6),
            in_seconds(5),
        ),
        (
            "a stale pod without a deletion timestamp",
            in_seconds(5),
            None,
            in_seconds(5),
        ),
    ] {
        let mut value = known;
        let changed = shorten(&mut value, deadline);
        assert_eq!(value, expected, "{case}");
        assert_eq!(changed, known != expected, "{case}");
    }
}
