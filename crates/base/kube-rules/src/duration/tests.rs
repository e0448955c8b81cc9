use super::*;

#[test]
fn durations_are_parsed_like_go() {
    const SECOND: i64 = 1_000_000_000;
    for (text, nanos) in [
        ("0", Some(0)),
        ("-0", Some(0)),
        ("5s", Some(5 * SECOND)),
        ("30m", Some(30 * 60 * SECOND)),
        ("1h30m", Some(5400 * SECOND)),
        ("1.5h", Some(5400 * SECOND)),
        (".5s", Some(SECOND / 2)),
        ("1.s", Some(SECOND)),
        ("+2s", Some(2 * SECOND)),
        ("-1.5h", Some(-5400 * SECOND)),
        ("10ms20us30ns", Some(10_020_030)),
        ("3\u{b5}s", Some(3_000)),
        ("3\u{3bc}s", Some(3_000)),
        ("1s1s", Some(2 * SECOND)),
        ("0.3333333333333333333h", Some(1_200 * SECOND - 1)),
        ("2562047h47m16.854775807s", Some(i64::MAX)),
        ("2562047h47m16.854775808s", None),
        ("99999999999999999999999999999999999999999h", None),
        ("", None),
        ("-", None),
        ("3", None),
        ("-3", None),
        ("s", None),
        (".", None),
        (".s", None),
        ("1d", None),
        ("1 h", None),
        ("1h ", None),
        ("True", None),
        ("false", None),
        ("1H", None),
    ] {
        assert_eq!(
            parse(text),
            nanos.map(SignedDuration::from_nanos),
            "{text:?}"
        );
    }
}
