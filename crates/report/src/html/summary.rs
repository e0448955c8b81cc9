//! The headline figures: how many nodes can be removed, the savings and the resulting utilization.

use std::collections::BTreeSet;

use belay_simulate::plan::CommandReport;
use belay_simulate::{Amounts, NodePicture, Quantity};

use super::text::{counted, number, percent};

/// The hours per month that cloud price lists use: one twelfth of a year.
const HOURS_PER_MONTH: f64 = 730.0;

/// The top of the page.
pub(super) struct Summary {
    pub(super) title: String,
    pub(super) facts: Vec<(String, String)>,
}

impl Summary {
    pub(super) fn new(commands: &[&CommandReport], nodes: &[NodePicture]) -> Self {
        Self { title: title(commands), facts: facts(commands, nodes) }
    }
}

fn title(commands: &[&CommandReport]) -> String {
    match commands.iter().map(|command| command.nodes.len()).sum() {
        0 => "No nodes can be removed now".to_owned(),
        count => format!("{} can be removed", counted(count, "node", "nodes")),
    }
}

/// Returns each headline figure with its caption.
fn facts(commands: &[&CommandReport], nodes: &[NodePicture]) -> Vec<(String, String)> {
    let mut facts = Vec::new();
    let mut fact = |figure: &str, label: &str| facts.push((figure.to_owned(), label.to_owned()));
    if !commands.is_empty() {
        let (figure, caption) = savings(commands);
        fact(&figure, &caption);
        let moves = commands.iter().map(|command| command.moves.len()).sum();
        fact(&number(moves), if moves == 1 { "pod moves" } else { "pods move" });
    }
    let new = commands.iter().filter(|command| command.replacement.is_some()).count();
    if new > 0 {
        fact(&number(new), if new == 1 { "new node" } else { "new nodes" });
    }
    let removed: BTreeSet<&str> = commands.iter().flat_map(|command| &command.nodes).map(String::as_str).collect();
    let remaining = nodes.len().saturating_sub(removed.len());
    fact(&number(remaining), if remaining == 1 { "node remains" } else { "nodes remain" });
    // Utilization is omitted if there is a new node, because its size is unknown here.
    if new == 0 {
        fact(&utilization(nodes, &removed, |amounts| amounts.cpu), "of CPU requested");
        fact(&utilization(nodes, &removed, |amounts| amounts.memory), "of memory requested");
    }
    facts
}

fn savings(commands: &[&CommandReport]) -> (String, String) {
    let savings = commands.iter().map(|command| command.savings_per_hour.as_ref()?.parse::<f64>().ok());
    let known: Vec<f64> = savings.flatten().collect();
    let sum: f64 = known.iter().sum();
    let figure = if sum < 0.1 { format!("{sum:.4}") } else { format!("{sum:.2}") };
    if known.is_empty() {
        ("?".to_owned(), "saved per hour (prices are unknown)".to_owned())
    } else if known.len() < commands.len() {
        (figure, "or more saved per hour (some prices are unknown)".to_owned())
    } else {
        (figure, format!("saved per hour, {} per month", number((sum * HOURS_PER_MONTH) as usize)))
    }
}

/// Formats requests as a percentage of allocatable, before and after the nodes are removed.
fn utilization(nodes: &[NodePicture], removed: &BTreeSet<&str>, resource: fn(Amounts) -> Quantity) -> String {
    let (mut requested, mut allocatable, mut requested_after, mut allocatable_after) = (0.0, 0.0, 0.0, 0.0);
    for node in nodes {
        let is_removed = removed.contains(&*node.name);
        let size = resource(node.allocatable).milli() as f64;
        allocatable += size;
        allocatable_after += if is_removed { 0.0 } else { size };
        for pod in &node.pods {
            let amount = resource(pod.requests).milli() as f64;
            requested += amount;
            requested_after += if is_removed && pod.is_node_bound { 0.0 } else { amount };
        }
    }
    let (before, after) = (percent(requested, allocatable), percent(requested_after, allocatable_after));
    if removed.is_empty() { format!("{before} %") } else { format!("{before} → {after} %") }
}
