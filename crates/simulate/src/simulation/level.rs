//! What a pod insists on, less and less of it.
//!
//! Karpenter takes wishes for rules, and gives them up one after the other while a pod finds no place
//! (`pkg/controllers/provisioning/scheduling/preferences.go`). Each stage of that is a [`Level`], thought through once for
//! all pods of a shape.

use crate::cluster::expression::Expression;
use crate::cluster::requirement::Requirements;
use crate::cluster::shape::{NodeTerm, Shape};
use crate::cluster::{Cluster, Preferences};
use crate::node_set::NodeSet;

/// What a pod insists on at one stage.
#[derive(Debug)]
pub(crate) struct Level {
    /// Nodes that its own words allow, whatever they have left.
    pub(crate) open: NodeSet,
    /// Those that its node selector and affinity alone allow.
    pub(crate) selected: NodeSet,
    /// The numbers of the groups that say how it has to stand to other pods.
    pub(crate) rules: Vec<u32>,
    /// What it asks of a new node.
    pub(crate) requirements: Requirements,
    /// The same without wishes: the values among which it has to be spread.
    pub(crate) strict: Requirements,
    /// Taints that are wishes do not count any more.
    pub(crate) tolerates_prefer_no_schedule: bool,
    /// It asks for no node by its name.
    pub(crate) allows_new_nodes: bool,
}

/// What is left of a pod's words.
#[derive(Clone)]
struct Constraints<'a> {
    required: &'a [NodeTerm],
    preferred: &'a [NodeTerm],
    preferred_affinity: &'a [u32],
    preferred_anti_affinity: &'a [u32],
    spread: Vec<(u32, bool)>,
    tolerates_prefer_no_schedule: bool,
}

impl Constraints<'_> {
    /// Gives one thing up; false where nothing is left to give up.
    fn relax(&mut self, are_taints_wishes: bool) -> bool {
        // Of the terms one has to match, so the last one stays.
        if self.required.len() > 1 {
            self.required = &self.required[1..];
        } else if let [_, rest @ ..] = self.preferred_affinity {
            self.preferred_affinity = rest;
        } else if let [_, rest @ ..] = self.preferred_anti_affinity {
            self.preferred_anti_affinity = rest;
        } else if let [_, rest @ ..] = self.preferred {
            self.preferred = rest;
        } else if let Some(wish) = self.spread.iter().position(|(_, is_required)| !is_required) {
            self.spread.swap_remove(wish);
        } else if are_taints_wishes && !self.tolerates_prefer_no_schedule {
            self.tolerates_prefer_no_schedule = true;
        } else {
            return false;
        }
        true
    }
}

impl<'a> Constraints<'a> {
    /// All that a pod says, or all but its wishes.
    fn of(cluster: &'a Cluster, shape: u32, respects: bool) -> Self {
        let (rules, shape) = (&cluster.topology.rules[shape as usize], &*cluster.shapes[shape as usize]);
        let soft_terms = |groups: &'a [u32]| if respects { groups } else { &[] };
        Self {
            required: shape.required_terms.as_deref().unwrap_or(&[]),
            preferred: if respects { &shape.preferred_terms } else { &[] },
            preferred_affinity: soft_terms(&rules.preferred_affinity),
            preferred_anti_affinity: soft_terms(&rules.preferred_anti_affinity),
            spread: rules.spread.iter().copied().filter(|(_, is_required)| *is_required || respects).collect(),
            tolerates_prefer_no_schedule: false,
        }
    }
}

/// What kube-scheduler insists on: any of the terms, and no wish.
pub(super) fn required(cluster: &Cluster, number: u32) -> Level {
    let (shape, rules) = (&*cluster.shapes[number as usize], &cluster.topology.rules[number as usize]);
    let words =
        Constraints { required: &[], tolerates_prefer_no_schedule: true, ..Constraints::of(cluster, number, false) };
    // It knows no other names of labels, so that the node selector counts as it is written, and only so.
    let allowed = cluster.selection.by_affinity(&cluster.names, shape);
    level(cluster, &Shape { node_selector: Box::default(), ..shape.clone() }, &allowed, &words, rules)
}

