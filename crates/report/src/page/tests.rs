use super::*;

const LONG: &str = "a reason that takes more room than there is in a terminal of sixty columns";

fn rows() -> Vec<Row> {
    vec![
        Row::of(["Karpenter", "Stays"]).note(LONG),
        Row::of(["kubectl drain", "Waits"]).note("short").toned(1, Tone::Waiting),
        Row::of(["deletion", "Goes"]),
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
    assert_eq!(table(Some(200), false, &rows()), expected, "as on a terminal that is wide enough");
}

#[test]
fn on_a_narrower_terminal_long_reasons_have_lines_of_their_own() {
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
    let found = table(Some(60), false, &[Row::of([key, "false", "Belay"]).note("about to be true")]);
    assert_eq!(found, format!("  {key}\n    false  Belay\n    about to be true\n"));
}

#[test]
fn colour_moves_no_column_and_is_nowhere_unless_asked_for() {
    let plain = table(None, false, &rows());
    assert!(!plain.contains('\u{1b}'), "{plain:?}");
    let coloured = table(None, true, &rows());
    assert!(coloured.contains("\u{1b}[33mWaits\u{1b}[0m  short"), "{coloured:?}");
    assert_eq!(coloured.replace("\u{1b}[33m", "").replace("\u{1b}[0m", ""), plain);
}

#[test]
fn control_characters_are_shown_and_not_obeyed() {
    let evil = "\u{1b}]0;title\u{7}\u{9b}31m\r\nWebhook: reached";
    let mut page = Page::new(Some(60), true);
    page.heading("Pod", evil);
    page.verdict("Evictions:", evil, Tone::Good, evil);
    page.line(2, evil);
    page.problem(evil);
    page.table(&["KEY"], "NOTE", &[Row::of([evil]).note(evil)]);
    let allowed = ["\u{1b}[1m", "\u{1b}[31m", "\u{1b}[32m", "\u{1b}[0m"];
    let rest = allowed.iter().fold(page.text().to_owned(), |text, code| text.replace(code, ""));
    assert!(rest.chars().all(|letter| letter == '\n' || !letter.is_control()), "{rest:?}");
    assert!(rest.lines().all(|line| !line.starts_with("Webhook")), "{rest}");
    assert!(rest.contains(r"\u{1b}]0;title\u{7}"), "{rest}");
}

#[test]
fn nothing_is_written_of_a_table_without_rows() {
    assert_eq!(table(None, true, &[]), "");
}

#[test]
fn a_word_that_is_longer_than_the_line_stays_whole() {
    assert_eq!(wrap("a bb cccccc d", Some(4)), ["a bb", "cccccc", "d"]);
    assert_eq!(wrap("a bb", None), ["a bb"]);
    assert_eq!(wrap("", Some(4)), [""]);
}
