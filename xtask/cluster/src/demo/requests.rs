//! The client that sends requests to the workload and counts failures.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use belay_e2e::load::Load;
use kube::Client;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::MissedTickBehavior;

/// Requests per second.
pub(super) const RATE: u32 = 50;

/// The timeout for the first responses. They normally arrive within seconds.
const FIRST_RESPONSES_TIMEOUT: Duration = Duration::from_mins(1);

/// The request counts of one drain.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    pub(super) answered: u64,
    pub(super) failed: u64,
}

/// A stream of requests that runs until it is stopped.
pub(super) enum Requests {
    /// Sent directly to the ready endpoints, as kube-proxy would route them.
    Endpoints(Load),
    /// Sent through the API server's service proxy, which can reach pods on any cluster.
    Proxy(Proxied),
}

impl Requests {
    /// Waits until requests succeed.
    pub(super) async fn wait_for_responses(&self) -> anyhow::Result<()> {
        match self {
            Self::Endpoints(load) => {
                load.wait_for_successes(u64::from(RATE), FIRST_RESPONSES_TIMEOUT)
                    .await
            }
            Self::Proxy(proxied) => proxied.wait_for_responses().await,
        }
    }

    pub(super) async fn stop(self) -> Tally {
        match self {
            Self::Endpoints(load) => {
                let served = load.stop().await;
                Tally {
                    answered: served.ok,
                    failed: served.failed(),
                }
            }
            Self::Proxy(proxied) => proxied.stop(),
        }
    }
}

/// Requests that are sent through the API server.
pub(super) struct Proxied {
    count: Arc<Mutex<Tally>>,
    task: JoinHandle<()>,
}

impl Proxied {
    pub(super) fn start(client: Client, namespace: &str, service: &str) -> Self {
        let count: Arc<Mutex<Tally>> = Arc::default();
        let uri = format!("/api/v1/namespaces/{namespace}/services/{service}:80/proxy/");
        let shared_count = count.clone();
        let task = tokio::spawn(async move {
            let mut ticks = tokio::time::interval(Duration::from_secs(1) / RATE);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
            loop {
                ticks.tick().await;
                let (client, uri, counting) = (client.clone(), uri.clone(), shared_count.clone());
                tokio::spawn(async move {
                    let Ok(request) = http::Request::get(uri).body(Vec::new()) else {
                        return;
                    };
                    let response = client.request_text(request).await;
                    counting.lock().record(response.is_ok());
                });
            }
        });
        Self { count, task }
    }

    async fn wait_for_responses(&self) -> anyhow::Result<()> {
        let first_responses = async {
            while self.count.lock().answered < u64::from(RATE) {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            // Failures before the first responses are unrelated to the drain.
            *self.count.lock() = Tally::default();
        };
        tokio::time::timeout(FIRST_RESPONSES_TIMEOUT, first_responses)
            .await
            .context("the web server is not responding")
    }

    fn stop(self) -> Tally {
        self.task.abort();
        *self.count.lock()
    }
}

impl Tally {
    fn record(&mut self, succeeded: bool) {
        if succeeded {
            self.answered += 1;
        } else {
            self.failed += 1;
        }
    }
}
