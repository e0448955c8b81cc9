//! Reads the file for `--baseline`.

#[cfg(test)]
mod tests;

use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use belay_forecast::Baseline;
use belay_input::Cause;
use belay_input::parsing::read_text;
use belay_messages::wording::without_value;

/// Loads the JSON of an earlier forecast. `-` is standard input.
pub(in crate::cli) fn load(path: &Path) -> anyhow::Result<Baseline> {
    let read = || parse(&read_text(path.to_owned().into())?);
    read().with_context(|| {
        format!(
            "cannot use {} as a baseline, which must be the output of `belay forecast -o json`",
            path.display()
        )
    })
}

/// Ignores comment lines, in which users explain why they accept a finding. A JSON string cannot span lines.
fn parse(text: &str) -> anyhow::Result<Baseline> {
    ensure!(!text.trim().is_empty(), Cause::Empty);

    let is_comment = |line: &str| {
        ["#", "//"]
            .iter()
            .any(|marker| line.trim_start().starts_with(marker))
    };
    let json: String = text
        .split_inclusive('\n')
        .map(|line| if is_comment(line) { "\n" } else { line })
        .collect();
    serde_json::from_str(&json).map_err(|error| anyhow!(without_value(&error.to_string())))
}
