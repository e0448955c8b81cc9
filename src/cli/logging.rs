//! The log flags, and the subscriber that they configure.

use anyhow::{Context as _, ensure};
use clap::{Args, ValueEnum};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

#[derive(Debug, Args)]
pub(super) struct LogArgs {
    /// Log filter in RUST_LOG syntax, such as "info,belay_webhook=debug". Defaults to $RUST_LOG, or to info.
    #[arg(long, env = "BELAY_LOG", value_name = "FILTER", help_heading = "Log")]
    log: Option<String>,
    /// Log format. Logs are written to standard error.
    #[arg(
        long,
        env = "BELAY_LOG_FORMAT",
        value_name = "FORMAT",
        default_value = "text",
        help_heading = "Log"
    )]
    log_format: LogFormat,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum LogFormat {
    /// Human-readable lines.
    Text,
    /// One JSON object per line.
    Json,
}

/// Targets that are off unless the filter enables them by name. kube logs every failed request and watch, about ten
/// lines per second while the API server is unavailable. Belay logs each failure once, with context.
const QUIET: &str = "kube_client::client=off,kube_runtime::watcher=off";

/// Starts logging to standard error.
pub(super) fn start(args: &LogArgs) -> anyhow::Result<()> {
    let rust_log = std::env::var("RUST_LOG").ok();
    let filter = filter(args.log.as_deref(), rust_log.as_deref())?;
    start_with(args, filter);
    Ok(())
}

/// Like [`start`], but the default filter omits watch failures, for a command that shows them in its own output.
pub(super) fn start_without_watches(args: &LogArgs) -> anyhow::Result<()> {
    let rust_log =
        std::env::var("RUST_LOG").unwrap_or_else(|_| "info,belay_client::watch=off".to_owned());
    let filter = filter(args.log.as_deref(), Some(&rust_log))?;
    start_with(args, filter);
    Ok(())
}

fn start_with(args: &LogArgs, filter: EnvFilter) {
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(false)
        .with_writer(std::io::stderr);
    match args.log_format {
        LogFormat::Text => builder.init(),
        LogFormat::Json => builder.json().init(),
    }
}

fn filter(belay_log: Option<&str>, rust_log: Option<&str>) -> anyhow::Result<EnvFilter> {
    let (name, text) = select_filter(belay_log, rust_log);
    let invalid_message = || {
        format!(
            "{name}: {text:?} is not a log filter; use a value such as info or info,belay=debug"
        )
    };

    let directives: Vec<String> = text
        .split(',')
        .map(str::trim)
        .map(warning_to_warn)
        .collect();
    // RUST_LOG is shared with other programs, so it can include their modules.
    ensure!(
        name == "RUST_LOG" || directives.iter().all(|word| is_valid_directive(word)),
        invalid_message()
    );

    EnvFilter::try_new(format!("{QUIET},{}", directives.join(","))).with_context(invalid_message)
}

/// Replaces the level `warning` in a directive with `warn`.
fn warning_to_warn(directive: &str) -> String {
    match directive.rsplit('=').next() {
        Some(level) if level.eq_ignore_ascii_case("warning") => {
            directive[..directive.len() - "ing".len()].to_owned()
        }
        _ => directive.to_owned(),
    }
}

/// The first word of the name of each crate that logs. The chart validates `logLevel` against the same list.
const LOGGING_CRATES: [&str; 9] = [
    "belay", "webhook", "kube", "hyper", "h2", "rustls", "tokio", "tower", "axum",
];

/// Rejects a bare word that is neither a level nor a known crate. `EnvFilter` would treat it as a module and disable
/// all other modules, so `verbose` would hide errors.
fn is_valid_directive(directive: &str) -> bool {
    let is_bare_word = !directive.contains(['=', '[', ']', ':']);
    let is_level = directive.parse::<LevelFilter>().is_ok();
    let is_known_crate = directive
        .split('_')
        .next()
        .is_some_and(|first| LOGGING_CRATES.contains(&first));
    !is_bare_word || is_level || is_known_crate
}

/// Returns the variable name and the value of the filter to use: `BELAY_LOG`, then `RUST_LOG`, then `info`.
fn select_filter<'a>(
    belay_log: Option<&'a str>,
    rust_log: Option<&'a str>,
) -> (&'static str, &'a str) {
    let is_nonempty = |text: &&str| !text.is_empty();
    match (belay_log.filter(is_nonempty), rust_log.filter(is_nonempty)) {
        (Some(belay_filter), _) => ("BELAY_LOG", belay_filter),
        (None, Some(rust_filter)) => ("RUST_LOG", rust_filter),
        (None, None) => ("BELAY_LOG", "info"),
    }
}

#[cfg(test)]
mod tests;