/// The same for a new node, which is made for one of the terms.
pub(super) fn by_terms(cluster: &Cluster, shape: u32) -> Vec<Level> {
    relaxed(
        cluster,
        shape,
        Constraints { tolerates_prefer_no_schedule: true, ..Constraints::of(cluster, shape, false) },
        false,
    )
}

/// The levels of a shape that hold a wish, the strictest first.
pub(super) fn with_preferences(cluster: &Cluster, shape: u32) -> Vec<Level> {
    let words = Constraints::of(cluster, shape, cluster.options.preferences == Preferences::Respect);
    let has_preferences = !(words.preferred.is_empty()
        && words.preferred_affinity.is_empty()
        && words.preferred_anti_affinity.is_empty())
        || words.spread.iter().any(|(_, is_required)| !is_required)
        || cluster.offers.has_prefer_no_schedule_taints
        || cluster.selection.has_preferences(&cluster.names);
    if has_preferences { relaxed(cluster, shape, words, false) } else { Vec::new() }
}

/// All levels of a shape, the strictest first.
pub(crate) fn levels(cluster: &Cluster, shape: u32, is_karpenters: bool) -> Vec<Level> {
    // Karpenter takes such taints for rules unless a NodePool has one; kube-scheduler never does.
    let are_taints_wishes = if is_karpenters && !cluster.offers.templates.is_empty() {
        cluster.offers.has_prefer_no_schedule_taints
    } else {
        cluster.selection.has_preferences(&cluster.names)
    };
    relaxed(
        cluster,
        shape,
        Constraints::of(cluster, shape, cluster.options.preferences == Preferences::Respect),
        are_taints_wishes,
    )
}

fn relaxed(cluster: &Cluster, shape: u32, mut words: Constraints<'_>, are_taints_wishes: bool) -> Vec<Level> {
    let (rules, shape) = (&cluster.topology.rules[shape as usize], &*cluster.shapes[shape as usize]);
    let allowed = cluster.selection.by_affinity(&cluster.names, shape);
    let mut levels = vec![level(cluster, shape, &allowed, &words, rules)];
    while words.relax(are_taints_wishes) {
        levels.push(level(cluster, shape, &allowed, &words, rules));
    }
    levels
}

fn level(
    cluster: &Cluster,
    shape: &Shape,
    allowed: &NodeSet,
    words: &Constraints<'_>,
    rules: &crate::cluster::topology::Rules,
) -> Level {
    let names = &cluster.names;
    let mut strict: Vec<Expression> = shape.node_selector.to_vec();
    strict.extend(words.required.first().into_iter().flat_map(|term| term.expressions.iter().cloned()));
    let wish: Vec<Expression> = words.preferred.first().map(|term| term.expressions.to_vec()).unwrap_or_default();
    let all = [&*strict, &*wish].concat();
    let mut open = allowed.clone();
    for expression in &all {
        // Nodes have today's labels, whatever the pod calls them.
        let expression = Expression { key: cluster.offers.normalize(expression.key), ..expression.clone() };
        open.keep(&cluster.selection.matching(names, &expression));
    }
    let selected = open.clone();
    open.subtract(&cluster.overcommitted);
    open.subtract(&cluster.volumes.overfull);
    open.keep(&cluster.selection.by_taints(names, &shape.tolerations, !words.tolerates_prefer_no_schedule));
    let preferred = words.preferred_affinity.iter().chain(words.preferred_anti_affinity);
    let rules = rules.affinity.iter().chain(&rules.anti_affinity).chain(preferred).copied();
    Level {
        open,
        selected,
        rules: rules.chain(words.spread.iter().map(|(group, _)| *group)).collect(),
        requirements: cluster.offers.requirements(names, &all),
        strict: cluster.offers.requirements(names, &strict),
        tolerates_prefer_no_schedule: words.tolerates_prefer_no_schedule,
        allows_new_nodes: words.required.first().is_none_or(|term| term.allows_fresh_nodes(names)),
    }
}
