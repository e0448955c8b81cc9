//! Renders a forecast as a self-contained HTML page: the verdict, a timeline per node, and a table of workloads.

#[cfg(test)]
mod tests;
mod timeline;
mod workloads;

use askama::Template;
use belay_forecast::{Finding, Forecast, Severity};
use belay_plan_types::Warning;

use super::sha256;
use crate::forecast::summary;
use crate::page::Tone;

/// The maximum number of pods on the page, so that a browser can still open the page of a large cluster.
const MAX_PODS: usize = 5000;

const STYLE: &str = concat!(
    include_str!("style.css"),
    include_str!("forecast/style.css")
);

/// The values that `templates/forecast.html` shows.
#[derive(Template)]
#[template(path = "forecast.html")]
struct Page<'a> {
    /// The only value that is not escaped. It contains no input.
    style: &'a str,
    /// The Content Security Policy allows the style sheet with this digest, and nothing else.
    style_digest: String,
    verdict: String,
    headline: String,
    overview: String,
    preventable: Option<String>,
    is_good: bool,
    other_client: Option<String>,
    figures: Vec<(usize, &'static str)>,
    warnings: Vec<Warning>,
    assumptions: Vec<String>,
    problems: Vec<workloads::Namespace<'a>>,
    side_effects: Vec<workloads::Namespace<'a>>,
    removed: &'a [Finding],
    /// The time that the full width of a node's bar stands for.
    time_range: String,
    nodes: Vec<timeline::NodeRow<'a>>,
}

/// Renders the page for a forecast.
pub fn forecast_page(forecast: &Forecast) -> askama::Result<String> {
    let (other_client, warnings) = summary::warnings(forecast);
    let page = Page {
        style: STYLE,
        style_digest: sha256(STYLE),
        verdict: format!("{:?}", forecast.result),
        headline: summary::headline(forecast),
        overview: summary::manifests(forecast)
            .map(|counts| counts + " ")
            .unwrap_or_default()
            + &summary::overview(forecast),
        preventable: summary::preventable(forecast),
        is_good: matches!(summary::tone(forecast), Tone::Good),
        other_client,
        figures: workloads::figures(forecast),
        warnings,
        assumptions: summary::assumptions(forecast),
        problems: workloads::by_namespace(forecast, |severity| severity != Severity::Warning),
        side_effects: workloads::by_namespace(forecast, |severity| severity == Severity::Warning),
        removed: forecast.removed.as_deref().unwrap_or_default(),
        time_range: summary::duration(timeline::total_seconds(&forecast.nodes)),
        nodes: timeline::rows(&forecast.nodes, MAX_PODS),
    };
    page.render()
}

/// The values that `templates/forecast_index.html` shows.
#[derive(Template)]
#[template(path = "forecast_index.html")]
struct Index<'a> {
    style: &'a str,
    style_digest: String,
    forecasts: &'a [Forecast],
}

/// Renders the start page of `belay forecast --serve`, which links to the results of each eviction client.
pub fn forecast_index(forecasts: &[Forecast]) -> askama::Result<String> {
    Index {
        style: STYLE,
        style_digest: sha256(STYLE),
        forecasts,
    }
    .render()
}
