//! The figures that follow the warnings: the savings, the pod moves and the resulting utilization.

use std::collections::HashMap;

use belay_messages::wording::plural;
use belay_objects::Quantity;
use belay_plan::{PlanVerdict, Savings};
use belay_scheduler::{Amounts, NodePicture};

use super::text::{number, percent};
use crate::overview::saved;

/// Returns each figure with its caption. Utilization is omitted if a step launches a node, whose size is unknown here.
pub(super) fn facts(savings: &Savings, nodes: &[NodePicture]) -> Vec<(String, &'static str)> {
    let target = &savings.target;
    let mut facts = Vec::new();

    if !target.steps.is_empty() {
        facts.push((saved(&target.steps), "saved a month"));
        let caption = plural(target.pod_moves, "pod move", "pod moves");
        facts.push((number(target.pod_moves), caption));
    }

    let new_nodes: usize = target.steps.iter().map(|step| step.new_nodes.len()).sum();
    if new_nodes > 0 {
        facts.push((
            number(new_nodes),
            plural(new_nodes, "new node", "new nodes"),
        ));
    } else if target.nodes.now > 0 {
        let verdicts = savings
            .nodes
            .iter()
            .map(|node| (&*node.name, node.verdict))
            .collect();
        let cpu = utilization(nodes, &verdicts, |amounts| amounts.cpu);
        let memory = utilization(nodes, &verdicts, |amounts| amounts.memory);
        facts.push((cpu, "of CPU requested"));
        facts.push((memory, "of memory requested"));
    }

    facts
}

/// Formats the worker nodes' requests as a percentage of allocatable, before and after the steps.
fn utilization(
    nodes: &[NodePicture],
    verdicts: &HashMap<&str, PlanVerdict>,
    resource: fn(Amounts) -> Quantity,
) -> String {
    let mut requested = 0.0;
    let mut allocatable = 0.0;
    let mut requested_after = 0.0;
    let mut allocatable_after = 0.0;
    for node in nodes {
        let is_removed = match verdicts.get(&*node.name) {
            Some(PlanVerdict::Ignored) => continue,
            verdict => verdict == Some(&PlanVerdict::Remove),
        };

        let size = resource(node.allocatable).milli() as f64;
        allocatable += size;
        if !is_removed {
            allocatable_after += size;
        }

        for pod in &node.pods {
            let amount = resource(pod.requests).milli() as f64;
            requested += amount;
            let is_deleted_with_node = is_removed && pod.is_node_bound;
            if !is_deleted_with_node {
                requested_after += amount;
            }
        }
    }

    let before = percent(requested, allocatable);
    let after = percent(requested_after, allocatable_after);
    if before == after {
        format!("{before}%")
    } else {
        format!("{before}% → {after}%")
    }
}
