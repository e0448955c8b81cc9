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

/// Asserts that a Markdown page shows this output between `$ COMMAND` and the end of its code block.
pub fn assert_console_output(page: &str, command: &str, output: &str) {
    let text = std::fs::read_to_string(repository().join(page)).expect("failed to read the page");
    let prompt = format!("$ {command}\n");
    let (before, rest) = text.split_once(&prompt).unwrap_or_default();
    assert!(!rest.is_empty(), "{page} does not show {prompt}");
    let (_, after) = rest.split_once("```").expect("the code block has no end");
    assert_generated(page, &format!("{before}{prompt}{output}```{after}"));
}
