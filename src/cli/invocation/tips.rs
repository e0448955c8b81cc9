//! Suggests the intended flag for arguments that users know from kubectl, or the command that answers their question.

use clap::Error;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Replaces clap's suggestion for an unknown argument of `subcommand`, if the intended flag is known.
pub(super) fn with_tip(mut error: Error, subcommand: &str) -> Error {
    if error.kind() == ErrorKind::UnknownArgument
        && let Some(ContextValue::String(argument)) = error.get(ContextKind::InvalidArg)
        && let Some(tip) = tip(subcommand, argument)
    {
        error.remove(ContextKind::SuggestedArg);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    if subcommand == "forecast"
        && error.kind() == ErrorKind::ArgumentConflict
        && error.to_string().contains("'[NAME]...'")
    {
        let tip = "to apply several files, repeat '-f' or pass their directory";
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    // Cluster Autoscaler selects nodes by utilization and skips those with blocking pods, which only a plan simulates.
    if let Some(ContextValue::String(argument)) = error.get(ContextKind::InvalidArg)
        && let Some(ContextValue::String(value)) = error.get(ContextKind::InvalidValue)
        && argument.starts_with("--evictor")
        && value.to_lowercase().contains("autoscaler")
    {
        let tip = "Cluster Autoscaler chooses which nodes it drains; to see them and what blocks the others, run \
                   'belay plan'";
        error.remove(ContextKind::SuggestedValue);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

fn tip(subcommand: &str, argument: &str) -> Option<&'static str> {
    let is_file = matches!(argument, "-" | "-f" | "--file" | "--filename") || !argument.starts_with('-');
    match (subcommand, argument) {
        ("forecast", "-A" | "--all-namespaces") => Some("to drain all nodes, use '--all'"),
        ("forecast" | "fit", "-k" | "--kustomize") => {
            Some("pipe 'kubectl kustomize <DIRECTORY>' into this command, and use '-f -'")
        }
        ("forecast" | "fit", "-R" | "--recursive") => Some("omit this flag, because '-f' also reads subdirectories"),
        ("forecast" | "plan" | "snapshot" | "template", _) if is_file => Some("to read a dump, use '--from <PATH>'"),
        ("drain", "--ignore-daemonsets") => Some("omit this flag, because Belay never evicts DaemonSet pods"),
        ("drain", "--delete-emptydir-data") => {
            Some("omit this flag; Belay evicts pods with emptyDir volumes, and reports LocalDataLost first")
        }
        ("drain", "--force") => {
            Some("to accept the loss of pods without a controller, confirm the drain or use '--fail-on downtime'")
        }
        ("drain", "--pod-selector" | "--grace-period" | "--disable-eviction") => {
            Some("Belay evicts all pods of a node with their own grace periods; for this flag, use 'kubectl drain'")
        }
        ("drain", "--from" | "--evictor" | "--surge") => {
            Some("to simulate a drain with this flag, use 'belay forecast'")
        }
        _ => None,
    }
}
