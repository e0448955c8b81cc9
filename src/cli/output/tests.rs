use super::*;

#[test]
fn colour_is_for_terminals_and_for_those_who_ask() {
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
        let found = is_coloured(choice, is_terminal, no_color.map(OsStr::new), term.map(OsStr::new));
        assert_eq!(found, expected, "{choice} terminal={is_terminal} NO_COLOR={no_color:?} TERM={term:?}");
    }
}

#[test]
fn a_terminal_that_does_not_know_its_width_has_eighty_columns_and_none_is_too_narrow() {
    for (columns, expected) in [(Some(120), 120), (Some(10), NARROWEST), (Some(0), 80), (None, 80)] {
        assert_eq!(width(columns), expected, "{columns:?}");
    }
}
