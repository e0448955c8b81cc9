//! What commands print: text for people or JSON for programs, and whether in colour and how wide.

use std::ffi::OsStr;
use std::io::{ErrorKind, IsTerminal as _, Write as _};

use anyhow::Context as _;
use clap::{Args, ColorChoice, ValueEnum};
use serde::Serialize;
use terminal_size::{Width, terminal_size_of};

use belay_report::page::{HumanReadable, Page, plain};

/// Narrower terminals are written on as if they were so wide: below, a table is a column of broken words.
const NARROWEST: usize = 40;

/// Under which head `--help` lists these flags.
const HEADING: &str = "Output";

#[derive(Args, Clone, Copy, Debug)]
pub(super) struct OutputArgs {
    /// How to print it.
    #[arg(short, long, default_value = "text", help_heading = HEADING)]
    output: Output,
    /// Whether to use colour; auto is on a terminal, unless NO_COLOR is set.
    #[arg(long, value_name = "WHEN", default_value = "auto", help_heading = HEADING)]
    color: ColorChoice,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Output {
    /// For people.
    Text,
    /// For programs; fields are only ever added.
    Json,
}

impl OutputArgs {
    /// For a command that has a form of its own besides.
    pub(super) const fn new(is_json: bool, color: ColorChoice) -> Self {
        Self { output: if is_json { Output::Json } else { Output::Text }, color }
    }

    /// Prints it on standard output.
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

    /// What is printed is read by programs.
    pub(super) fn is_json(self) -> bool {
        self.output == Output::Json
    }

    fn page(self) -> Page {
        let out = std::io::stdout();
        let is_terminal = out.is_terminal();
        let variable = |name| std::env::var_os(name);
        let (no_color, term) = (variable("NO_COLOR"), variable("TERM"));
        let size = is_terminal.then(|| terminal_size_of(out)).flatten();
        Page::new(
            is_terminal.then(|| width(size.map(|(Width(columns), _)| columns))),
            is_coloured(self.color, is_terminal, no_color.as_deref(), term.as_deref()),
        )
    }
}

/// Colour is for eyes: not in a file or a pipe, and not where somebody said so (no-color.org: present and not empty).
fn is_coloured(choice: ColorChoice, is_terminal: bool, no_color: Option<&OsStr>, term: Option<&OsStr>) -> bool {
    match choice {
        ColorChoice::Always => true,
        ColorChoice::Never => false,
        ColorChoice::Auto => {
            is_terminal && no_color.is_none_or(OsStr::is_empty) && term.is_some_and(|term| term != "dumb")
        }
    }
}

/// How wide a terminal is taken to be that says so, or that does not know.
fn width(columns: Option<u16>) -> usize {
    match columns {
        None | Some(0) => 80,
        Some(columns) => usize::from(columns).max(NARROWEST),
    }
}

/// Writes on standard output, until whoever reads has seen enough, as `head` does.
pub(super) fn write_out(text: &[u8]) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text).and_then(|()| out.flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        result => result.context("cannot write to standard output"),
    }
}

/// Writes a line on standard error. `eprintln!` panics where that is closed, as behind `2>&1 | head`.
pub(super) fn write_err(line: impl std::fmt::Display) {
    // Names out of files and arguments stand in it.
    let lines: Vec<String> = line.to_string().split('\n').map(plain).collect();
    // There is nowhere left to say that it failed.
    let _ = writeln!(std::io::stderr(), "{}", lines.join("\n"));
}

#[cfg(test)]
mod tests;
