//! Suggests the intended flag for arguments that users know from kubectl, or the command that answers their question.

use clap::Error;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Replaces clap's suggestion for an unknown argument of `subcommand`, if the intended flag is known. Also adds a tip
/// if the names of `forecast` conflict with a flag, because they can be files that the shell expanded after `-f`.
pub(super) fn with_tip(mut error: Error, subcommand: &str) -> Error {
    if error.kind() == ErrorKind::UnknownArgument
        && let Some(ContextValue::String(argument)) = error.get(ContextKind::InvalidArg)
        && let Some(tip) = tip(subcommand, argument)
    {
        error.remove(ContextKind::SuggestedArg);
        set_tip(&mut error, tip);
    }

    if subcommand == "forecast"
        && error.kind() == ErrorKind::ArgumentConflict
        && error.to_string().contains("'[NAME]...'")
    {
        let tip = "to apply several files, repeat '-f' or pass their directory";
        set_tip(&mut error, tip);
    }

    error
}

fn set_tip(error: &mut Error, tip: &'static str) {
    let tips = ContextValue::StyledStrs(vec![tip.into()]);
    error.insert(ContextKind::Suggested, tips);
}

fn tip(subcommand: &str, argument: &str) -> Option<&'static str> {
    let is_file =
        matches!(argument, "-" | "-f" | "--file" | "--filename") || !argument.starts_with('-');
    match (subcommand, argument) {
        ("forecast", "-A" | "--all-namespaces") => Some("to drain all nodes, use '--all'"),
        ("forecast" | "fit", "-k" | "--kustomize") => {
            Some("pipe 'kubectl kustomize <DIRECTORY>' into this command, and use '-f -'")
        }
        ("forecast" | "fit", "-R" | "--recursive") => {
            Some("omit this flag, because '-f' also reads subdirectories")
        }
        ("forecast" | "plan" | "snapshot" | "template", _) if is_file => {
            Some("to read a dump, use '--from <PATH>'")
        }
        ("drain", "--disable-eviction") => Some(
            "to override one budget that can never open, use '--override-budget <NAMESPACE/NAME>'",
        ),
        ("drain", "-n" | "--namespace") => {
            Some("a drain includes all namespaces; to evict only some pods, use '--pod-selector'")
        }
        ("drain", "--delete-local-data") => {
            Some("omit this flag, because Belay always evicts pods with emptyDir volumes")
        }
        ("drain", "--from" | "--evictor" | "--surge") => {
            Some("to simulate a drain with this flag, use 'belay forecast'")
        }
        _ => None,
    }
}
