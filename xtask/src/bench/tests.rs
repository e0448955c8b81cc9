use super::*;

#[test]
fn benchmarks_page_has_table_markers() {
    let page =
        fs::read_to_string(workspace::root_dir().join("contributing/benchmarks.md")).unwrap();
    assert!(replace_table(&page, "| a |\n").is_some());
}

#[test]
fn new_table_replaces_previous_table() {
    let [begin, end] = MARKS;
    let text = format!("one\n\n{begin}{end}\n\ntwo\n");
    let once = replace_table(&text, "| a |\n").unwrap();
    assert_eq!(once, format!("one\n\n{begin}\n| a |\n\n{end}\n\ntwo\n"));
    assert_eq!(replace_table(&once, "| a |\n").unwrap(), once);
    assert_eq!(replace_table("one", "| a |\n"), None);
}

#[test]
fn missed_and_unmeasured_targets_fail_the_run() {
    for (row, fails) in [
        ("| Benchmark | Measured | Target | |", false),
        ("| memory | 40.00 MiB | at most 64 MiB | met |", false),
        ("| cache misses | 3 missed |  |  |", false),
        ("| memory | 70.00 MiB | at most 64 MiB | missed |", true),
        (
            "| peak memory while listing and planning 50000 pods | 150.00 MiB | at most 128 MiB | missed |",
            false,
        ),
        (
            "| peak memory while listing and planning 50000 pods | 250.00 MiB | at most 128 MiB | missed |",
            true,
        ),
        (
            "| patch: 8 requests/s; controller-runtime: 4 | 2.00 times | at least 3 times | missed |",
            true,
        ),
        (
            "| load | not measured: h2load is not installed |  |  |",
            true,
        ),
    ] {
        assert_eq!(
            !failed_rows(&known_misses::mark(row)).is_empty(),
            fails,
            "{row}"
        );
    }
}
