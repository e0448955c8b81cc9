use proptest::prelude::*;

use super::*;

#[test]
fn parse_matches_kubernetes() {
    let table = [
        ("0", Some(0)),
        ("500m", Some(500)),
        ("2", Some(2000)),
        ("1.5", Some(1500)),
        (".5", Some(500)),
        ("5.", Some(5000)),
        ("+3", Some(3000)),
        ("-1", Some(-1000)),
        ("1Ki", Some(1_024_000)),
        ("1.5Gi", Some(1_610_612_736_000)),
        ("16Ti", Some(17_592_186_044_416_000)),
        ("2k", Some(2_000_000)),
        ("1e3", Some(1_000_000)),
        ("1E3", Some(1_000_000)),
        ("12E", Some(i64::MAX)),
        ("1E", Some(i64::MAX)),
        ("100u", Some(1)),
        ("1n", Some(1)),
        ("1000001n", Some(2)),
        ("1e-3", Some(1)),
        ("0.0001", Some(1)),
        (
            "99999999999999999999999999999999999999999999",
            Some(i64::MAX),
        ),
        ("", None),
        ("m", None),
        (".", None),
        ("1.2.3", None),
        ("1 Gi", None),
        ("1gi", None),
        ("1K", None),
        ("ten", None),
        ("1e", None),
    ];
    for (text, expected) in table {
        assert_eq!(
            Quantity::parse(text).ok().map(Quantity::milli),
            expected,
            "{text:?}"
        );
    }
}

#[test]
fn units_round_up() {
    for (milli, units) in [(0, 0), (1, 1), (1000, 1), (1001, 2), (-1, 0), (-1000, -1)] {
        assert_eq!(Quantity::from_milli(milli).units(), units, "{milli}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn display_and_parse_round_trip(milli in any::<i64>()) {
        let quantity = Quantity::from_milli(milli);
        // Parsing saturates at `i64::MAX` before it applies the sign.
        prop_assume!(milli != i64::MIN);
        prop_assert_eq!(Quantity::parse(&quantity.to_string()), Ok(quantity));
    }

    #[test]
    fn parse_never_panics(text in ".{0,40}") {
        let _ = Quantity::parse(&text);
    }
}
