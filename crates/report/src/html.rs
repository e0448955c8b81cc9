//! A plan as one page that needs no network: what can go and what that saves, the nodes as bars of their pods, and why the
//! others stay.
//!
//! The page has no script: what unfolds are `details`, and between CPU and memory the style sheet switches. Its policy
//! forbids everything but that style sheet, so that even a text that was not escaped could load and run nothing.

mod bar;
mod stage;
mod steps;
mod summary;
mod text;
mod unchanged;
mod why;

#[cfg(test)]
mod tests;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use belay_simulate::NodePicture;
use belay_simulate::plan::{CommandReport, Plan};
use rustls::crypto::aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256;

use stage::Stage;
use text::Html;

/// The page of a plan for a cluster with these nodes.
pub fn page(plan: &Plan, nodes: &[NodePicture]) -> String {
    let style = format!("{}{}", include_str!("html/style.css"), bar::widths());
    let commands: Vec<&CommandReport> = plan.command.iter().chain(&plan.further).collect();
    let mut main = Html::default();
    summary::summary(&mut main, plan, &commands, nodes);
    if commands.is_empty() {
        why::diagnosis(&mut main, &plan.diagnosis);
    }
    let mut stage = Stage::new(nodes);
    steps::nodes(&mut main, &commands, &mut stage, &plan.excluded);
    why::lanes(&mut main, &plan.lanes);
    why::excluded(&mut main, &plan.excluded);
    if !commands.is_empty() {
        why::diagnosis(&mut main, &plan.diagnosis);
    }
    why::unread(&mut main, &plan.unread);
    format!(
        include_str!("html/page.html"),
        policy = policy(&style),
        title = summary::title(&commands),
        style = style,
        moment = plan.planned_for,
        moment_in_words = plan.planned_for.strftime("%Y-%m-%d %H:%M UTC"),
        main = main.text(),
    )
}

/// Allows this style sheet, known by its digest, and nothing else.
fn policy(style: &str) -> String {
    // The TLS library's SHA-256: the program has no other.
    let suite = TLS13_AES_128_GCM_SHA256.tls13();
    let digest = suite.map(|suite| STANDARD.encode(suite.common.hash_provider.hash(style.as_bytes())));
    let digest = digest.unwrap_or_default();
    format!("default-src 'none'; style-src 'sha256-{digest}'; base-uri 'none'; form-action 'none'")
}
