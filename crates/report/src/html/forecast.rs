//! Renders a forecast as a self-contained HTML page: a summary, a timeline per node, and all findings.

#[cfg(test)]
mod tests;
mod timeline;

use askama::Template;
use belay_forecast::Forecast;
use belay_plan_types::Warning;

use super::sha256;
use crate::forecast::findings::{self, Detail, Section};
use crate::forecast::summary;

/// The maximum number of pods on the page, so that a browser can still open the page of a large cluster.
const MAX_PODS: usize = 5000;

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
    /// The sections of the text output, of which the page shows only the titles.
    summary: Vec<Section<'a>>,
    warnings: &'a [Warning],
    assumptions: Vec<String>,
    sections: Vec<Section<'a>>,
    /// The time that the full width of a node's bar stands for.
    time_range: String,
    nodes: Vec<timeline::NodeRow<'a>>,
}

/// Renders the page for a forecast.
pub fn forecast_page(forecast: &Forecast) -> askama::Result<String> {
    let style = concat!(include_str!("style.css"), include_str!("forecast/style.css"));
    let page = Page {
        style,
        style_digest: sha256(style),
        verdict: format!("{:?}", forecast.result),
        headline: summary::headline(forecast),
        overview: summary::manifests(forecast).map(|counts| counts + " ").unwrap_or_default()
            + &summary::overview(forecast),
        preventable: summary::preventable(forecast),
        summary: findings::sections(forecast, Detail::Collapsed),
        warnings: &forecast.warnings,
        assumptions: summary::assumptions(forecast),
        sections: findings::sections(forecast, Detail::Full),
        time_range: summary::duration(timeline::total_seconds(&forecast.nodes)),
        nodes: timeline::rows(&forecast.nodes, MAX_PODS),
    };
    page.render()
}
