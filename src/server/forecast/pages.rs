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
use belay_forecast_report::html::{StartPage, forecast_page};
use belay_terminal::page::escape_invisible;
use http::uri::Authority;
use http::{HeaderMap, StatusCode, Uri, header};

pub(super) const NO_RESULT: &str = "no forecast has completed yet; if this persists, check the log";

const HTML: &str = "text/html; charset=utf-8";
const JSON: &str = "application/json";

/// What the listener of the pages serves.
#[derive(Default)]
pub(super) struct Site {
    /// The results of the last complete run.
    pub(super) pages: ArcSwapOption<Pages>,
    /// The time and the error of the latest run, if it failed.
    pub(super) failure: ArcSwapOption<String>,
}

pub(super) struct Pages {
    start: StartPage,
    /// The file for each other path.
    files: BTreeMap<String, File>,
}

struct File {
    content_type: &'static str,
    body: Bytes,
}

impl File {
    fn new(content_type: &'static str, body: String) -> Self {
        Self {
            content_type,
            // A boxed slice has no unused capacity.
            body: Bytes::from(body.into_bytes().into_boxed_slice()),
        }
    }
}

impl Pages {
    pub(super) fn render(forecasts: &[Forecast]) -> anyhow::Result<Self> {
        let mut files = BTreeMap::new();
        for forecast in forecasts {
            let client = forecast.client().flag();
            let page = forecast_page(forecast)?;
            files.insert(format!("/{client}.html"), File::new(HTML, page));
            let json = serde_json::to_string(forecast)?;
            files.insert(format!("/{client}.json"), File::new(JSON, json));
        }

        let baseline = serde_json::to_string_pretty(&SavedBaseline::new(forecasts))?;
        files.insert("/baseline.json".to_owned(), File::new(JSON, baseline));

        Ok(Self {
            start: StartPage::new(forecasts),
            files,
        })
    }
}

pub(super) fn router(site: Arc<Site>) -> Router {
    let handler =
        move |uri: Uri, headers: HeaderMap| std::future::ready(respond(&site, &uri, &headers));
    Router::new().fallback_service(get(handler))
}

fn respond(site: &Site, uri: &Uri, headers: &HeaderMap) -> Response {
    let host = headers
        .get(header::HOST)
        .and_then(|host| Authority::try_from(host.as_bytes()).ok());
    if !host.is_some_and(|host| is_loopback(host.host())) {
        let text = "the host name must be localhost or a loopback address\n";
        return (StatusCode::FORBIDDEN, text).into_response();
    }

    let failure = site.failure.load_full();
    let failure = failure.as_deref().map(String::as_str);
    let Some(pages) = site.pages.load_full() else {
        let text = match failure {
            Some(failure) => format!(
                "No forecast has completed yet. {}\n",
                escape_invisible(failure)
            ),
            None => format!("{NO_RESULT}\n"),
        };
        return (StatusCode::SERVICE_UNAVAILABLE, text).into_response();
    };

    if uri.path() == "/" {
        return match pages.start.render(failure) {
            Ok(page) => uncached(HTML, page.into()),
            Err(error) => {
                let text = format!("cannot render the page: {error}\n");
                (StatusCode::INTERNAL_SERVER_ERROR, text).into_response()
            }
        };
    }

    let Some(file) = pages.files.get(uri.path()) else {
        let paths: Vec<&str> = pages.files.keys().map(String::as_str).collect();
        let text = format!("not found; the paths are /, {}\n", paths.join(", "));
        return (StatusCode::NOT_FOUND, text).into_response();
    };
    uncached(file.content_type, file.body.clone())
}

fn uncached(content_type: &'static str, body: Bytes) -> Response {
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, body).into_response()
}

/// Returns whether a `Host` is `localhost` or a loopback address. Without this check, a website could resolve its own
/// name to the loopback address, and read the page in the user's browser (DNS rebinding).
fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host
            .trim_matches(['[', ']'])
            .parse()
            .is_ok_and(|ip: IpAddr| ip.is_loopback())
}
