//! Computes forecasts as `belay forecast --serve` does.

use belay_forecast::Forecast;
use belay_testing::TempDir;
use clap::Parser;

use super::ForecastArgs;
use super::compute::LocalFiles;
use super::serve::complete_forecasts;

/// The budget of `db` blocks node-2, and `checkout` has one replica.
pub(crate) const CLUSTER: &str = include_str!("../../../docs/examples/upgrade-cluster.yaml");

#[derive(Parser)]
pub(super) struct Command {
    #[command(flatten)]
    pub(super) args: ForecastArgs,
}

pub(crate) async fn served(dump: &str, flags: &str) -> anyhow::Result<Vec<Forecast>> {
    let directory = TempDir::new();
    let from = format!("--from={}", directory.write("dump.yaml", dump).display());
    let words = ["forecast", "--serve=127.0.0.1:0", &from]
        .into_iter()
        .chain(flags.split_whitespace());
    let Command { args } = Command::try_parse_from(words)?;
    Box::pin(complete_forecasts(&args, &LocalFiles::load(&args)?)).await
}
