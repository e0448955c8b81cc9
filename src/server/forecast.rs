//! `belay forecast --serve`: repeats a forecast, and serves the last complete one.
//!
//! Only the rendered results remain in memory between two runs.

pub(crate) mod metrics;
mod pages;
#[cfg(test)]
mod tests;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use arc_swap::ArcSwap;
use belay_client::clock::Clock;
use belay_forecast::Forecast;
use tokio::net::TcpListener;
use webhook_server::Server;

use self::metrics::Summary;
use self::pages::{Pages, Site};
use super::admin::{self, Admin};
use super::process::on_signal;

/// The delay after a first failure. It doubles up to the interval, because each attempt lists the whole cluster.
const FIRST_RETRY: Duration = Duration::from_secs(15);

/// The results of the last complete run.
#[derive(Default)]
struct Results {
    summary: ArcSwap<Summary>,
    site: Arc<Site>,
}

impl Results {
    fn replace(&self, forecasts: &[Forecast]) -> anyhow::Result<()> {
        let pages = Pages::render(forecasts)?;
        self.site.pages.store(Some(Arc::new(pages)));
        self.site.failure.store(None);

        let summary = self.summary.load().next(forecasts);
        self.summary.store(Arc::new(summary));
        Ok(())
    }

    fn record_failure(&self, error: &anyhow::Error) {
        let time = Clock::wall().strftime("%Y-%m-%d %H:%M UTC");
        let text = format!("The last attempt failed at {time}: {error:#}");
        self.site.failure.store(Some(Arc::new(text)));
    }

    fn admin(self: Arc<Self>) -> Admin {
        let site = Arc::clone(&self.site);
        let has_result = move || {
            if site.pages.load().is_some() {
                Ok(())
            } else {
                Err(pages::NO_RESULT.to_owned())
            }
        };

        Admin {
            conditions: Arc::new(vec![("forecast", Arc::new(has_result))]),
            metrics: Arc::new(move || self.summary.load().encode()),
        }
    }
}

/// Serves until SIGTERM or SIGINT. `compute` returns one forecast for each eviction client. `compute` may block the
/// calling thread, because the listeners run on the runtime's workers.
pub(crate) async fn run(
    address: SocketAddr,
    interval: Duration,
    compute: impl AsyncFnMut() -> anyhow::Result<Vec<Forecast>>,
) -> anyhow::Result<()> {
    let stop = on_signal().context("failed to install signal handlers")?;

    let metrics_listener = bind(address, "the metrics").await?;
    let page_listener = bind(page_address(address)?, "the page, which uses the next port").await?;
    let metrics_address = metrics_listener.local_addr()?;
    let page_address = page_listener.local_addr()?;
    tracing::info!(
        "serving http://{metrics_address}/metrics, and the page at http://{page_address}/"
    );

    let results = Arc::new(Results::default());
    let page_server =
        Server::http(pages::router(Arc::clone(&results.site))).options(admin::options());
    let page_task = tokio::spawn(page_server.serve(page_listener, stop.clone()));
    let admin = Arc::clone(&results).admin();
    let admin_task = tokio::spawn(admin::serve(metrics_listener, admin, stop.clone()));

    stop.run_until_cancelled(repeat(&results, interval, compute))
        .await;

    page_task.await?;
    admin_task.await??;
    Ok(())
}

async fn bind(address: SocketAddr, purpose: &str) -> anyhow::Result<TcpListener> {
    super::listener::bind(address).await.with_context(|| {
        format!("cannot listen on {address} for {purpose} (pass another address to --serve)")
    })
}

/// Returns a loopback address with the port after that of the metrics. The page lists pods, nodes and fixes, so only
/// local clients such as `kubectl port-forward` may reach it.
fn page_address(metrics: SocketAddr) -> anyhow::Result<SocketAddr> {
    let host = if metrics.ip().is_loopback() {
        metrics.ip()
    } else {
        Ipv4Addr::LOCALHOST.into()
    };
    let port = match metrics.port() {
        0 => 0,
        port => port
            .checked_add(1)
            .context("the page uses the next port, so pass a lower one to --serve")?,
    };
    Ok(SocketAddr::new(host, port))
}

/// Computes and publishes the forecasts immediately, and again `interval` after each success. Retries a failure with a
/// delay that doubles up to `interval`. Never returns.
async fn repeat(
    results: &Results,
    interval: Duration,
    mut compute: impl AsyncFnMut() -> anyhow::Result<Vec<Forecast>>,
) {
    let mut retry_delay = FIRST_RETRY;
    loop {
        let published = compute()
            .await
            .and_then(|forecasts| results.replace(&forecasts));

        let delay = match published {
            Ok(()) => {
                results.summary.load().log();
                retry_delay = FIRST_RETRY;
                interval
            }
            Err(error) => {
                results.record_failure(&error);
                let delay = retry_delay.min(interval);
                tracing::warn!(
                    error = format!("{error:#}"),
                    retry_in = ?delay,
                    "forecast failed; the metrics are unchanged"
                );
                retry_delay = delay.saturating_mul(2);
                delay
            }
        };
        tokio::time::sleep(delay).await;
    }
}
