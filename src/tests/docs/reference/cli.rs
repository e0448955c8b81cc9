//! Generates `docs/reference/cli.md` from the clap definition.

use clap::builder::PossibleValue;
use clap::{Arg, Command};

use super::{assert_page, code_list, escape, list_item};

const INTRODUCTION: &str = "\
`belay COMMAND --help` also has examples, and the details and remaining defaults of these flags. A flag takes precedence
over the environment variable in its parentheses. See also the [exit codes](output.md#output-and-exit-codes), the
[input formats](input.md) and the [cluster connection](connection.md). Only the chart runs `belay webhook` and
`belay controller`, so this page omits them.";

/// Restores the final period, which clap removes from a doc comment that has only one paragraph.
fn sentence(help: &impl std::fmt::Display) -> String {
    format!("{}.", help.to_string().trim_end().trim_end_matches('.'))
}

/// Returns an argument as `--help` shows it, for example `-o, --output <OUTPUT>`.
fn synopsis(arg: &Arg) -> String {
    let short = arg.get_short().map(|short| format!("-{short}"));
    let longs = arg
        .get_long_and_visible_aliases()
        .unwrap_or_default()
        .into_iter()
        .map(|long| format!("--{long}"));
    let mut words = vec![
        short
            .into_iter()
            .chain(longs)
            .collect::<Vec<_>>()
            .join(", "),
    ];
    if arg.get_action().takes_values() {
        words.extend(
            arg.get_value_names()
                .unwrap_or_default()
                .iter()
                .map(|name| format!("<{name}>")),
        );
    }
    words.join(" ").trim_start().to_owned()
}

/// Returns an argument's values, default and environment variable, as far as it has them.
fn details(arg: &Arg) -> String {
    let mut parts = Vec::new();

    let mut values = arg.get_possible_values();
    values.retain(|value| !value.is_hide_set());
    if !values.is_empty() {
        parts.push(code_list(values.iter().map(PossibleValue::get_name)));
    }

    // clap gives every switch the default `false`.
    if arg.get_action().takes_values() && !arg.get_default_values().is_empty() {
        let defaults = arg
            .get_default_values()
            .iter()
            .map(|value| value.to_string_lossy());
        parts.push(format!("default {}", code_list(defaults)));
    }

    if let Some(variable) = arg.get_env() {
        parts.push(format!("`${}`", variable.display()));
    }
    parts.join("; ")
}

fn item(arg: &Arg) -> String {
    let description = arg.get_help().map(sentence).unwrap_or_default();
    list_item(&synopsis(arg), &details(arg), &description)
}

fn items(command: &Command) -> Vec<String> {
    command
        .get_arguments()
        .filter(|arg| !arg.is_hide_set() && arg.get_long() != Some("help"))
        .map(item)
        .collect()
}

#[test]
fn page_is_up_to_date() {
    let mut root = crate::cli::command();
    root.build();
    let commands: Vec<&Command> = root
        .get_subcommands()
        .filter(|command| !["help", "webhook", "controller"].contains(&command.get_name()))
        .collect();
    let users = |item: &String| -> Vec<&str> {
        commands
            .iter()
            .filter(|command| items(command).contains(item))
            .map(|command| command.get_name())
            .collect()
    };
    let mut blocks = vec![INTRODUCTION.to_owned()];
    let mut shared = Vec::new();
    for command in &commands {
        blocks.push(format!("## belay {}", command.get_name()));
        blocks.extend(command.get_about().map(|about| escape(&sentence(about))));
        let (own, others): (Vec<_>, Vec<_>) = items(command)
            .into_iter()
            .partition(|item| users(item).len() == 1);
        blocks.extend((!own.is_empty()).then(|| own.join("\n")));
        shared.extend(
            others
                .into_iter()
                .filter(|item| users(item)[0] == command.get_name()),
        );
    }
    blocks.push("## Shared flags".to_owned());
    for (names, flags) in belay_terminal::words::grouped(shared, users) {
        blocks.extend([format!("For {}:", code_list(names)), flags.join("\n")]);
    }
    assert_page("cli", "Command line", &blocks);
}

#[test]
fn short_help_lists_the_servers_and_omits_rare_flags() {
    let help = |line: &str| {
        crate::cli::command()
            .try_get_matches_from(line.split(' '))
            .unwrap_err()
            .to_string()
    };
    for line in ["Commands:\n  forecast", "\n  webhook", "\n  controller"] {
        assert!(help("belay -h").contains(line), "{line}");
    }
    assert_eq!(
        ["belay plan -h", "belay plan --help"].map(|line| help(line).contains("--as-group")),
        [false, true]
    );
}
