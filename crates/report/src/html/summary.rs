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
    let mut fact = |figure: &str, words: &str| facts.push((figure.to_owned(), words.to_owned()));
    if !commands.is_empty() {
        let (figure, words) = savings(commands);
        fact(&figure, &words);
        let moves = commands.iter().map(|command| command.moves.len()).sum();
        fact(&number(moves), if moves == 1 { "pod moves" } else { "pods move" });
    }
    let new = commands.iter().filter(|command| command.replacement.is_some()).count();
    if new > 0 {
        fact(&number(new), if new == 1 { "new node" } else { "new nodes" });
    }
    let gone: BTreeSet<&str> = commands.iter().flat_map(|command| &command.nodes).map(String::as_str).collect();
    let stay = nodes.len().saturating_sub(gone.len());
    fact(&number(stay), if stay == 1 { "node remains" } else { "nodes remain" });
    // Utilization is omitted if there is a new node, because its size is unknown here.
    if new == 0 {
        fact(&utilization(nodes, &gone, |amounts| amounts.cpu), "of CPU requested");
        fact(&utilization(nodes, &gone, |amounts| amounts.memory), "of memory requested");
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
fn utilization(nodes: &[NodePicture], gone: &BTreeSet<&str>, of: fn(Amounts) -> Quantity) -> String {
    let (mut asked, mut has, mut asked_then, mut has_then) = (0.0, 0.0, 0.0, 0.0);
    for node in nodes {
        let goes = gone.contains(&*node.name);
        let size = of(node.allocatable).milli() as f64;
        has += size;
        has_then += if goes { 0.0 } else { size };
        for pod in &node.pods {
            let amount = of(pod.requests).milli() as f64;
            asked += amount;
            asked_then += if goes && pod.is_node_bound { 0.0 } else { amount };
        }
    }
    let (now, then) = (percent(asked, has), percent(asked_then, has_then));
    if gone.is_empty() { format!("{now} %") } else { format!("{now} → {then} %") }
}
