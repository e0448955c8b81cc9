//! The last part of `-o wide`: the next command, the diagnosis, and the lanes that were searched.

use std::collections::BTreeMap;

use belay_core::wording::and_more;
use belay_plan_types::{
    CommandReport, Excluded, HourlyPrice, LaneReport, LaneResult, Plan, Reason,
};

use crate::page::{Page, Row, Tone};
use crate::words::{abbreviated_list, counted, unread};

/// The maximum number of obstacles shown for a lane, smallest sets first.
const MAX_OBSTACLES: usize = 5;

/// Writes the verdict, the diagnosis, the pod moves, the lanes, the excluded nodes and the kinds that were not read.
pub(super) fn write(page: &mut Page, plan: &Plan) {
    match &plan.command {
        Some(command) => headline(page, command, &plan.further),
        None => page.verdict("No nodes can be removed", "now", Tone::Waiting, ""),
    }
    for line in &plan.diagnosis {
        page.line(2, &format!("- {line}"));
    }
    for (step, command) in (1..).zip(plan.command.iter().chain(&plan.further)) {
        moves(
            page,
            &if plan.further.is_empty() {
                String::new()
            } else {
                format!("{step}. ")
            },
            command,
        );
    }
    lanes(page, plan);
    excluded(page, &plan.excluded);
    unread(page, &plan.unread);
}

fn nodes(count: usize) -> String {
    counted(count, "node")
}

/// Formats the savings if the prices are exact. Otherwise only the steps show savings, from list prices or estimates.
fn savings(command: &CommandReport) -> String {
    command.savings_per_hour.map_or(String::new(), |savings| {
        format!(", saving ${savings} per hour")
    })
}

fn headline(page: &mut Page, command: &CommandReport, further: &[CommandReport]) {
    let replacement_text = match &command.replacement {
        Some(replacement) => {
            let types = replacement.instance_types.first().map_or("", |name| name);
            format!(
                " and replaced by one {types} in pool {}",
                replacement.node_pool
            )
        }
        None => String::new(),
    };
    page.verdict(
        &format!("{} can be removed", nodes(command.nodes.len())),
        "now",
        Tone::Good,
        &format!("{replacement_text}{}", savings(command)),
    );
    let more: usize = further.iter().map(|command| command.nodes.len()).sum();
    if more > 0 {
        let saved: Option<HourlyPrice> =
            further.iter().map(|command| command.savings_per_hour).sum();
        let saved = saved.map_or(String::new(), |saved| {
            format!(", saving another ${saved} per hour")
        });
        page.line(
            2,
            &format!(
                "After that, {} can be removed{saved}.",
                counted(more, "more node")
            ),
        );
    }
}

fn moves(page: &mut Page, step: &str, command: &CommandReport) {
    page.gap();
    let title = format!("{step}{}{}", command.decision, savings(command));
    page.heading(&title, &format!(" ({})", command.lane));
    let mut by_node: BTreeMap<&str, BTreeMap<&str, usize>> = BTreeMap::new();
    for node in &command.nodes {
        by_node.entry(node).or_default();
    }
    for pod_move in &command.moves {
        *by_node
            .entry(&pod_move.from)
            .or_default()
            .entry(&pod_move.to)
            .or_default() += 1;
    }
    let rows: Vec<Row> = by_node
        .into_iter()
        .map(|(node, to)| {
            let pods: usize = to.values().sum();
            let to: Vec<String> = to
                .into_iter()
                .map(|(to, pods)| format!("{to} ({pods})"))
                .collect();
            Row::new([node.to_owned(), pods.to_string()]).note(to.join(", "))
        })
        .collect();
    page.table(&["NODE", "PODS"], "MOVE TO", &rows);
}

fn lanes(page: &mut Page, plan: &Plan) {
    page.gap();
    let end = if plan.exhausted {
        ", all fully searched"
    } else {
        ""
    };
    page.heading(
        "Lanes",
        &format!(" (groups of nodes that are searched separately{end})"),
    );
    let rows: Vec<Row> = plan
        .lanes
        .iter()
        .map(|lane| {
            let budget = lane
                .budget
                .as_ref()
                .map_or("-".to_owned(), |budget| budget.left.to_string());
            let cells = [
                lane.name.clone(),
                lane.candidates.to_string(),
                budget,
                lane.sets.to_string(),
                format!("{:?}", lane.result),
            ];
            let tone = match lane.result {
                LaneResult::Found => Tone::Good,
                LaneResult::NothingFound | LaneResult::TooFewCandidates => Tone::Waiting,
                _ => Tone::Bad,
            };
            let because = lane.budget.as_ref().map_or("", |budget| &budget.because);
            Row::new(cells).note(because).with_tone(4, tone)
        })
        .collect();
    page.table(
        &["LANE", "CANDIDATES", "BUDGET", "SIMULATIONS", "RESULT"],
        "",
        &rows,
    );
    for lane in plan.lanes.iter().filter(|lane| !lane.obstacles.is_empty()) {
        obstacles(page, lane);
    }
}

fn obstacles(page: &mut Page, lane: &LaneReport) {
    page.gap();
    page.heading(&format!("Blocked removals in {}", lane.name), "");
    let rows: Vec<Row> = lane
        .obstacles
        .iter()
        .take(MAX_OBSTACLES)
        .map(|obstacle| {
            let pod = obstacle.pod.as_deref().unwrap_or("-");
            let names = obstacle.nodes.iter().map(String::as_str).collect();
            Row::new([&*abbreviated_list(names), pod, obstacle.reason.as_str()])
                .note(&obstacle.message)
        })
        .collect();
    page.table(&["NODES", "POD", "REASON"], "MESSAGE", &rows);
    if let Some(more @ 1..) =
        (lane.obstacles.len() + lane.obstacles_left_out).checked_sub(MAX_OBSTACLES)
    {
        page.line(2, &format!("{} (see -o json)", and_more(more)));
    }
}

fn excluded(page: &mut Page, excluded: &[Excluded]) {
    if excluded.is_empty() {
        return;
    }
    page.gap();
    page.heading("Excluded nodes", "");
    let mut reasons: BTreeMap<Reason, Vec<&Excluded>> = BTreeMap::new();
    for node in excluded {
        reasons.entry(node.reason).or_default().push(node);
    }
    let rows: Vec<Row> = reasons
        .into_iter()
        .map(|(reason, nodes)| {
            let names = abbreviated_list(nodes.iter().map(|one| &*one.node).collect());
            let first = nodes[0];
            let is_same_message = nodes.iter().all(|one| one.message == first.message);
            let because = if is_same_message {
                first.message.clone()
            } else {
                format!("{}: {}", first.node, first.message)
            };
            Row::new([reason.as_str(), &nodes.len().to_string(), &names]).note(because)
        })
        .collect();
    page.table(&["REASON", "NODES", "EXAMPLES"], "MESSAGE", &rows);
}
