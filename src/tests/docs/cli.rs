//! Checks the CLI's help and the command lines in the manual.

use super::pages;
use crate::cli;

#[test]
fn every_command_has_examples_and_exit_codes_in_its_help() {
    let mut root = cli::command();
    root.build();
    for command in root
        .get_subcommands()
        .filter(|command| command.get_name() != "help")
    {
        let name = command.get_name();
        let help = command
            .get_after_help()
            .map(ToString::to_string)
            .unwrap_or_default();
        for expected in [
            "Examples:\n",
            &format!("belay {name}"),
            "Exit codes:\n  0  ",
            "\n  1  ",
            "\n  2  ",
        ] {
            assert!(
                help.contains(expected),
                "belay {name} --help does not contain {expected:?}"
            );
        }
    }
}

/// Returns the commands in a page's `sh` and `console` code blocks, with continuation lines joined.
fn shell_lines(page: &str) -> Vec<String> {
    let mut language: Option<&str> = None;
    let mut commands = Vec::new();
    for line in page.replace("\\\n", " ").lines().map(str::trim) {
        match (line.strip_prefix("```"), language) {
            (Some(tag), None) => language = Some(tag),
            (Some(_), Some(_)) => language = None,
            (None, Some("sh")) => commands.push(line.to_owned()),
            (None, Some("console")) => commands.extend(line.strip_prefix("$ ").map(str::to_owned)),
            (None, _) => {}
        }
    }
    commands
}

/// Returns the arguments of each `belay` command in a shell line, without redirections and comments.
fn belay_arguments(line: &str) -> Vec<Vec<&str>> {
    let words: Vec<_> = line
        .split_whitespace()
        .take_while(|word| !word.starts_with('#'))
        .collect();
    // `--` precedes the command in `kubectl exec`.
    let commands = words.split(|word| ["|", "||", "&&", "&", "--"].contains(word));
    let arguments = commands.filter_map(|command| match command {
        ["belay" | "/usr/local/bin/belay", rest @ ..] | ["kubectl", "belay", rest @ ..] => {
            Some(rest)
        }
        _ => None,
    });
    arguments
        .map(|words| {
            words
                .iter()
                .copied()
                .take_while(|word| !word.contains(['<', '>']))
                .collect()
        })
        .collect()
}

#[test]
fn every_documented_command_line_parses() {
    let mut count = 0;
    for page in pages() {
        let text = std::fs::read_to_string(&page).expect("the page is readable");
        for line in shell_lines(&text) {
            for arguments in belay_arguments(&line) {
                let arguments = std::iter::once("belay").chain(arguments);
                if let Err(error) = cli::parse(arguments.map(Into::into).collect()) {
                    // clap also returns the output of --help and --version as an error.
                    assert!(!error.use_stderr(), "{}: {line}\n{error}", page.display());
                }
                count += 1;
            }
        }
    }
    assert!(count > 20, "found only {count} command lines");
}
