//! `belay forecast`: shows which drains would block and which workloads would go down if nodes were drained or lost.
//!
//! It reads the cluster or a dump of it, and changes nothing.

pub(super) mod args;
pub(super) mod baseline;
mod compute;
mod serve;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

use std::process::ExitCode;

use belay_forecast::{Forecast, Gap, Severity};
use belay_forecast_report::{github_annotations, markdown, write_screen, write_wide};
use belay_messages::ManifestAccount;
use belay_terminal::page::{HumanReadable, Page};
use serde::Serialize;

use super::output::{OutputArgs, write_err, write_out};
pub(super) use args::ForecastArgs;
use args::Format;
use compute::{IGNORE_HINT, compute};

/// Exit code for a finding that `--fail-on` selects.
pub(super) const HAS_FINDING: u8 = 4;

pub(super) const HELP: &str = "Examples:
  belay forecast node-1 node-2
  belay forecast --node-pool general --evictor eks
  belay forecast --all --baseline last.json --fail-on data-loss
  helm template shop ./chart | belay forecast -f - --assume-cluster

Exit codes:
  0  The forecast was computed, even if a drain is blocked.
  1  The input is unreadable, a node, pool or zone was not found, or --fail-on
     has incomplete input or an unknown -n.
  2  Invalid arguments.
  4  A finding that is not accepted has the severity of --fail-on, or worse.";

/// A forecast and its text format.
#[derive(Serialize)]
#[serde(transparent)]
struct Report<'a> {
    forecast: &'a Forecast,
    #[serde(skip)]
    is_wide: bool,
}

impl HumanReadable for Report<'_> {
    fn write(&self, page: &mut Page) {
        if self.is_wide {
            write_wide(page, self.forecast);
        } else {
            write_screen(page, self.forecast);
        }
    }
}

pub(super) async fn run(mut args: ForecastArgs) -> anyhow::Result<ExitCode> {
    args.collect_manifests()?;
    args.check_client()?;
    if let Some(address) = args.serve {
        Box::pin(serve::run(&args, address)).await?;
        return Ok(ExitCode::SUCCESS);
    }

    let forecast = Box::pin(compute(&args)).await?;
    print(&args, &forecast)?;
    exit_code(&args, &forecast).map(ExitCode::from)
}

fn print(args: &ForecastArgs, forecast: &Forecast) -> anyhow::Result<()> {
    match args.output {
        Format::Html => write_out(belay_forecast_report::html::forecast_page(forecast)?.as_bytes()),
        Format::Markdown => write_out(markdown(forecast).as_bytes()),
        Format::Github => write_out(github_annotations(forecast).as_bytes()),
        Format::Text | Format::Wide | Format::Json => {
            let report = Report {
                forecast,
                is_wide: args.output == Format::Wide,
            };
            OutputArgs::new(args.output == Format::Json, args.color).print(&report)
        }
    }
}

/// Applies `--fail-on` to the findings, and then to the gaps in the input. A gap that fails the check is an error. With
/// `--allow-partial`, a failed render that leaves no manifests is an error even without `--fail-on`.
fn exit_code(args: &ForecastArgs, forecast: &Forecast) -> anyhow::Result<u8> {
    let threshold = args.fail_on.map(args::Threshold::severity);
    if threshold.is_some_and(|threshold| forecast.has_finding_at_least(threshold)) {
        write_err(
            "--fail-on found a problem. Fix it, or add its reason to the workload's annotation belay.dev/accept-findings.",
        );
        return Ok(HAS_FINDING);
    }

    let is_check = threshold.is_some();
    let has_no_manifests = forecast
        .manifests
        .as_ref()
        .is_some_and(ManifestAccount::has_no_objects);
    let hint = ignore_hint(args, forecast);
    match forecast.gap(threshold.unwrap_or(Severity::Blocked)) {
        Some(Gap::FailedRender(cause)) if is_check || (args.allow_partial && has_no_manifests) => {
            anyhow::bail!("cannot check {cause}{hint}")
        }
        Some(Gap::Proven(cause)) if is_check => {
            anyhow::ensure!(
                args.allow_partial,
                "--fail-on cannot check {cause}{hint} To accept all unchecked input, pass --allow-partial"
            );
            write_err(format!(
                "--allow-partial is set, so the check passes without {cause}"
            ));
        }
        Some(Gap::Suspected(signs)) if is_check => {
            write_err(format!(
                "the check passes, but its input may be incomplete. {signs}"
            ));
        }
        _ => {}
    }
    Ok(0)
}

/// Returns a sentence to append to an error if `--ignore` can exclude a file that fails the check, and otherwise an
/// empty string.
fn ignore_hint(args: &ForecastArgs, forecast: &Forecast) -> String {
    let can_ignore = forecast
        .manifests
        .iter()
        .flat_map(|account| &account.not_checked)
        .any(|entry| entry.fails_check && args.is_in_directory(&entry.file));
    if can_ignore {
        format!(" {IGNORE_HINT}")
    } else {
        String::new()
    }
}
