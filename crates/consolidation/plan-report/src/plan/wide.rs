//! The output of `-o wide`, which omits nothing from the target and adds the details of the search.

use belay_messages::{Reason, Warning};
use belay_plan::{NodeVerdict, Plan, PlanVerdict, Savings, Step};

use super::{
    BLOCKERS, NOTES, search, write_finding, write_headline, write_section_title, write_warning,
};
use crate::money::monthly;
use crate::overview::{
    Finding, distance_to_bound, first_steps, presentable, price_source, remaining, saved,
    split_warnings,
};
use belay_messages::wording::counted;
use belay_terminal::page::{Page, Row, Tone};
use belay_terminal::words::grouped;

/// Writes the sections of [`write_screen`](super::write_screen) in full, then each node's verdict, the next command and
/// the search that found it. If the input has no application pods, it stops after the controller's status.
pub fn write_wide(
    page: &mut Page,
    savings: &Savings,
    plan: &Plan,
    write_execution: &dyn Fn(&mut Page),
) {
    let savings = &*presentable(savings);
    let (serious, minor) = split_warnings(savings);

    write_headline(page, savings);
    if let Some(sentence) = distance_to_bound(savings) {
        page.paragraph(0, &sentence);
    }
    if let Some(sentence) = first_steps(&savings.target.steps) {
        page.paragraph(0, &sentence);
    }
    write_warnings(page, "Warnings", &serious);
    write_execution(page);
    if savings.lacks_applications {
        return;
    }

    for (index, step) in (1..).zip(&savings.target.steps) {
        write_step(page, index, step);
    }
    for outlook in remaining(savings) {
        write_findings(page, &outlook.title, &outlook.findings);
    }
    if !savings.blockers.is_empty() {
        let findings: Vec<_> = savings.blockers.iter().map(Finding::from_blocker).collect();
        write_findings(page, BLOCKERS, &findings);
    }
    write_warnings(page, NOTES, &minor);

    write_nodes(page, &savings.nodes);
    if let Some(prices) = price_source(savings) {
        page.gap();
        page.paragraph(0, &prices);
    }

    write_section_title(page, "Next command (an alternative to the steps above)");
    page.paragraph(
        0,
        "A command starts from the current cluster, launches at most one node, and uses no estimated or list prices.",
    );
    search::write(page, plan);
}

fn write_warnings(page: &mut Page, title: &str, warnings: &[&Warning]) {
    if !warnings.is_empty() {
        write_section_title(page, title);
    }
    for warning in warnings {
        write_warning(page, warning);
        let is_unnamed = |object: &String| !warning.message.contains(object);
        if warning.objects.iter().any(is_unnamed) {
            page.paragraph(4, &format!("Affects: {}", warning.objects.join(", ")));
        }
    }
}

fn write_step(page: &mut Page, index: usize, step: &Step) {
    let nodes = counted(step.nodes.len(), "node");
    let savings = saved(std::slice::from_ref(step));
    let title = format!("Step {index}: remove {nodes}, saving {savings} a month");
    write_section_title(page, &title);

    for node in &step.new_nodes {
        let options: Vec<String> = [&node.instance_types, &node.zones, &node.capacity_types]
            .iter()
            .filter(|values| !values.is_empty())
            .map(|values| values.join(", "))
            .collect();
        page.line(2, &format!("Launch {}: {}", node.name, options.join("; ")));
    }

    let moves_by_node = grouped(&step.moves, |pod_move| &pod_move.from);
    for node in &step.nodes {
        let moves = moves_by_node
            .iter()
            .find(|(from, _)| *from == node)
            .map_or(&[][..], |(_, moves)| moves);
        let suffix = if moves.is_empty() { " (empty)" } else { "" };
        page.line(2, &format!("Remove {node}{suffix}"));
        for pod_move in moves {
            page.line(4, &format!("{} -> {}", pod_move.pod, pod_move.to));
        }
    }
}

fn write_findings(page: &mut Page, title: &str, findings: &[Finding<'_>]) {
    write_section_title(page, title);
    for finding in findings {
        write_finding(page, finding, &finding.nodes.join(", "));
    }
}

fn write_nodes(page: &mut Page, nodes: &[NodeVerdict]) {
    if nodes.is_empty() {
        return;
    }

    write_section_title(page, "Nodes");
    let rows: Vec<Row> = nodes.iter().map(node_row).collect();
    page.table(
        &["NODE", "POOL", "PRICE", "VERDICT", "REASON", "AUTOSCALER"],
        "MESSAGE",
        &rows,
    );
}

fn node_row(node: &NodeVerdict) -> Row {
    let price = node
        .price_per_hour
        .map(|price| format!("{}/mo", monthly(price.as_f64())));
    let autoscaler = match &node.autoscaler {
        Some(verdict) if verdict.removes => "Removes",
        Some(verdict) => verdict.reason.unwrap_or("Keeps"),
        None => "-",
    };

    let mut messages: Vec<String> = node.message.iter().cloned().collect();
    if let Some(verdict) = &node.autoscaler
        && Some(&verdict.message) != node.message.as_ref()
    {
        messages.push(format!("{}: {}", verdict.name, verdict.message));
    }

    let row = Row::new([
        &*node.name,
        node.node_pool.as_deref().unwrap_or("-"),
        price.as_deref().unwrap_or("-"),
        &format!("{:?}", node.verdict),
        node.reason.map_or("-", Reason::as_str),
        autoscaler,
    ])
    .note(messages.join(" | "));
    if node.verdict == PlanVerdict::Remove {
        row.with_tone(3, Tone::Good)
    } else {
        row
    }
}
