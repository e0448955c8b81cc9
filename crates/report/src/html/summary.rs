//! What somebody wants to know first: how many nodes can go, what that saves, and how far it can be trusted.

use std::collections::BTreeSet;

use belay_simulate::plan::{CommandReport, Plan};
use belay_simulate::{Amounts, NodePicture, Quantity};

use super::text::{Html, counted, number, percent};

/// The hours of a month, as price lists have them: those of a year, divided by twelve.
const HOURS_OF_A_MONTH: f64 = 730.0;

/// The answer in a few words.
pub(super) fn title(commands: &[&CommandReport]) -> String {
    match commands.iter().map(|command| command.nodes.len()).sum() {
        0 => "No node can go now".to_owned(),
        count => format!("{} can go", counted(count, "node", "nodes")),
    }
}

/// The figures, and what they leave open.
pub(super) fn summary(html: &mut Html, plan: &Plan, commands: &[&CommandReport], nodes: &[NodePicture]) {
    html.add(format_args!("<ul class=\"facts\">\n"));
    let mut fact = |figure: &str, words: &str| html.add(format_args!("<li><strong>{figure}</strong> {words}</li>\n"));
    if !commands.is_empty() {
        let (figure, words) = savings(commands);
        fact(&figure, &words);
        let moves = commands.iter().map(|command| command.moves.len()).sum();
        fact(&number(moves), if moves == 1 { "pod moves" } else { "pods move" });
    }
    let new = commands.iter().filter(|command| command.replacement.is_some()).count();
    if new > 0 {
        fact(&number(new), if new == 1 { "new node comes" } else { "new nodes come" });
    }
    let gone: BTreeSet<&str> = commands.iter().flat_map(|command| &command.nodes).map(String::as_str).collect();
    let stay = nodes.len().saturating_sub(gone.len());
    fact(&number(stay), if stay == 1 { "node stays" } else { "nodes stay" });
    // How large a new node will be is not known here.
    if new == 0 {
        fact(&use_of(nodes, &gone, |amounts| amounts.cpu), "of the CPU is asked for");
        fact(&use_of(nodes, &gone, |amounts| amounts.memory), "of the memory is asked for");
    }
    html.add(format_args!("</ul>\n<p>{}</p>\n", how_far(plan)));
    if !plan.unread.is_empty() {
        let kinds = counted(plan.unread.len(), "kind of objects was", "kinds of objects were");
        let link = "<a href=\"#unread\">what cannot be told</a>";
        html.add(format_args!("<p class=\"warning\">{kinds} not read: {link}</p>\n"));
    }
    contents(html, plan);
}

/// Where the rest is: on a page of a thousand nodes far below.
fn contents(html: &mut Html, plan: &Plan) {
    let excluded = counted(plan.excluded.len(), "node that is no candidate", "nodes that are no candidates");
    let sections = [
        ("nodes", "Nodes and their pods", true),
        ("lanes", "What was searched", !plan.lanes.is_empty()),
        ("excluded", &*excluded, !plan.excluded.is_empty()),
        ("diagnosis", "What to change first", !plan.diagnosis.is_empty()),
    ];
    html.add(format_args!("<nav aria-label=\"On this page\">\n"));
    for (id, title, _) in sections.into_iter().filter(|(_, _, is_there)| *is_there) {
        html.add(format_args!("<a href=\"#{id}\">{title}</a>\n"));
    }
    html.add(format_args!("</nav>\n"));
}

fn savings(commands: &[&CommandReport]) -> (String, String) {
    let savings = commands.iter().map(|command| command.savings_per_hour.as_ref()?.parse::<f64>().ok());
    let known: Vec<f64> = savings.flatten().collect();
    let sum: f64 = known.iter().sum();
    let figure = if sum < 0.1 { format!("{sum:.4}") } else { format!("{sum:.2}") };
    if known.is_empty() {
        ("?".to_owned(), "saved an hour: prices are not known".to_owned())
    } else if known.len() < commands.len() {
        (figure, "saved an hour at least: not all prices are known".to_owned())
    } else {
        (figure, format!("saved an hour, {} a month", number((sum * HOURS_OF_A_MONTH) as usize)))
    }
}

/// What pods ask for of all that nodes have: now, and without those that go.
fn use_of(nodes: &[NodePicture], gone: &BTreeSet<&str>, of: fn(Amounts) -> Quantity) -> String {
    let (mut asked, mut has, mut asked_then, mut has_then) = (0.0, 0.0, 0.0, 0.0);
    for node in nodes {
        let goes = gone.contains(&*node.name);
        let size = of(node.has).milli() as f64;
        has += size;
        has_then += if goes { 0.0 } else { size };
        for pod in &node.pods {
            let amount = of(pod.takes).milli() as f64;
            asked += amount;
            asked_then += if goes && pod.stays { 0.0 } else { amount };
        }
    }
    let (now, then) = (percent(asked, has), percent(asked_then, has_then));
    if gone.is_empty() { format!("{now} %") } else { format!("{now} → {then} %") }
}

fn how_far(plan: &Plan) -> &'static str {
    if plan.exhausted {
        "Every set on the list was tried."
    } else {
        "Budgets or the time limit cut the search: more may go later."
    }
}
