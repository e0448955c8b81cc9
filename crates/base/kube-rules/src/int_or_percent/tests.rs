use super::IntOrPercent::{self, Int, Percent};

#[test]
fn only_whole_percentages_parse() {
    assert_eq!(IntOrPercent::parse_percent("25%"), Some(Percent(25)));
    for invalid in ["25", "%", "-5%", "+5%", "2.5%", ""] {
        assert_eq!(IntOrPercent::parse_percent(invalid), None, "{invalid:?}");
    }
}

#[test]
fn text_is_parsed_printed_and_resolved() {
    // The counts for a total of 10, rounded down and up.
    for (text, value, down, up) in [
        ("3", Int(3), 3, 3),
        ("25%", Percent(25), 2, 3),
        ("200%", Percent(200), 20, 20),
    ] {
        assert_eq!(IntOrPercent::parse(text), Some(value));
        assert_eq!(value.to_string(), text);
        assert_eq!(
            (value.round_down(10), value.round_up(10)),
            (down, up),
            "{text}"
        );
    }
    assert_eq!(Percent(u32::MAX).round_up(u32::MAX), u32::MAX);
    assert_eq!(IntOrPercent::from_int(-1), None);
}
