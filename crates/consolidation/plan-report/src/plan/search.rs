//! The last part of `-o wide`: the next command, the diagnosis, and the lanes that were searched.

use std::collections::BTreeMap;

use belay_messages::Reason;
use belay_messages::wording::and_more;
use belay_plan::{CommandReport, Excluded, HourlyPrice, LaneReport, LaneResult, Obstacle, Plan};

use belay_messages::wording::counted;
use belay_terminal::page::{Page, Row, Tone};
use belay_terminal::words::{list_within_width, unread};

/// The maximum number of obstacles shown for a lane, smallest sets first.
const MAX_OBSTACLES: usize = 5;

/// Writes the verdict, the diagnosis, the pod moves, the lanes, the excluded nodes and the kinds that were not read.
pub(super) fn write(page: &mut Page, plan: &Plan) {
    match &plan.command {
        Some(command) => write_headline(page, command, &plan.further),
        None => page.verdict("No nodes can be removed", "now", Tone::Waiting, ""),
    }
    for line in &plan.diagnosis {
        page.line(2, &format!("- {line}"));
    }

    for (step, command) in (1..).zip(plan.command.iter().chain(&plan.further)) {
        let prefix = if plan.further.is_empty() {
            String::new()
        } else {
            format!("{step}. ")
        };
        write_moves(page, &prefix, command);
    }

    write_lanes(page, plan);
    write_excluded(page, &plan.excluded);
    unread(page, &plan.unread);
}

/// Formats the savings if the prices are exact. Otherwise only the steps show savings, from list prices or estimates.
fn savings(command: &CommandReport) -> String {
    command.savings_per_hour.map_or(String::new(), |savings| {
        format!(", saving ${savings} per hour")
    })
}

fn write_headline(page: &mut Page, command: &CommandReport, further: &[CommandReport]) {
    let title = format!("{} can be removed", counted(command.nodes.len(), "node"));
    let replacement = match &command.replacement {
        Some(replacement) => {
            let instance_type = replacement.instance_types.first().map_or("", |name| name);
            format!(
                " and replaced by one {instance_type} in pool {}",
                replacement.node_pool
            )
        }
        None => String::new(),
    };
    let rest = format!("{replacement}{}", savings(command));
    page.verdict(&title, "now", Tone::Good, &rest);

    let more: usize = further.iter().map(|command| command.nodes.len()).sum();
    if more > 0 {
        let nodes = counted(more, "more node");
        let price: Option<HourlyPrice> =
            further.iter().map(|command| command.savings_per_hour).sum();
        let saved = price.map_or(String::new(), |price| {
            format!(", saving another ${price} per hour")
        });
        page.line(2, &format!("After that, {nodes} can be removed{saved}."));
    }
}

/// Writes how many pods move from each of the command's nodes to each other node.
fn write_moves(page: &mut Page, prefix: &str, command: &CommandReport) {
    page.gap();
    let title = format!("{prefix}{}{}", command.decision, savings(command));
    page.heading(&title, &format!(" ({})", command.lane));

    let mut by_node: BTreeMap<&str, BTreeMap<&str, usize>> = BTreeMap::new();
    for node in &command.nodes {
        by_node.entry(node).or_default();
    }
    for pod_move in &command.moves {
        let destinations = by_node.entry(&pod_move.from).or_default();
        *destinations.entry(&pod_move.to).or_default() += 1;
    }

    let rows: Vec<Row> = by_node
        .iter()
        .map(|(node, destinations)| moves_row(node, destinations))
        .collect();
    page.table(&["NODE", "PODS"], "MOVE TO", &rows);
}

/// `destinations` has the number of pods that move to each node.
fn moves_row(node: &str, destinations: &BTreeMap<&str, usize>) -> Row {
    let total: usize = destinations.values().sum();
    let listed: Vec<String> = destinations
        .iter()
        .map(|(to, pods)| format!("{to} ({pods})"))
        .collect();
    Row::new([node.to_owned(), total.to_string()]).note(listed.join(", "))
}

fn write_lanes(page: &mut Page, plan: &Plan) {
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

    let rows: Vec<Row> = plan.lanes.iter().map(lane_row).collect();
    page.table(
        &["LANE", "CANDIDATES", "BUDGET", "SIMULATIONS", "RESULT"],
        "",
        &rows,
    );

    for lane in plan.lanes.iter().filter(|lane| !lane.obstacles.is_empty()) {
        write_obstacles(page, lane);
    }
}

fn lane_row(lane: &LaneReport) -> Row {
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
}

fn write_obstacles(page: &mut Page, lane: &LaneReport) {
    page.gap();
    page.heading(&format!("Blocked removals in {}", lane.name), "");

    let shown = lane.obstacles.iter().take(MAX_OBSTACLES);
    let rows: Vec<Row> = shown.map(obstacle_row).collect();
    page.table(&["NODES", "POD", "REASON"], "MESSAGE", &rows);

    let omitted = (lane.obstacles.len() + lane.obstacles_left_out).saturating_sub(MAX_OBSTACLES);
    if omitted > 0 {
        page.line(2, &format!("{} (see -o json)", and_more(omitted)));
    }
}

fn obstacle_row(obstacle: &Obstacle) -> Row {
    let nodes = list_within_width(obstacle.nodes.iter().map(String::as_str).collect());
    let pod = obstacle.pod.as_deref().unwrap_or("-");
    Row::new([&*nodes, pod, obstacle.reason.as_str()]).note(&obstacle.message)
}

fn write_excluded(page: &mut Page, excluded: &[Excluded]) {
    if excluded.is_empty() {
        return;
    }

    let mut by_reason: BTreeMap<Reason, Vec<&Excluded>> = BTreeMap::new();
    for node in excluded {
        by_reason.entry(node.reason).or_default().push(node);
    }
    let rows: Vec<Row> = by_reason
        .into_iter()
        .map(|(reason, nodes)| excluded_row(reason, &nodes))
        .collect();

    page.gap();
    page.heading("Excluded nodes", "");
    page.table(&["REASON", "NODES", "EXAMPLES"], "MESSAGE", &rows);
}

/// `nodes` must not be empty.
fn excluded_row(reason: Reason, nodes: &[&Excluded]) -> Row {
    let names = list_within_width(nodes.iter().map(|excluded| &*excluded.node).collect());
    let first = nodes[0];
    let is_same_message = nodes
        .iter()
        .all(|excluded| excluded.message == first.message);
    let because = if is_same_message {
        first.message.clone()
    } else {
        format!("{}: {}", first.node, first.message)
    };
    Row::new([reason.as_str(), &nodes.len().to_string(), &names]).note(because)
}
