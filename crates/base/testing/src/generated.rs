//! Checks of generated files. With `UPDATE_GOLDEN=1`, they rewrite the file instead. Paths start at the repository's root.

use std::path::Path;

use crate::repository;

const UPDATE: &str = "UPDATE_GOLDEN";

/// Asserts that a file contains exactly the generated text.
pub fn assert_generated(file: impl AsRef<Path>, expected: &str) {
    let path = repository().join(file);
    if std::env::var_os(UPDATE).is_some() {
        return std::fs::write(&path, expected).expect("failed to write the generated file");
    }
    let saved = std::fs::read_to_string(&path).unwrap_or_default();
    let line = expected
        .lines()
        .zip(saved.lines())
        .take_while(|(expected, saved)| expected == saved)
        .count();
    assert!(
        expected == saved,
        "{} is out of date; rerun the test with {UPDATE}=1 and review the diff. Line {} is now: {}",
        path.display(),
        line + 1,
        expected.lines().nth(line).unwrap_or_default()
    );
}

/// The line that stands for omitted output.
const GAP: &str = "…\n";

/// Asserts that a Markdown page shows this output between `$ COMMAND` and the end of its code block. A line `…` on
/// the page stands for any lines. An update writes the whole output.
pub fn assert_console_output(page: &str, command: &str, output: &str) {
    let text = std::fs::read_to_string(repository().join(page)).expect("failed to read the page");
    let prompt = format!("$ {command}\n");
    let (before, rest) = text.split_once(&prompt).unwrap_or_default();
    assert!(!rest.is_empty(), "{page} does not show {prompt}");

    let (shown, after) = rest.split_once("```").expect("the code block has no end");
    if !is_excerpt(shown, output) {
        assert_generated(page, &format!("{before}{prompt}{output}```{after}"));
    }
}

/// Returns whether the output starts with the text before the first gap, and has the other parts in order.
fn is_excerpt(shown: &str, output: &str) -> bool {
    let Some((start, later)) = shown.split_once(GAP) else {
        return shown == output;
    };
    let mut rest = output.strip_prefix(start);
    for part in later.split(GAP) {
        rest = rest.and_then(|rest| Some(rest.split_once(part)?.1));
    }
    rest.is_some()
}
