//! Runs a kubeconfig's exec plugin as client-go does (`plugin/pkg/client/auth/exec`).
//!
//! kube 5.3 runs the plugin twice, reports a terminal that does not exist, and quotes the plugin's output in its errors
//! (`client/auth/mod.rs`).

use std::io::IsTerminal as _;
use std::path::Path;
use std::process::{Command, Stdio};

use jiff::Timestamp;
use kube::config::{ExecConfig, ExecInteractiveMode};
use serde::{Deserialize, Deserializer};
use serde_json::json;

/// The `status` of an ExecCredential.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Status {
    pub(super) token: Option<String>,
    pub(super) client_certificate_data: Option<String>,
    pub(super) client_key_data: Option<String>,
    #[serde(deserialize_with = "expiry")]
    pub(super) expiration_timestamp: Option<Timestamp>,
}

/// Plugins use the last second of the year 9999 for "never", which is after [`Timestamp::MAX`].
fn expiry<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Timestamp>, D::Error> {
    match Option::<String>::deserialize(deserializer)? {
        Some(text) if !text.starts_with("9999-") => {
            text.parse().map(Some).map_err(serde::de::Error::custom)
        }
        _ => Ok(None),
    }
}

#[derive(Deserialize)]
struct ExecCredential {
    status: Status,
}

/// Runs the plugin and blocks until it exits. It shares Belay's standard error, on which it can ask the user to log in.
pub(super) fn run(exec: &ExecConfig) -> Result<Status, String> {
    let program = exec
        .command
        .as_deref()
        .ok_or("the exec plugin has no command")?;
    let name = without_arguments(program);

    let is_interactive =
        exec.interactive_mode != Some(ExecInteractiveMode::Never) && std::io::stdin().is_terminal();
    if exec.interactive_mode == Some(ExecInteractiveMode::Always) && !is_interactive {
        return Err(format!(
            "the exec plugin {name} has interactiveMode: Always, but standard input is not a terminal"
        ));
    }

    let mut command = plugin_command(program, exec, is_interactive);
    let output = command.output().map_err(|error| {
        let hint = exec
            .install_hint
            .as_ref()
            .map(|hint| format!(" ({})", hint.trim()))
            .unwrap_or_default();
        format!("cannot start the exec plugin {name}: {error}{hint}")
    })?;
    if !output.status.success() {
        return Err(format!("the exec plugin {name} failed ({})", output.status));
    }

    parse_output(&name, &output.stdout)
}

/// Builds the plugin's command, and passes the ExecCredential request in `KUBERNETES_EXEC_INFO`. The plugin can read
/// Belay's standard input only if `is_interactive` is set.
fn plugin_command(program: &str, exec: &ExecConfig, is_interactive: bool) -> Command {
    let mut info = json!({
        "apiVersion": exec.api_version,
        "kind": "ExecCredential",
        "spec": {"interactive": is_interactive},
    });
    if let Some(cluster) = &exec.cluster {
        info["spec"]["cluster"] = json!(cluster);
    }

    let variables = exec
        .env
        .iter()
        .flatten()
        .filter_map(|variable| variable.get("name").zip(variable.get("value")));
    let stdin = if is_interactive {
        Stdio::inherit()
    } else {
        Stdio::null()
    };

    let mut command = Command::new(program);
    command
        .args(exec.args.iter().flatten())
        .envs(variables)
        .env("KUBERNETES_EXEC_INFO", info.to_string())
        .stdin(stdin)
        .stderr(Stdio::inherit());
    command
}

/// Returns the plugin's name for errors. A command line that was pasted into `command` can contain a secret.
fn without_arguments(command: &str) -> String {
    match command.split_once(|letter: char| letter.is_whitespace() || letter == '=') {
        Some((program, _)) if !Path::new(command).exists() => {
            format!("{program}… (arguments belong in args)")
        }
        _ => command.to_owned(),
    }
}

/// Parses the ExecCredential that the plugin `name` printed.
pub(super) fn parse_output(name: &str, output: &[u8]) -> Result<Status, String> {
    // The parser's error would quote the output.
    let ExecCredential { mut status } = serde_saphyr::from_slice(output).map_err(|_| {
        format!("the exec plugin {name} did not print a valid ExecCredential with a status")
    })?;

    for field in [
        &mut status.token,
        &mut status.client_certificate_data,
        &mut status.client_key_data,
    ] {
        field.take_if(|text| text.is_empty());
    }

    if status.token.is_none() && status.client_key_data.is_none() {
        return Err(format!(
            "the exec plugin {name} returned neither a token nor a client certificate with its key"
        ));
    }
    Ok(status)
}
