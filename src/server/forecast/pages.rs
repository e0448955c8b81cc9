//! The HTML pages and the JSON results of the repeated forecast.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use axum::Router;
use axum::body::Bytes;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use belay_forecast::{Forecast, SavedBaseline};
use belay_report::html::{forecast_index, forecast_page};
use http::uri::Authority;
use http::{HeaderMap, StatusCode, Uri, header};

pub(super) const NO_RESULT: &str = "no forecast has completed yet; if this persists, check the log";

const HTML: &str = "text/html; charset=utf-8";
const JSON: &str = "application/json";

/// The content type and the body for each path.
pub(super) struct Pages(BTreeMap<String, (&'static str, Bytes)>);

impl Pages {
    pub(super) fn render(forecasts: &[Forecast]) -> anyhow::Result<Self> {
        let mut pages = BTreeMap::new();
        let mut add = |path: String, content_type, body: String| {
            pages.insert(
                path,
                (
                    content_type,
                    Bytes::from(body.into_bytes().into_boxed_slice()),
                ),
            );
        };
        for forecast in forecasts {
            let client = forecast.client().flag();
            add(format!("/{client}.html"), HTML, forecast_page(forecast)?);
            add(
                format!("/{client}.json"),
                JSON,
                serde_json::to_string(forecast)?,
            );
        }
        add(
            "/baseline.json".to_owned(),
            JSON,
            serde_json::to_string_pretty(&SavedBaseline::new(forecasts))?,
        );
        add("/".to_owned(), HTML, forecast_index(forecasts)?);
        Ok(Self(pages))
    }
}

pub(super) fn router(pages: Arc<ArcSwapOption<Pages>>) -> Router {
    let handler = move |uri: Uri, headers: HeaderMap| {
        std::future::ready(respond(pages.load().as_deref(), &uri, &headers))
    };
    Router::new().fallback_service(get(handler))
}

fn respond(pages: Option<&Pages>, uri: &Uri, headers: &HeaderMap) -> Response {
    let host = headers
        .get(header::HOST)
        .and_then(|host| Authority::try_from(host.as_bytes()).ok());
    if !host.is_some_and(|host| is_loopback(host.host())) {
        return (
            StatusCode::FORBIDDEN,
            "the host name must be localhost or a loopback address\n",
        )
            .into_response();
    }
    let Some(Pages(pages)) = pages else {
        return (StatusCode::SERVICE_UNAVAILABLE, format!("{NO_RESULT}\n")).into_response();
    };
    let Some((content_type, body)) = pages.get(uri.path()) else {
        let paths: Vec<&str> = pages.keys().map(String::as_str).collect();
        return (
            StatusCode::NOT_FOUND,
            format!("not found; the paths are {}\n", paths.join(", ")),
        )
            .into_response();
    };
    (
        [
            (header::CONTENT_TYPE, *content_type),
            (header::CACHE_CONTROL, "no-store"),
        ],
        body.clone(),
    )
        .into_response()
}

/// A website could otherwise resolve its own name to the loopback address, and read the page in the user's browser.
fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host
            .trim_matches(['[', ']'])
            .parse()
            .is_ok_and(|ip: IpAddr| ip.is_loopback())
}
