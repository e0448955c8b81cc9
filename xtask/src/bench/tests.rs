use super::*;

#[test]
fn the_page_has_a_place_for_figures() {
    let page = fs::read_to_string(workspace::folder().join("docs/benchmarks.md")).unwrap();
    assert!(put(&page, "| a |\n").is_some());
}

#[test]
fn a_table_takes_the_place_of_the_one_before() {
    let [begin, end] = MARKS;
    let text = format!("one\n\n{begin}{end}\n\ntwo\n");
    let once = put(&text, "| a |\n").unwrap();
    assert_eq!(once, format!("one\n\n{begin}\n| a |\n\n{end}\n\ntwo\n"));
    assert_eq!(put(&once, "| a |\n").unwrap(), once);
    assert_eq!(put("one", "| a |\n"), None);
}

#[test]
fn missed_and_unmeasured_targets_fail_the_run() {
    for (row, fails) in [
        ("| Benchmark | Measured | Target | |", false),
        ("| memory | 40.00 MiB | at most 64 MiB | met |", false),
        ("| cache misses | 3 missed |  |  |", false),
        ("| memory | 70.00 MiB | at most 64 MiB | missed |", true),
        ("| load | not measured: h2load is not installed |  |  |", true),
    ] {
        assert_eq!(!failed_rows(row).is_empty(), fails, "{row}");
    }
}
