use super::*;

#[test]
fn log_is_counted_and_script_errors_are_rejected() {
    for (log, expected) in [
        ("", Some(Counts::default())),
        (
            "ok\nfailed\nok\n",
            Some(Counts {
                total: 3,
                failed: 1,
            }),
        ),
        ("ok\nsh: usleep: not found\n", None),
    ] {
        assert_eq!(Counts::parse(log).ok(), expected, "{log}");
    }
}
