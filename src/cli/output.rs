//! Prints command output as text or JSON, and selects the color and width.

use std::ffi::OsStr;
use std::io::{ErrorKind, IsTerminal as _, Write as _};

use anyhow::Context as _;
use clap::{Args, ColorChoice, ValueEnum};
use serde::Serialize;
use terminal_size::{Width, terminal_size_of};

use belay_terminal::page::{HumanReadable, Page, escape_invisible};

/// Minimum output width. In fewer columns, tables would be unreadable.
const MIN_WIDTH: usize = 40;

/// The `--help` heading for these flags.
const HEADING: &str = "Output";

#[derive(Args, Clone, Copy, Debug)]
pub(super) struct OutputArgs {
    /// Output format.
    #[arg(short, long, default_value = "text", help_heading = HEADING)]
    output: Output,
    /// When to use color.
    ///
    /// auto uses color on a terminal, unless NO_COLOR is set or TERM is dumb.
    #[arg(long, value_name = "WHEN", default_value = "auto", help_heading = HEADING)]
    color: ColorChoice,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Output {
    /// Human-readable text.
    Text,
    /// One JSON document. Later versions only add fields.
    Json,
}

impl OutputArgs {
    /// Creates the arguments for a command that defines its own `--output` flag.
    pub(super) const fn new(is_json: bool, color: ColorChoice) -> Self {
        Self {
            output: if is_json { Output::Json } else { Output::Text },
            color,
        }
    }

    /// Prints a report to standard output.
    pub(super) fn print(self, report: &(impl HumanReadable + Serialize)) -> anyhow::Result<()> {
        match self.output {
            Output::Text => {
                let mut page = self.page();
                report.write(&mut page);
                write_out(page.text().as_bytes())
            }
            Output::Json => {
                let json = serde_json::to_string_pretty(report).context("cannot write JSON")?;
                write_out(format!("{json}\n").as_bytes())
            }
        }
    }

    pub(super) fn is_json(self) -> bool {
        self.output == Output::Json
    }

    pub(super) fn page(self) -> Page {
        let out = std::io::stdout();
        let is_terminal = out.is_terminal();

        let page_width = is_terminal.then(|| {
            let columns = terminal_size_of(out).map(|(Width(columns), _)| columns);
            width(columns)
        });

        let no_color = std::env::var_os("NO_COLOR");
        let term = std::env::var_os("TERM");
        let has_color = use_color(
            self.color,
            is_terminal,
            no_color.as_deref(),
            term.as_deref(),
        );

        Page::new(page_width, has_color)
    }
}

/// Returns whether to use color. `NO_COLOR` applies only if it is set and not empty (no-color.org).
fn use_color(
    choice: ColorChoice,
    is_terminal: bool,
    no_color: Option<&OsStr>,
    term: Option<&OsStr>,
) -> bool {
    match choice {
        ColorChoice::Always => true,
        ColorChoice::Never => false,
        ColorChoice::Auto => {
            is_terminal
                && no_color.is_none_or(OsStr::is_empty)
                && term.is_some_and(|term| term != "dumb")
        }
    }
}

/// Returns the output width for a terminal with `columns` columns, or 80 if its size is unknown.
fn width(columns: Option<u16>) -> usize {
    match columns {
        None | Some(0) => 80,
        Some(columns) => usize::from(columns).max(MIN_WIDTH),
    }
}

/// Writes to standard output. Ignores a closed pipe, which is normal with `head`.
pub(super) fn write_out(text: &[u8]) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text).and_then(|()| out.flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        result => result.context("cannot write to standard output"),
    }
}

/// Writes a line to standard error. Unlike `eprintln!`, it does not panic on a closed pipe, as with `2>&1 | head`.
pub(super) fn write_err(line: impl std::fmt::Display) {
    // The line can include names from files and arguments, which may contain control characters.
    let lines: Vec<String> = line.to_string().split('\n').map(escape_invisible).collect();
    // There is nowhere to report this error.
    let _ = writeln!(std::io::stderr(), "{}", lines.join("\n"));
}

#[cfg(test)]
mod tests;
