//! The nodes before and after: those that go, the new one, those that take pods, and the way of each pod.

use belay_simulate::NodePicture;
use belay_simulate::plan::{CommandReport, Excluded, ReplacementReport};

use super::bar::{Bar, Moved};
use super::stage::{Change, Changed, Move, Stage};
use super::text::{Html, Text, cores, counted, memory, number, some_of};
use super::unchanged;

/// So many nodes that go, and so many that take pods, are drawn at once; the others unfold.
const DRAWN: usize = 12;

/// Up to so many pods that move are listed at once; a longer list unfolds.
const LISTED: usize = 12;

/// So many pools of a step are named, and so many types of a new node.
const NAMED: usize = 5;

/// Pods that take less than this share of their node are drawn as one.
const SMALLEST: f64 = 0.02;

/// The section of the nodes.
pub(super) fn nodes<'a>(html: &mut Html, commands: &[&'a CommandReport], stage: &mut Stage<'a>, excluded: &[Excluded]) {
    let moves = if commands.is_empty() { "" } else { "<li><b>1</b> moves; its number in the table</li>\n" };
    html.add(format_args!(include_str!("nodes.html"), moves = moves));
    let mut drawn = 0;
    for (step, command) in (1..).zip(commands) {
        let change = stage.carry_out(command);
        let title = title(command, (commands.len() > 1).then_some(step));
        // The first is what the plan is about. Of many others the titles are enough to begin with.
        let (begin, end) = match (step, drawn < DRAWN) {
            (1, _) => (format!("<div class=\"step\">{title}</div>"), ""),
            (_, true) => (format!("<details class=\"step\" open>\n<summary>{title}</summary>"), "</details>"),
            (_, false) => (format!("<details class=\"step\">\n<summary>{title}</summary>"), "</details>"),
        };
        html.add(format_args!("{begin}\n"));
        draw(html, command, &change, stage);
        html.add(format_args!("{end}\n"));
        drawn += change.going.len() + change.taking.len();
    }
    unchanged::unchanged(html, stage, excluded);
    html.add(format_args!("</section>\n"));
}

fn title(command: &CommandReport, step: Option<usize>) -> String {
    let step = step.map_or(String::new(), |step| format!("{step}. "));
    let nodes = counted(command.nodes.len(), "node", "nodes");
    let pools = some_of(&command.node_pools, NAMED, "pools");
    let by = if command.replacement.is_some() { " by a new one" } else { "" };
    let savings = match &command.savings_per_hour {
        Some(savings) => format!("saves {} an hour", Text(savings)),
        None => "what it saves is not known, since a price is missing".to_owned(),
    };
    format!("<h3>{step}{} {nodes} of {}{by}</h3> {savings}", command.decision, Text(&pools))
}

fn draw(html: &mut Html, command: &CommandReport, change: &Change<'_>, stage: &Stage<'_>) {
    group(html, &change.going, "nodes that go", going);
    if let Some(replacement) = &command.replacement {
        html.add(format_args!("<ul class=\"nodes\">\n"));
        new_node(html, replacement, &change.to_new, stage);
        html.add(format_args!("</ul>\n"));
    }
    group(html, &change.taking, "nodes that take pods", taking);
    moves(html, &change.moves);
}

/// The first of them, and the others folded.
fn group(html: &mut Html, nodes: &[Changed<'_>], what: &str, draw: fn(&mut Html, &Changed<'_>)) {
    let (first, rest) = nodes.split_at(nodes.len().min(DRAWN));
    list(html, first, draw);
    if !rest.is_empty() {
        html.add(format_args!("<details><summary>{} more {what}</summary>\n", number(rest.len())));
        list(html, rest, draw);
        html.add(format_args!("</details>\n"));
    }
}

fn list(html: &mut Html, nodes: &[Changed<'_>], draw: fn(&mut Html, &Changed<'_>)) {
    html.add(format_args!("<ul class=\"nodes\">\n"));
    for node in nodes {
        draw(html, node);
    }
    html.add(format_args!("</ul>\n"));
}

fn going(html: &mut Html, changed: &Changed<'_>) {
    let node = changed.node;
    who(html, "goes", &node.name, "goes", &about(node));
    let before = Bar::new(Some(node.has)).moving(&changed.moved).with(&changed.standing, SMALLEST);
    bar(html, "before", &before);
    html.add(format_args!("<div class=\"when\">after<div class=\"gone\">gone</div></div></li>\n"));
}

fn taking(html: &mut Html, changed: &Changed<'_>) {
    let node = changed.node;
    let tag = format!("takes {}", counted(changed.moved.len(), "pod", "pods"));
    who(html, "takes", &node.name, &tag, &about(node));
    bar(html, "before", &Bar::new(Some(node.has)).with(&changed.standing, SMALLEST));
    bar(html, "after", &Bar::new(Some(node.has)).with(&changed.standing, SMALLEST).moving(&changed.moved));
    html.add(format_args!("</li>\n"));
}

fn new_node(html: &mut Html, replacement: &ReplacementReport, pods: &[Moved<'_>], stage: &Stage<'_>) {
    let types = some_of(&replacement.instance_types, NAMED, "types");
    let about = [types, replacement.zones.join(" or "), replacement.capacity_types.join(" or ")].join(", ");
    who(html, "comes", &format!("{} (new 1)", replacement.node_pool), "comes", &about);
    // A node of its first type shows how large it will be.
    let has = replacement.instance_types.first().and_then(|first| stage.size_of(first));
    html.add(format_args!("<div class=\"when\">before<div class=\"gone\">not there yet</div></div>\n"));
    bar(html, "after", &Bar::new(has).moving(pods));
    html.add(format_args!("</li>\n"));
}

fn who(html: &mut Html, class: &str, name: &str, tag: &str, about: &str) {
    html.add(format_args!(
        "<li class=\"{class}\"><div class=\"who\"><strong>{}</strong> <em>{tag}</em><br>{}</div>",
        Text(name),
        Text(about)
    ));
}

fn about(node: &NodePicture) -> String {
    let parts = [&node.pool, &node.zone, &node.instance_type];
    parts.into_iter().flatten().map(String::as_str).collect::<Vec<_>>().join(", ")
}

fn bar(html: &mut Html, when: &str, bar: &Bar<'_>) {
    html.add(format_args!("<div class=\"when\">{when}"));
    bar.draw(html);
    bar.figures(html);
    html.add(format_args!("</div>\n"));
}

/// The way of each pod, by the node that it leaves.
fn moves(html: &mut Html, moves: &[Move<'_>]) {
    if moves.is_empty() {
        return;
    }
    let open = if moves.len() <= LISTED { " open" } else { "" };
    let count = counted(moves.len(), "pod that moves", "pods that move");
    html.add(format_args!("<details class=\"moves\"{open}><summary>{count}</summary>\n"));
    html.table(&["Pod", "To"], &["CPU", "Memory"]);
    let mut from = None;
    for Move { pod, from: node, to } in moves {
        if from != Some(*node) {
            html.add(format_args!("<tbody><tr><th colspan=\"4\" scope=\"rowgroup\">From {}</th></tr>\n", Text(node)));
            from = Some(*node);
        }
        html.add(format_args!(
            "<tr><th scope=\"row\"><b>{}</b> {}<td>{}<td>{}<td>{}\n",
            pod.number,
            Text(pod.name),
            Text(to),
            cores(pod.takes.cpu),
            memory(pod.takes.memory)
        ));
    }
    html.add(format_args!("</table></details>\n"));
}
