//! `belay forecast`: shows which drains would block and which workloads would go down if nodes were drained or lost.
//!
//! It reads the cluster or a dump of it, and changes nothing.

mod args;
mod compute;
#[cfg(test)]
mod tests;

use std::process::ExitCode;

use belay_forecast::Forecast;
use belay_report::forecast::{github_annotations, markdown, write_screen, write_wide};
use belay_report::html;
use belay_report::page::{HumanReadable, Page};
use serde::Serialize;

use super::output::{OutputArgs, write_err, write_out};
pub(super) use args::ForecastArgs;
use args::Format;
use compute::compute;

/// Exit code for a finding that `--fail-on` selects.
const HAS_FINDING: u8 = 4;

pub(super) const HELP: &str = "Examples:
  belay forecast
  belay forecast node-1 node-2
  belay forecast --node-pool general --evictor eks
  belay forecast --all --parallel 3 --surge 33% --timeout 20m
  belay forecast --all --output html > forecast.html
  belay forecast --outage zone
  belay forecast --all --baseline last.json --fail-on downtime
  belay forecast --all --from cluster.json.gz -f rendered.yaml --fail-on downtime

Exit codes:
  0  The forecast was computed, even if a drain is blocked.
  1  The input cannot be read, a node, pool or zone was not found, or --fail-on is set for incomplete input.
  2  Invalid arguments.
  4  A finding that is not accepted has the severity of --fail-on, or a worse one.";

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

pub(super) async fn run(args: ForecastArgs) -> anyhow::Result<ExitCode> {
    let forecast = Box::pin(compute(&args)).await?;
    match args.output {
        Format::Html => write_out(html::forecast_page(&forecast)?.as_bytes())?,
        Format::Markdown => write_out(markdown(&forecast).as_bytes())?,
        Format::Github => write_out(github_annotations(&forecast).as_bytes())?,
        Format::Text | Format::Wide | Format::Json => {
            let report = Report { forecast: &forecast, is_wide: args.output == Format::Wide };
            OutputArgs::new(args.output == Format::Json, args.color).print(&report)?;
        }
    }
    Ok(ExitCode::from(exit_code(&args, &forecast)?))
}

fn exit_code(args: &ForecastArgs, forecast: &Forecast) -> anyhow::Result<u8> {
    let Some(threshold) = args.fail_on else { return Ok(0) };
    if forecast.has_finding_at_least(threshold.severity()) {
        write_err(
            "--fail-on found a problem. Fix it, or add its reason to the workload's annotation belay.dev/accept-findings.",
        );
        return Ok(HAS_FINDING);
    }
    anyhow::ensure!(
        !forecast.is_input_incomplete,
        "--fail-on cannot check the input, because a file is truncated, or some nodes, pods, workloads or \
         PodDisruptionBudgets were not read; fix the cause that the forecast's warnings show, and read the cluster again"
    );
    Ok(0)
}
