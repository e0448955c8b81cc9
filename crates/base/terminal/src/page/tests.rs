use super::*;

const LONG: &str = "a reason that takes more room than there is in a terminal of sixty columns";

fn rows() -> Vec<Row> {
    vec![
        Row::new(["Karpenter", "Stays"]).note(LONG),
        Row::new(["kubectl drain", "Waits"])
            .note("short")
            .with_tone(1, Tone::Waiting),
        Row::new(["deletion", "Goes"]),
    ]
}

fn table(width: Option<usize>, is_coloured: bool, rows: &[Row]) -> String {
    let mut page = Page::new(width, is_coloured);
    page.table(&["WHO", "POD"], "BECAUSE", rows);
    page.text().to_owned()
}

#[test]
fn without_a_terminal_each_row_is_one_line() {
    let expected = format!(
        "  WHO            POD    BECAUSE\n  Karpenter      Stays  {LONG}\n  kubectl drain  Waits  short\n  deletion       Goes\n"
    );
    assert_eq!(table(None, false, &rows()), expected);
    assert_eq!(
        table(Some(200), false, &rows()),
        expected,
        "a wide terminal must get the same output"
    );
}

#[test]
fn narrow_terminal_moves_long_notes_to_separate_lines() {
    let expected = "  WHO            POD
  Karpenter      Stays
    a reason that takes more room than there is in a
    terminal of sixty columns
  kubectl drain  Waits
    short
  deletion       Goes
";
    assert_eq!(table(Some(60), false, &rows()), expected);
}

#[test]
fn cells_that_do_not_fit_are_stacked() {
    let key = "annotation cluster-autoscaler.kubernetes.io/safe-to-evict";
    let actual = table(
        Some(60),
        false,
        &[Row::new([key, "false", "Belay"]).note("about to be true")],
    );
    assert_eq!(
        actual,
        format!("  {key}\n    false  Belay\n    about to be true\n")
    );
}

#[test]
fn color_is_opt_in_and_preserves_alignment() {
    let plain = table(None, false, &rows());
    assert!(!plain.contains('\u{1b}'), "{plain:?}");
    let coloured = table(None, true, &rows());
    assert!(
        coloured.contains("\u{1b}[33mWaits\u{1b}[0m  short"),
        "{coloured:?}"
    );
    assert_eq!(
        coloured.replace("\u{1b}[33m", "").replace("\u{1b}[0m", ""),
        plain
    );
}

#[test]
fn control_characters_are_escaped() {
    let evil = "\u{1b}]0;title\u{7}\u{9b}31m\r\nWebhook: reached";
    let mut page = Page::new(Some(60), true);
    page.heading("Pod", evil);
    page.verdict("Evictions:", evil, Tone::Good, evil);
    page.line(2, evil);
    page.problem(evil);
    page.table(&["KEY"], "NOTE", &[Row::new([evil]).note(evil)]);
    let allowed = ["\u{1b}[1m", "\u{1b}[31m", "\u{1b}[32m", "\u{1b}[0m"];
    let rest = allowed
        .iter()
        .fold(page.text().to_owned(), |text, code| text.replace(code, ""));
    assert!(
        rest.chars()
            .all(|letter| letter == '\n' || !letter.is_control()),
        "{rest:?}"
    );
    assert!(
        rest.lines().all(|line| !line.starts_with("Webhook")),
        "{rest}"
    );
    assert!(rest.contains(r"\u{1b}]0;title\u{7}"), "{rest}");
}

#[test]
fn empty_table_writes_nothing() {
    assert_eq!(table(None, true, &[]), "");
}

#[test]
fn long_word_is_not_split() {
    assert_eq!(wrap("a bb cccccc d", Some(4)), ["a bb", "cccccc", "d"]);
    assert_eq!(wrap("a bb", None), ["a bb"]);
    assert_eq!(wrap("", Some(4)), [""]);
}
