use super::*;

#[test]
fn color_is_used_on_terminal_or_when_forced() {
    use ColorChoice::{Always, Auto, Never};
    let table = [
        (Auto, true, None, Some("xterm"), true),
        (Auto, false, None, Some("xterm"), false),
        (Auto, true, Some("1"), Some("xterm"), false),
        (Auto, true, Some(""), Some("xterm"), true),
        (Auto, true, None, Some("dumb"), false),
        (Auto, true, None, None, false),
        (Always, false, Some("1"), None, true),
        (Never, true, None, Some("xterm"), false),
    ];
    for (choice, is_terminal, no_color, term, expected) in table {
        let actual = use_color(
            choice,
            is_terminal,
            no_color.map(OsStr::new),
            term.map(OsStr::new),
        );
        assert_eq!(
            actual, expected,
            "{choice} terminal={is_terminal} NO_COLOR={no_color:?} TERM={term:?}"
        );
    }
}

#[test]
fn width_defaults_to_80_and_has_minimum() {
    for (columns, expected) in [
        (Some(120), 120),
        (Some(10), MIN_WIDTH),
        (Some(0), 80),
        (None, 80),
    ] {
        assert_eq!(width(columns), expected, "{columns:?}");
    }
}
