//! Why no more can go: what was searched, who is no candidate, what to change, and what was not read.

use std::collections::BTreeMap;

use belay_simulate::Reason;
use belay_simulate::plan::{Excluded, LaneReport, LaneResult, Obstacle, Unread};

use super::text::{Html, Text, counted, number, some_of};

/// So many obstacles of a lane are told, those of the smallest sets; of the others the reasons are counted.
const MAX_SHOWN: usize = 20;

/// So many nodes of a set are named.
const NAMED: usize = 5;

/// Up to so many lanes are unfolded to begin with.
const UNFOLDED: usize = 3;

/// The sentences of the diagnosis.
pub(super) fn diagnosis(html: &mut Html, sentences: &[String]) {
    if sentences.is_empty() {
        return;
    }
    html.add(format_args!("<section id=\"diagnosis\">\n<h2>What to change first if more should go</h2>\n<ul>\n"));
    for sentence in sentences {
        html.add(format_args!("<li>{}\n", Text(sentence)));
    }
    html.add(format_args!("</ul>\n</section>\n"));
}

/// What was searched, and what came of it.
pub(super) fn lanes(html: &mut Html, lanes: &[LaneReport]) {
    if lanes.is_empty() {
        return;
    }
    let (without, with): (Vec<&LaneReport>, Vec<&LaneReport>) =
        lanes.iter().partition(|lane| lane.result == LaneResult::TooFewCandidates);
    html.add(format_args!("<section id=\"lanes\">\n<h2>What was searched</h2>\n"));
    for lane in &with {
        let open = if with.len() <= UNFOLDED { " open" } else { "" };
        html.add(format_args!("<details{open}>\n"));
        self::lane(html, lane);
        html.add(format_args!("</details>\n"));
    }
    if !without.is_empty() {
        let names: Vec<&str> = without.iter().map(|lane| &*lane.name).collect();
        let lanes = counted(names.len(), "lane has", "lanes have");
        html.add(format_args!("<p>{lanes} no candidates: {}.</p>\n", Text(&names.join(", "))));
    }
    html.add(format_args!("</section>\n"));
}

fn lane(html: &mut Html, lane: &LaneReport) {
    let result = match lane.result {
        LaneResult::Found => "nodes can go",
        LaneResult::NothingFound => "nothing can go",
        LaneResult::Unfinished => "time was up, nothing found so far",
        LaneResult::TooFewCandidates => "no node may go",
        LaneResult::NoBudget => "the budgets let no node go",
        LaneResult::NotVisited => "time was up before",
    };
    let candidates = counted(lane.candidates, "candidate", "candidates");
    html.add(format_args!("<summary><h3>{}</h3> {result}: {candidates}", Text(&lane.name)));
    if let Some(budget) = &lane.budget {
        html.add(format_args!(", {} at a time", number(budget.left)));
    }
    html.add(format_args!("</summary>\n<p>"));
    if let Some(budget) = &lane.budget {
        html.add(format_args!("Budgets: {}. ", Text(&budget.because)));
    }
    html.add(format_args!("{} tried.</p>\n", counted(lane.sets, "set of nodes was", "sets of nodes were")));
    obstacles(html, &lane.obstacles);
}

fn obstacles(html: &mut Html, obstacles: &[Obstacle]) {
    if obstacles.is_empty() {
        return;
    }
    html.table(&["If these go", "This pod is in the way", "Why"], &[]);
    let (told, others) = obstacles.split_at(obstacles.len().min(MAX_SHOWN));
    for obstacle in told {
        html.add(format_args!(
            "<tr><th scope=\"row\">{}<td>{}<td><strong>{}</strong> {}\n",
            Text(&some_of(&obstacle.nodes, NAMED, "nodes")),
            Text(obstacle.pod.as_deref().unwrap_or("–")),
            obstacle.reason.as_str(),
            Text(&obstacle.message)
        ));
    }
    html.add(format_args!("</table>\n"));
    if !others.is_empty() {
        let mut reasons: BTreeMap<Reason, usize> = BTreeMap::new();
        for obstacle in others {
            *reasons.entry(obstacle.reason).or_default() += 1;
        }
        let reasons: Vec<String> =
            reasons.iter().map(|(reason, count)| format!("{} {}", number(*count), reason.as_str())).collect();
        let more = number(others.len());
        html.add(format_args!("<p>And {more} more: {}. These are in <code>-o json</code>.</p>\n", reasons.join(", ")));
    }
}

/// Who is no candidate, by reason, the commonest first.
pub(super) fn excluded(html: &mut Html, excluded: &[Excluded]) {
    if excluded.is_empty() {
        return;
    }
    let mut reasons: BTreeMap<Reason, Vec<&Excluded>> = BTreeMap::new();
    for one in excluded {
        reasons.entry(one.reason).or_default().push(one);
    }
    let mut reasons: Vec<(Reason, Vec<&Excluded>)> = reasons.into_iter().collect();
    reasons.sort_by_key(|(reason, nodes)| (std::cmp::Reverse(nodes.len()), *reason));
    let all = counted(excluded.len(), "node that is no candidate", "nodes that are no candidates");
    html.add(format_args!("<section id=\"excluded\">\n<h2>{all}</h2>\n"));
    for (reason, nodes) in reasons {
        let count = counted(nodes.len(), "node", "nodes");
        html.add(format_args!(
            "<details>\n<summary><h3>{}</h3> {count}, such as {}</summary>\n",
            reason.as_str(),
            Text(&format!("{}: {}", nodes[0].node, nodes[0].message))
        ));
        html.table(&["Node", "Pool", "Why"], &[]);
        for node in nodes {
            html.add(format_args!(
                "<tr><th scope=\"row\">{}<td>{}<td>{}\n",
                Text(&node.node),
                Text(node.node_pool.as_deref().unwrap_or("–")),
                Text(&node.message)
            ));
        }
        html.add(format_args!("</table></details>\n"));
    }
    html.add(format_args!("</section>\n"));
}

/// What was not read.
pub(super) fn unread(html: &mut Html, unread: &[Unread]) {
    if unread.is_empty() {
        return;
    }
    html.add(format_args!("<section id=\"unread\">\n<h2>What was not read</h2>\n<dl>\n"));
    for one in unread {
        html.add(format_args!("<dt>{}<dd>{}\n", Text(&one.kind), Text(&one.message)));
    }
    html.add(format_args!("</dl>\n</section>\n"));
}
