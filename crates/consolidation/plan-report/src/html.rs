//! Renders a plan as a self-contained HTML page: the same sections as the text, and each node as a bar of its pods.
//!
//! The page has no scripts. It uses `details` elements to collapse sections, and CSS to switch between CPU and memory.
//! Its Content Security Policy allows only the style sheet, so even unescaped text could not load or run anything.

mod bar;
mod stage;
mod steps;
mod summary;
mod text;
mod unchanged;

#[cfg(test)]
mod tests;

use askama::Template;
use belay_html::{STYLE, sha256};
use belay_messages::Warning;
use belay_plan::{NodeVerdict, Plan, Savings};
use belay_scheduler::NodePicture;

use crate::overview::{self, Finding, Headline, Outlook};
use stage::NodeStates;

/// The maximum number of rows in the table of steps.
const MAX_LISTED_STEPS: usize = 12;

/// The values that `templates/page.html` shows.
#[derive(Template)]
#[template(path = "page.html")]
struct Page<'a> {
    plan: &'a Plan,
    savings: &'a Savings,
    planned_for: String,
    /// The only value that is not escaped. It contains no input.
    style: &'a str,
    /// The Content Security Policy allows the style sheet with this digest, and nothing else.
    style_digest: String,
    headline: Headline,
    distance_to_bound: Option<String>,
    facts: Vec<(String, &'static str)>,
    listed_steps: Vec<steps::Row>,
    /// The summary of the steps that are not listed.
    more_steps: Option<String>,
    first_steps: Option<String>,
    warnings: Vec<&'a Warning>,
    minor_warnings: Vec<&'a Warning>,
    outlooks: Vec<Outlook<'a>>,
    blockers: Vec<Finding<'a>>,
    notes: Vec<String>,
    /// The steps that are drawn as bars.
    steps: Vec<steps::Step<'a>>,
    unchanged: unchanged::Unchanged<'a>,
    kept: Vec<(&'static str, Vec<&'a NodeVerdict>)>,
}

/// Renders the page for a cluster with these nodes. It uses only the time and the missing kinds of `plan`.
pub fn page(savings: &Savings, plan: &Plan, nodes: &[NodePicture]) -> askama::Result<String> {
    let savings = &*overview::presentable(savings);
    let (warnings, minor_warnings) = overview::split_warnings(savings);
    let style = format!("{STYLE}{}", bar::widths());

    let all_steps = &savings.target.steps;
    let (listed, omitted) = all_steps.split_at(all_steps.len().min(MAX_LISTED_STEPS));
    let footer = [
        overview::other_nodes(savings),
        overview::price_source(savings),
    ];

    // Drawing the steps changes the states, from which the unchanged nodes are determined.
    let mut node_states = NodeStates::new(nodes);
    let steps = steps::steps(all_steps, &mut node_states);
    let unchanged = unchanged::Unchanged::new(&node_states, &savings.nodes);

    let page = Page {
        plan,
        savings,
        planned_for: plan.planned_for.strftime("%Y-%m-%d %H:%M UTC").to_string(),
        style: &style,
        style_digest: sha256(&style),
        headline: Headline::new(savings),
        distance_to_bound: overview::distance_to_bound(savings),
        facts: summary::facts(savings, nodes),
        listed_steps: listed.iter().map(steps::Row::new).collect(),
        more_steps: (!omitted.is_empty()).then(|| overview::more_steps(omitted)),
        first_steps: overview::first_steps(all_steps),
        warnings,
        minor_warnings,
        outlooks: overview::remaining(savings),
        blockers: savings.blockers.iter().map(Finding::from_blocker).collect(),
        notes: footer.into_iter().flatten().collect(),
        steps,
        unchanged,
        kept: overview::by_reason(savings.nodes.iter()),
    };
    page.render()
}
