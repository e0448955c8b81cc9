//! `belay forecast --serve`: passes only complete forecasts to the server.

use std::net::SocketAddr;

use anyhow::{bail, ensure};
use belay_client::clock::Clock;
use belay_forecast::{Forecast, Gap, Severity};

use super::args::ForecastArgs;
use super::compute::{LocalFiles, compute_all};
use crate::cli::UsageError;
use crate::server;

pub(super) async fn run(args: &ForecastArgs, address: SocketAddr) -> anyhow::Result<()> {
    let source = &args.input.source;
    ensure!(
        !source.reads_stdin(),
        UsageError("--serve reads its input repeatedly, so --from cannot be -".into())
    );

    // A retry cannot correct these files or the kubeconfig.
    let files = LocalFiles::load(args)?;
    if source.is_live() {
        args.connect.connect().await?;
    }

    server::forecast::run(address, args.interval, async || {
        Box::pin(complete_forecasts(args, &files)).await
    })
    .await
}

pub(super) async fn complete_forecasts(
    args: &ForecastArgs,
    files: &LocalFiles,
) -> anyhow::Result<Vec<Forecast>> {
    let started = Clock::wall();
    let mut forecasts = compute_all(args, files).await?;
    for forecast in &mut forecasts {
        ensure_complete(forecast)?;
        forecast.input.taken_at.get_or_insert(started);
    }
    Ok(forecasts)
}

/// Fails if the forecast's input has a known gap. A suspected gap is only logged.
fn ensure_complete(forecast: &Forecast) -> anyhow::Result<()> {
    match forecast.gap(Severity::Warning) {
        Some(Gap::FailedRender(cause) | Gap::Proven(cause)) => {
            let warnings: Vec<&str> = forecast
                .warnings
                .iter()
                .map(|warning| warning.message.as_str())
                .collect();
            bail!("cannot check {cause} {}", warnings.join(" "));
        }
        Some(Gap::Suspected(signs)) => {
            tracing::warn!(signs, "the forecast's input may be incomplete");
        }
        None => {}
    }
    Ok(())
}
