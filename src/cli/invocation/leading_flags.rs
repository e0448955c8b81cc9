//! Accepts kubectl's connection flags before the subcommand, as kubectl does.
//!
//! The flags are moved instead of being global in clap, which would also list them for commands without a cluster.

use std::ffi::OsString;

use clap::{Args as _, Command};

use crate::cli::connect::ConnectArgs;

/// Moves the subcommand before the connection flags that precede it. `args[0]` is the binary's name.
pub(super) fn move_after_subcommand(mut args: Vec<OsString>) -> Vec<OsString> {
    let mut position = 1;
    while let Some(length) = args
        .get(position)
        .and_then(|arg| flag_length(&arg.to_string_lossy()))
    {
        position += length;
    }

    match args.get(position) {
        Some(subcommand) if subcommand != "help" => args[1..=position].rotate_right(1),
        // Without the flags, clap prints the help instead of calling a flag unknown.
        Some(_) => drop(args.drain(1..position)),
        None => args.truncate(1),
    }
    args
}

/// Returns how many arguments a connection flag has, including its value. Returns `None` for any other argument.
fn flag_length(arg: &str) -> Option<usize> {
    if let Some(namespace) = arg.strip_prefix("-n") {
        return Some(if namespace.is_empty() { 2 } else { 1 });
    }

    let flag = arg.strip_prefix("--")?;
    let (name, length) = match flag.split_once('=') {
        Some((name, _)) => (name, 1),
        None => (flag, 2),
    };
    let is_connection_flag = ConnectArgs::augment_args(Command::new("connect"))
        .get_arguments()
        .any(|known| known.get_long() == Some(name));
    (is_connection_flag || name == "namespace").then_some(length)
}
