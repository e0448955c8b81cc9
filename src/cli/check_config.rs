//! `belay check-config`: validates a configuration file before it is deployed.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use serde::Serialize;

use super::block_on;
use super::connect::ConnectArgs;
use super::output::{OutputArgs, write_err};
use belay_cache::live::schemas;
use belay_config::{Config, ConfigError, Mistake, Schemas};
use belay_input::Cause;
use belay_input::parsing::{MAX_OBJECT_BYTES, read_text};
use belay_terminal::page::{HumanReadable, Page, Tone};

pub(super) const HELP: &str = "Examples:
  belay check-config values.yaml
  belay check-config config.yaml --read-schemas
  belay check-config - -o json < config.yaml

Exit codes:
  0  The file is valid. With --installed, it can have warnings.
  1  The file is invalid or cannot be read.
  2  Invalid arguments.";

#[derive(Debug, Args)]
pub(super) struct CheckConfigArgs {
    /// Helm values or configuration file to validate, or - for standard input.
    #[arg(value_hint = ValueHint::FilePath)]
    file: PathBuf,
    /// Also check the owner fields that busy rules read against the CRD schemas in the cluster.
    #[arg(long)]
    read_schemas: bool,
    /// If this file exists, treat the check as part of an upgrade: errors that would not stop Belay from starting are
    /// reported as warnings.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    installed: Option<PathBuf>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// The result of validating a configuration file.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(crate) struct Report {
    file: String,
    /// Whether the file is valid.
    good: bool,
    /// The first error. Omitted if the file is valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<Problem>,
    /// Errors that would not stop Belay from starting.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    mistakes: Vec<Problem>,
    /// Schemas that fields could not be checked against, with the reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unread: Vec<String>,
}

/// An error in the configuration.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
struct Problem {
    /// The key with the invalid value. Omitted if the file cannot be read or parsed.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'static str>,
    message: String,
}

pub(super) fn run(args: &CheckConfigArgs) -> anyhow::Result<()> {
    let text = read(&args.file);
    let is_values = text.as_deref().is_ok_and(Config::is_values);
    let config = text.and_then(|text| parse(&args.file, &text));

    let (mistakes, unread) = match &config {
        Ok(config) => {
            let (schemas, mut unread) = schemas_for(config, args);
            if is_values {
                unread.push("the chart's rules for Helm values: run helm template".to_owned());
            }
            (config.mistakes(&schemas), unread)
        }
        Err(_) => (Vec::new(), Vec::new()),
    };

    let is_upgrade = args.installed.as_deref().is_some_and(Path::exists);
    let error = match (config, mistakes.first()) {
        (Err(error), _) => Some(error),
        (Ok(_), Some(mistake)) if !is_upgrade => Some(ConfigError::Value {
            path: args.file.clone(),
            key: mistake.key,
            problem: mistake.problem.clone(),
        }),
        (Ok(_), _) => None,
    };

    let report = Report {
        mistakes: mistakes.iter().map(Problem::from_mistake).collect(),
        unread,
        ..Report::new(&args.file, error.as_ref())
    };
    // In text mode, an invalid file is reported only on standard error.
    if report.good || args.output.is_json() {
        args.output.print(&report)?;
    }

    if let Some(error) = error {
        let mut lines = vec![format!("{:#}", anyhow::Error::from(error))];
        lines.extend(mistakes.iter().skip(1).map(Mistake::to_string));
        anyhow::bail!(lines.join("\n  and: "));
    }
    if !args.output.is_json() {
        for unread in &report.unread {
            write_err(format_args!("not checked against {unread}"));
        }
    }
    Ok(())
}

fn read(file: &Path) -> Result<String, ConfigError> {
    let text = read_text(file.to_owned().into()).map_err(|error| ConfigError::Read {
        path: file.into(),
        source: to_io_error(error.cause),
    })?;

    // `read_text` accepts UTF-16, as Helm does. The servers do not, so read their file again as they would.
    let is_server_config = file != Path::new("-") && file.is_file() && !Config::is_values(&text);
    if is_server_config {
        Config::read(file)
    } else {
        Ok(text)
    }
}

fn to_io_error(cause: Cause) -> io::Error {
    match cause {
        Cause::Io(source) => source,
        Cause::ObjectTooLarge => io::Error::other(format!(
            "it exceeds the limit of {} MiB",
            MAX_OBJECT_BYTES >> 20
        )),
        other => io::Error::other(other),
    }
}

/// Unlike `--config`, this command rejects an incomplete configuration file, because the servers would.
fn parse(file: &Path, text: &str) -> Result<Config, ConfigError> {
    if Config::is_values(text) {
        Config::parse_values(file, text)
    } else {
        Config::parse(file, text)
    }
}

/// Returns the available schemas of the kinds that rules read, and the reason for each missing schema.
fn schemas_for(config: &Config, args: &CheckConfigArgs) -> (Schemas, Vec<String>) {
    let built_in = Schemas::built_in();
    let kinds: BTreeSet<_> = config
        .rule_kinds()
        .filter(|kind| !built_in.has(kind))
        .collect();

    let reason = if args.read_schemas && !kinds.is_empty() {
        let read = block_on(async {
            let client = args.connect.connect().await?;
            Ok(schemas::read(&client, kinds.clone()).await)
        });
        match read {
            Ok(read) => return read,
            Err(error) => format!("{error:#}"),
        }
    } else {
        "use --read-schemas to read it from the cluster".to_owned()
    };

    let unread = kinds
        .iter()
        .map(|kind| format!("the schema of {kind}: {reason}"))
        .collect();
    (built_in, unread)
}

impl Problem {
    fn from_mistake(mistake: &Mistake) -> Self {
        Self {
            key: Some(mistake.key),
            message: mistake.problem.clone(),
        }
    }

    fn from_error(error: &ConfigError) -> Self {
        match error {
            ConfigError::Read { source, .. } => Self {
                key: None,
                message: format!("cannot be read: {source}"),
            },
            ConfigError::Parse { message, .. } => Self {
                key: None,
                message: message.clone(),
            },
            ConfigError::Value { key, problem, .. } => Self {
                key: Some(key),
                message: problem.clone(),
            },
        }
    }
}

impl Report {
    fn new(file: &Path, error: Option<&ConfigError>) -> Self {
        let problem = error.map(Problem::from_error);
        Self {
            file: file.display().to_string(),
            good: problem.is_none(),
            problem,
            mistakes: Vec::new(),
            unread: Vec::new(),
        }
    }
}

impl HumanReadable for Report {
    fn write(&self, page: &mut Page) {
        let (verdict, tone) = if self.mistakes.is_empty() {
            ("valid", Tone::Good)
        } else {
            (
                "WARNING: Belay will start, but these settings will not work as intended",
                Tone::Waiting,
            )
        };
        page.verdict(&format!("{}:", self.file), verdict, tone, "");

        for Problem { key, message } in &self.mistakes {
            page.line(2, &format!("{}: {message}", key.unwrap_or_default()));
        }
    }
}

#[cfg(test)]
mod tests;
