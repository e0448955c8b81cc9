//! Selects the nodes that are drained or lost.

use std::collections::{BTreeMap, BTreeSet};

use belay_messages::wording::abbreviated_list;
use belay_objects::{Node, Options};

use super::selector;
use crate::builder::Builder;
use crate::model::expression::{LabelSelector, labels};
use crate::names::Names;
use crate::not_found::NotFound;

/// The nodes that are drained or lost.
#[derive(Clone, Copy, Debug)]
pub enum Targets<'a> {
    /// These nodes, in this order.
    Named(&'a [String]),
    /// The nodes of these NodePools or node groups.
    Pools(&'a [String]),
    /// The nodes that match a label selector in kubectl's syntax.
    Selector(&'a str),
    /// The nodes of these zones.
    Zones(&'a [String]),
    All,
}

/// Returns the names of the selected Node objects: in the given order for [`Targets::Named`], and otherwise sorted.
pub(super) fn select(
    builder: &Builder,
    options: &Options,
    targets: Targets<'_>,
) -> Result<Vec<String>, NotFound> {
    let nodes = builder.nodes.objects();
    if nodes.is_empty() {
        return Err(NotFound(
            "the input has no nodes; check that it includes the cluster's Node objects".to_owned(),
        ));
    }

    let selected = match targets {
        Targets::Named(names) => named(nodes, names)?,
        Targets::Pools(pools) => {
            let pools_by_node = builder.nodes.pools_by_node(options);
            members(pools_by_node, pools, "NodePool or node group")?
        }
        Targets::Selector(text) => matching(nodes, text)?,
        Targets::Zones(zones) => members(zones_by_node(nodes), zones, "zone")?,
        Targets::All => nodes.keys().cloned().collect(),
    };

    if selected.is_empty() {
        return Err(NotFound(
            "no node is selected; list the nodes with `kubectl get nodes --show-labels`".to_owned(),
        ));
    }
    Ok(selected)
}

/// Returns the selected Node objects.
pub fn selected_nodes<'a>(
    builder: &'a Builder,
    options: &Options,
    targets: Targets<'_>,
) -> Result<Vec<&'a Node>, NotFound> {
    let names = select(builder, options, targets)?;
    let nodes = builder.nodes.objects();
    Ok(names.iter().filter_map(|name| nodes.get(name)).collect())
}

/// Returns the zone of each Node object that has one, by node name.
pub(super) fn zones_by_node(nodes: &BTreeMap<String, Node>) -> BTreeMap<String, String> {
    nodes
        .iter()
        .filter_map(|(name, node)| {
            let zone = node.metadata.zone()?;
            Some((name.clone(), zone.to_owned()))
        })
        .collect()
}

/// Returns the names without duplicates, or an error for the first one that is not in the input.
fn named(nodes: &BTreeMap<String, Node>, names: &[String]) -> Result<Vec<String>, NotFound> {
    if let Some(unknown) = names.iter().find(|name| !nodes.contains_key(name.as_str())) {
        let known: Vec<&String> = nodes.keys().collect();
        return Err(NotFound(format!(
            "node {unknown} is not in the input, which has {}",
            abbreviated_list(&known)
        )));
    }

    let mut seen = BTreeSet::new();
    Ok(names
        .iter()
        .filter(|name| seen.insert(*name))
        .cloned()
        .collect())
}

/// Returns the nodes that belong to one of the `wanted` pools or zones. `noun` is used in the error.
fn members(
    by_node: BTreeMap<String, String>,
    wanted: &[String],
    noun: &str,
) -> Result<Vec<String>, NotFound> {
    let known: BTreeSet<&str> = by_node.values().map(String::as_str).collect();
    if let Some(unknown) = wanted.iter().find(|name| !known.contains(name.as_str())) {
        let known = if known.is_empty() {
            "none".to_owned()
        } else {
            abbreviated_list(&Vec::from_iter(known))
        };
        return Err(NotFound(format!(
            "no node is in {noun} {unknown}; the input has {known}"
        )));
    }

    Ok(by_node
        .into_iter()
        .filter(|(_, name)| wanted.contains(name))
        .map(|(node, _)| node)
        .collect())
}

/// Checks the syntax of a [`Targets::Selector`].
pub fn check_selector(text: &str) -> Result<(), NotFound> {
    match selector::parse(text) {
        Some(_) => Ok(()),
        None => Err(invalid_selector(text)),
    }
}

fn invalid_selector(text: &str) -> NotFound {
    NotFound(format!(
        "label selector `{text}` is invalid; use kubectl's syntax, such as `tier=web,zone in (a,b),!spot`"
    ))
}

/// Returns a function that checks labels against a selector in kubectl's syntax.
pub fn label_matcher(
    text: &str,
) -> Result<impl FnMut(&BTreeMap<String, String>) -> bool + use<>, NotFound> {
    let parsed = selector::parse(text).ok_or_else(|| invalid_selector(text))?;
    let mut names = Names::default();
    let compiled = LabelSelector::from_object(&mut names, &parsed);

    Ok(move |all: &BTreeMap<String, String>| {
        let interned = labels(&mut names, all);
        compiled.matches(&names, &interned)
    })
}

fn matching(nodes: &BTreeMap<String, Node>, text: &str) -> Result<Vec<String>, NotFound> {
    let mut matches = label_matcher(text)?;
    let selected: Vec<String> = nodes
        .iter()
        .filter(|(_, node)| matches(&node.metadata.labels))
        .map(|(name, _)| name.clone())
        .collect();

    if selected.is_empty() {
        return Err(NotFound(format!(
            "no node matches label selector `{text}`; list the labels with `kubectl get nodes --show-labels`"
        )));
    }
    Ok(selected)
}
