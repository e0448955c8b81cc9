//! Renders a plan as a self-contained HTML page: the removable nodes and savings, each node as a bar of its pods, and
//! what blocks the other nodes.
//!
//! The page has no scripts. It uses `details` elements to collapse sections, and CSS to switch between CPU and memory.
//! Its Content Security Policy allows only the style sheet, so even unescaped text could not load or run anything.

mod bar;
mod stage;
mod steps;
mod summary;
mod text;
mod unchanged;
mod why;

#[cfg(test)]
mod tests;

use askama::Template;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use belay_simulate::plan::{CommandReport, Excluded, Plan};
use belay_simulate::{NodePicture, Reason};
use rustls::crypto::aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256;

use stage::NodeStates;

/// The values that `templates/page.html` shows.
#[derive(Template)]
#[template(path = "page.html")]
struct Page<'a> {
    plan: &'a Plan,
    planned_for: String,
    /// The only value that is not escaped. It contains no input.
    style: &'a str,
    /// The Content Security Policy allows the style sheet with this digest, and nothing else.
    style_digest: String,
    summary: summary::Summary,
    steps: Vec<steps::Step<'a>>,
    unchanged: unchanged::Unchanged<'a>,
    lanes: why::Lanes<'a>,
    excluded_title: String,
    excluded: Vec<(Reason, Vec<&'a Excluded>)>,
}

/// Renders the page of a plan for a cluster with these nodes.
pub fn page(plan: &Plan, nodes: &[NodePicture]) -> askama::Result<String> {
    let style = format!("{}{}", include_str!("html/style.css"), bar::widths());
    let commands: Vec<&CommandReport> = plan.command.iter().chain(&plan.further).collect();
    let mut node_states = NodeStates::new(nodes);
    let steps = steps::steps(&commands, &mut node_states);
    let page = Page {
        plan,
        planned_for: plan.planned_for.strftime("%Y-%m-%d %H:%M UTC").to_string(),
        style: &style,
        style_digest: sha256(&style),
        summary: summary::Summary::new(&commands, nodes),
        steps,
        unchanged: unchanged::Unchanged::new(&node_states, &plan.excluded),
        lanes: why::Lanes::new(&plan.lanes),
        excluded_title: text::counted(plan.excluded.len(), "excluded node", "excluded nodes"),
        excluded: why::by_reason(&plan.excluded),
    };
    page.render()
}

/// Returns the digest in Base64. It uses the TLS library's SHA-256, because the binary has no other.
fn sha256(text: &str) -> String {
    let suite = TLS13_AES_128_GCM_SHA256.tls13();
    suite.map(|suite| STANDARD.encode(suite.common.hash_provider.hash(text.as_bytes()))).unwrap_or_default()
}
