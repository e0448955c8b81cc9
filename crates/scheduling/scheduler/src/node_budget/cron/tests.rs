use super::*;

fn at(text: &str) -> Timestamp {
    text.parse().unwrap()
}

#[test]
fn next_occurrence_is_strictly_later() {
    let table = [
        ("0 9 * * *", "2026-12-24T08:59:59Z", "2026-12-24T09:00:00Z"),
        ("0 9 * * *", "2026-12-24T09:00:00Z", "2026-12-25T09:00:00Z"),
        (
            "0 9 * * mon-fri",
            "2026-12-25T10:00:00Z",
            "2026-12-28T09:00:00Z",
        ),
        (
            "*/20 * * * *",
            "2026-12-24T09:21:00Z",
            "2026-12-24T09:40:00Z",
        ),
        (
            "5/30 * * * *",
            "2026-12-24T09:06:00Z",
            "2026-12-24T09:35:00Z",
        ),
        (
            "0 0 1,15 * 3",
            "2026-12-02T00:00:00Z",
            "2026-12-09T00:00:00Z",
        ),
        ("0 0 31 * ?", "2026-02-01T00:00:00Z", "2026-03-31T00:00:00Z"),
        ("0 0 29 2 *", "2025-01-01T00:00:00Z", "2028-02-29T00:00:00Z"),
        ("@weekly", "2026-12-24T00:00:00Z", "2026-12-27T00:00:00Z"),
        (
            "0 0 1 JAN *",
            "2026-12-24T00:00:00Z",
            "2027-01-01T00:00:00Z",
        ),
    ];
    for (schedule, time, expected) in table {
        let next = Schedule::parse(schedule).unwrap().next_after(at(time));
        assert_eq!(next, Some(at(expected)), "{schedule} after {time}");
    }
}

#[test]
fn window_includes_start_and_excludes_end() {
    let hours = SignedDuration::from_hours;
    let table = [
        ("0 9 * * *", hours(8), "2026-12-24T08:59:59.999Z", false),
        ("0 9 * * *", hours(8), "2026-12-24T09:00:00Z", true),
        ("0 9 * * *", hours(8), "2026-12-24T16:59:59.999Z", true),
        ("0 9 * * *", hours(8), "2026-12-24T17:00:00Z", false),
        ("0 9 * * *", hours(24), "2026-12-24T08:59:59Z", true),
        ("0 0 30 2 *", hours(1), "2026-12-24T08:59:59Z", true),
    ];
    for (schedule, length, now, is_active) in table {
        assert_eq!(
            Schedule::parse(schedule)
                .unwrap()
                .is_active(length, at(now)),
            is_active,
            "{schedule} at {now}"
        );
    }
}

#[test]
fn parse_rejects_what_karpenter_rejects() {
    for text in [
        "",
        "* * * *",
        "* * * * * *",
        "60 * * * *",
        "* 24 * * *",
        "* * 0 * *",
        "* * * 13 *",
        "* * * * 7",
        "5-1 * * * *",
        "*/0 * * * *",
        "1-2-3 * * * *",
        "x * * * *",
        "@every 1h",
        "@sometimes",
        "-1 * * * *",
    ] {
        assert_eq!(Schedule::parse(text), None, "{text:?}");
    }
}
