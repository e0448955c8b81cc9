use super::*;

const TEXT: &str =
    "# TYPE looks counter\nlooks{kind=\"a\"} 2\nlooks{kind=\"b\"} 3\nlooks_seconds 7\nsize 1.5e3\n";

#[test]
fn sums_only_the_series_of_the_named_metric() {
    for (name, labels, expected) in [
        ("looks", "", 5.0),
        ("looks", "kind=\"b\"", 3.0),
        ("size", "", 1500.0),
        ("look", "", 0.0),
    ] {
        let actual = sum(TEXT, name, labels).unwrap();
        assert!(
            (actual - expected).abs() < f64::EPSILON,
            "{name} {labels}: {actual}"
        );
    }
}

#[test]
fn non_numeric_value_is_an_error() {
    assert!(sum("looks many", "looks", "").is_err());
}
