//! The plain listener for kubelets and Prometheus: `/livez`, `/readyz`, `/metrics`.
//!
//! It is apart from the webhooks' listener so that a probe needs no certificate, and so that it goes on answering
//! when that one is full. Readiness is a list of named conditions, each cheap and looked at anew for each probe:
//! nothing has to remember to say that it is well again.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use http::{StatusCode, header};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use belay_cluster::metrics::Metrics;
use webhook_server::{Options, Server};

/// What `prometheus_client` writes.
const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// A condition of readiness: its name, and what tells why it is not met. Called for each probe; cheap.
pub(super) type Condition = (&'static str, Arc<dyn Fn() -> Result<(), String> + Send + Sync>);

/// What is served.
#[derive(Clone)]
pub(super) struct Admin {
    /// All that has to hold for `/readyz` to be 200. Names may repeat.
    pub(super) conditions: Arc<Vec<Condition>>,
    /// What `/metrics` shows.
    pub(super) metrics: Arc<Metrics>,
}

/// A few clients with small requests, and nobody whose request must not be lost.
fn options() -> Options {
    Options {
        // Kubelets and Prometheus servers, with room for a person's browser.
        max_connections: 64,
        body_limit: 1024,
        body_budget: 64 << 10,
        max_in_flight: 64,
        // A kubelet's probe gives up after five (chart).
        request_timeout: Duration::from_secs(4),
        linger: Duration::ZERO,
        drain: Duration::from_secs(1),
        ..belay_webhook::server_options()
    }
}

/// Serves until `stop`. `/livez` says that the runtime answers, no more: what a restart would not mend belongs to
/// readiness.
///
/// # Errors
/// None: sockets that fail are tried again.
pub(super) async fn serve(listener: TcpListener, admin: Admin, stop: CancellationToken) -> std::io::Result<()> {
    Server::http(router(admin)).options(options()).serve(listener, stop).await;
    Ok(())
}

fn router(admin: Admin) -> Router {
    Router::new()
        .route("/livez", get(async || "ok\n"))
        .route("/readyz", get(async |State(admin): State<Admin>| readiness(&admin)))
        .route("/metrics", get(async |State(admin): State<Admin>| metrics(&admin)))
        .with_state(admin)
}

/// 200, or 503 with a line for each condition that is not met.
fn readiness(admin: &Admin) -> Response {
    let unmet: String = admin
        .conditions
        .iter()
        .filter_map(|(name, condition)| condition().err().map(|reason| line(name, &reason)))
        .collect();
    if unmet.is_empty() {
        return "ok\n".into_response();
    }
    (StatusCode::SERVICE_UNAVAILABLE, unmet).into_response()
}

/// One line, whatever the reason holds.
fn line(name: &str, reason: &str) -> String {
    let words: Vec<&str> = reason.split_whitespace().collect();
    format!("{name}: {}\n", words.join(" "))
}

fn metrics(admin: &Admin) -> Response {
    match admin.metrics.encode() {
        Ok(text) => ([(header::CONTENT_TYPE, OPENMETRICS)], text).into_response(),
        Err(error) => {
            (StatusCode::INTERNAL_SERVER_ERROR, format!("belay: cannot write metrics: {error}\n")).into_response()
        }
    }
}

#[cfg(test)]
mod tests;
