use super::*;
use crate::ownership::Record;
use IntOrPercent::{Int, Percent};

#[test]
fn missing_pods_resolve_as_the_deployment_controller_resolves_them() {
    let table = [
        ("the default of 25% and 25% surges for one replica", Percent(25), Percent(25), 1, 0),
        ("the default lets one of four go", Percent(25), Percent(25), 4, 1),
        ("surge 0 and unavailable 0 let one go, or nothing could move", Int(0), Int(0), 1, 1),
        ("surge 0 and a share that rounds to nothing let one go", Int(0), Percent(25), 1, 1),
        ("surge 1 and unavailable 0 let none go", Int(1), Int(0), 1, 0),
        ("unavailable 1 lets one go even with surge", Int(1), Int(1), 1, 1),
        ("100% unavailable lets all go", Percent(0), Percent(100), 3, 3),
    ];
    for (name, max_surge, max_unavailable, replicas, expected) in table {
        let strategy = Strategy::RollingUpdate { max_surge, max_unavailable };
        assert_eq!(strategy.max_missing(replicas), Some(expected), "{name}");
    }
    assert_eq!(Strategy::Recreate.max_missing(1), None);
}

#[test]
fn a_mark_is_ours_only_where_the_record_says_so() {
    let victim = Record::parse(Some(r#"{"controller.kubernetes.io/pod-deletion-cost":"-1048576"}"#));
    let ranked = Record::parse(Some(r#"{"controller.kubernetes.io/pod-deletion-cost":"-7"}"#));
    let given_up = Record::parse(Some(r#"{"controller.kubernetes.io/pod-deletion-cost":null}"#));
    let none = Record::default();
    let table = [
        ("nothing stands there", None, &none, ScaleDownMark::Free),
        ("a rank stands there", Some("-7"), &ranked, ScaleDownMark::Free),
        ("a rank was taken away", None, &ranked, ScaleDownMark::Free),
        ("it is marked", Some("-1048576"), &victim, ScaleDownMark::Lowest),
        ("the mark was taken away", None, &victim, ScaleDownMark::Stripped),
        ("the mark was changed", Some("5"), &victim, ScaleDownMark::Taken),
        ("a user's value", Some("5"), &none, ScaleDownMark::Taken),
        ("a user's value that happens to be the mark", Some("-1048576"), &none, ScaleDownMark::Taken),
        ("given up", None, &given_up, ScaleDownMark::Taken),
    ];
    for (name, cost, record, expected) in table {
        assert_eq!(ScaleDownMark::read(cost, record), expected, "{name}");
    }
}

#[test]
fn only_whole_percentages_parse() {
    assert_eq!(IntOrPercent::parse_percent("25%"), Some(Percent(25)));
    for wrong in ["25", "%", "-5%", "2.5%", ""] {
        assert_eq!(IntOrPercent::parse_percent(wrong), None, "{wrong:?}");
    }
}
