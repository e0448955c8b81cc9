use super::*;

#[test]
fn annotation_value_is_parsed_like_karpenter() {
    let at = |second| Timestamp::from_second(second).unwrap();
    let table = [
        ("true", None, DoNotDisrupt::Always),
        ("True", Some(at(0)), DoNotDisrupt::Unreadable),
        ("-5m", Some(at(0)), DoNotDisrupt::Unreadable),
        ("5m", None, DoNotDisrupt::NotStarted),
        ("5m", Some(at(801)), DoNotDisrupt::Until(at(1101))),
        ("5m", Some(at(700)), DoNotDisrupt::Expired),
        ("2562047h", Some(Timestamp::MAX), DoNotDisrupt::Always),
    ];
    for (value, started, expected) in table {
        assert_eq!(
            DoNotDisrupt::parse(value, started, at(1000)),
            expected,
            "{value} since {started:?}"
        );
    }
}
