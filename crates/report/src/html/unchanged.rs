//! The nodes that stay as they are, folded by pool: thousands of them, where a cluster has as many.

use std::collections::{BTreeMap, HashMap};

use belay_simulate::plan::Excluded;
use belay_simulate::{NodePicture, Reason};

use super::bar::{Bar, StayingPod};
use super::stage::Stage;
use super::text::{Html, Text, counted};

/// Pods that take less than this share of their node are drawn as one: here the large ones are enough.
const SMALLEST: f64 = 0.1;

/// Up to so many are unfolded to begin with.
const UNFOLDED: usize = 12;

/// The nodes that no step touches.
pub(super) fn unchanged(html: &mut Html, stage: &Stage<'_>, excluded: &[Excluded]) {
    let reasons: HashMap<&str, Reason> = excluded.iter().map(|one| (&*one.node, one.reason)).collect();
    let mut pools: BTreeMap<Option<&str>, Vec<&NodePicture>> = BTreeMap::new();
    for node in stage.unchanged() {
        pools.entry(node.pool.as_deref()).or_default().push(node);
    }
    if pools.is_empty() {
        return;
    }
    html.add(format_args!("<div class=\"step\"><h3>Nodes that stay as they are</h3></div>\n"));
    let open = if pools.values().map(Vec::len).sum::<usize>() <= UNFOLDED { " open" } else { "" };
    for (pool, nodes) in pools {
        let count = counted(nodes.len(), "node", "nodes");
        let of = pool.map_or("without a pool".to_owned(), |pool| format!("of {pool}"));
        html.add(format_args!("<details class=\"unchanged\"{open}><summary>{count} {}</summary>\n", Text(&of)));
        html.table(&["Node"], &["Zone", "Type", "Candidate", "Pods", "Taken"]);
        for node in nodes {
            row(html, node, reasons.get(&*node.name).copied());
        }
        html.add(format_args!("</table></details>\n"));
    }
}

fn row(html: &mut Html, node: &NodePicture, reason: Option<Reason>) {
    let standing: Vec<StayingPod<'_>> =
        node.pods.iter().map(|pod| StayingPod { name: &pod.name, takes: pod.takes, is_of_node: pod.stays }).collect();
    let bar = Bar::new(Some(node.has)).with(&standing, SMALLEST);
    let zone = node.zone.as_deref().unwrap_or_default();
    let instance_type = node.instance_type.as_deref().unwrap_or_default();
    html.add(format_args!(
        "<tr><th scope=\"row\">{}<td>{}<td>{}<td>{}<td>",
        Text(&node.name),
        Text(zone),
        Text(instance_type),
        reason.map_or("yes".to_owned(), |reason| format!("no: {}", reason.as_str()))
    ));
    bar.draw(html);
    html.add(format_args!("<td>"));
    bar.figures(html);
    html.add(format_args!("\n"));
}
