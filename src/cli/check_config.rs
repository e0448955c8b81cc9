//! `belay check-config`: says what is wrong with a configuration file, before a cluster does.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use serde::Serialize;

use super::block_on;
use super::connect::ConnectArgs;
use super::output::{OutputArgs, write_err};
use belay_api::config::{Config, ConfigError, Mistake, Schemas};
use belay_cluster::live::schemas;
use belay_report::page::{HumanReadable, Page, Tone};

pub(super) const HELP: &str = "Examples:
  belay check-config config.yaml
  belay check-config config.yaml --read-schemas
  belay check-config - -o json < config.yaml

Exit codes: 0 good, 1 wrong or not readable, 2 the command line is not understood.";

#[derive(Debug, Args)]
pub(super) struct CheckConfigArgs {
    /// The file; - is standard input.
    #[arg(value_hint = ValueHint::FilePath)]
    file: PathBuf,
    /// Check the fields of custom owners too, by the schemas that a cluster has of them.
    #[arg(long, env = "BELAY_READ_SCHEMAS")]
    read_schemas: bool,
    /// Where this file exists, it is an upgrade: mistakes that the servers can run with are named, and pass.
    #[arg(long, env = "BELAY_INSTALLED", value_name = "FILE", value_hint = ValueHint::FilePath)]
    installed: Option<PathBuf>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// What there is to say about a file.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(crate) struct Report {
    file: String,
    good: bool,
    /// Absent where it is good.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<Problem>,
    /// All that the servers would run with.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    mistakes: Vec<Problem>,
    /// Schemas that fields were not checked against, and why.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unread: Vec<String>,
}

/// Something that is wrong.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
struct Problem {
    /// The key with the value that makes no sense; absent where the file is no configuration at all.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'static str>,
    message: String,
}

pub(super) fn run(args: &CheckConfigArgs) -> anyhow::Result<()> {
    let config = load(&args.file);
    let (mistakes, unread) = match &config {
        Ok(config) => {
            let (schemas, unread) = schemas_for(config, args);
            (config.mistakes(&schemas), unread)
        }
        Err(_) => Default::default(),
    };
    let is_upgrade = args.installed.as_deref().is_some_and(Path::exists);
    let refused = mistakes.first().filter(|_| !is_upgrade).cloned();
    let refused = refused.map(|Mistake { key, problem }| ConfigError::Value { path: args.file.clone(), key, problem });
    let error = config.err().or(refused);
    let problems = mistakes.iter().map(|mistake| Problem { key: Some(mistake.key), message: mistake.problem.clone() });
    let report = Report { mistakes: problems.collect(), unread, ..Report::of(&args.file, error.as_ref()) };
    // People are told what is wrong as an error is.
    if report.good || args.output.is_json() {
        args.output.print(&report)?;
    }
    if let Some(error) = error {
        let lines = [format!("{:#}", anyhow::Error::from(error))]
            .into_iter()
            .chain(mistakes.iter().skip(1).map(Mistake::to_string));
        anyhow::bail!(lines.collect::<Vec<_>>().join("\n  and: "));
    }
    if !args.output.is_json() {
        for unread in &report.unread {
            write_err(format_args!("not checked against {unread}"));
        }
    }
    Ok(())
}

fn load(file: &Path) -> Result<Config, ConfigError> {
    if file != Path::new("-") {
        return Config::load(file);
    }
    let text = std::io::read_to_string(std::io::stdin());
    Config::parse(file, &text.map_err(|source| ConfigError::Read { path: file.into(), source })?)
}

/// The schemas that there are for the owners of its rules, and why there are none for the others.
fn schemas_for(config: &Config, args: &CheckConfigArgs) -> (Schemas, Vec<String>) {
    let built_in = Schemas::built_in();
    let kinds: BTreeSet<_> = config.owner_kinds().filter(|kind| !built_in.has(kind)).collect();
    let why = if args.read_schemas && !kinds.is_empty() {
        match block_on(async { Ok(schemas::read(&args.connect.connect().await?, kinds.clone()).await) }) {
            Ok(read) => return read,
            Err(error) => format!("{error:#}"),
        }
    } else {
        "--read-schemas asks a cluster for it".to_owned()
    };
    (built_in, kinds.iter().map(|kind| format!("the schema of {kind}: {why}")).collect())
}

impl Report {
    fn of(file: &Path, error: Option<&ConfigError>) -> Self {
        let problem = error.map(|error| match error {
            ConfigError::Read { source, .. } => Problem { key: None, message: format!("cannot be read: {source}") },
            ConfigError::Parse { message, .. } => Problem { key: None, message: message.clone() },
            ConfigError::Value { key, problem, .. } => Problem { key: Some(key), message: problem.clone() },
        });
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
        let (word, tone) = if self.mistakes.is_empty() {
            ("good", Tone::Good)
        } else {
            ("WARNING: Belay runs with it, but not as was meant", Tone::Waiting)
        };
        page.verdict(&format!("{}:", self.file), word, tone, "");
        for Problem { key, message } in &self.mistakes {
            page.line(2, &format!("{}: {message}", key.unwrap_or_default()));
        }
    }
}

#[cfg(test)]
mod tests;
