//! Progressive relaxation of a pod's scheduling constraints.
//!
//! Karpenter treats preferences as required, and drops them one at a time until the pod can be placed
//! (`pkg/controllers/provisioning/scheduling/preferences.go`). Each stage is a [`Level`], which is computed once per shape.

use std::cell::OnceCell;

use belay_objects::Preferences;

use super::rules::Rules;
use crate::ids::{GroupId, PodId};
use crate::model::expression::Expression;
use crate::model::requirement::Requirements;
use crate::model::shape::{NodeTerm, Shape};
use crate::model::{Cluster, topology};
use crate::node_set::NodeSet;

/// A pod's constraints at one stage of relaxation.
#[derive(Debug)]
pub struct Level {
    /// The nodes that the constraints and tolerations allow, regardless of the pod's requests. Omits the nodes that
    /// accept no pods because they are overcommitted or exceed an attachment limit.
    pub open: NodeSet,
    /// The nodes that match the node selector and node affinity.
    pub(crate) selected: NodeSet,
    /// The topology groups that restrict the pod, including the anti-affinity of other pods.
    pub groups: Vec<GroupId>,
    /// The requirements for a new node.
    pub requirements: Requirements,
    /// The requirements without preferences, which define the domains for topology spread.
    pub strict: Requirements,
    pub tolerates_prefer_no_schedule: bool,
    /// The pod does not select nodes by name.
    pub allows_new_nodes: bool,
}

/// The levels of each shape, computed on first use.
#[derive(Debug)]
pub(super) struct LevelCache<'a> {
    cluster: &'a Cluster,
    shapes: Vec<ShapeLevels>,
}

#[derive(Debug, Default)]
struct ShapeLevels {
    required: OnceCell<Box<Level>>,
    by_terms: OnceCell<Box<[Level]>>,
    with_preferences: OnceCell<Box<[Level]>>,
    /// Indexed by whether Karpenter's rules apply.
    all: [OnceCell<Box<[Level]>>; 2],
}

impl<'a> LevelCache<'a> {
    pub(super) fn new(cluster: &'a Cluster) -> Self {
        Self {
            cluster,
            shapes: cluster
                .shapes
                .iter()
                .map(|_| ShapeLevels::default())
                .collect(),
        }
    }

    /// See [`required`].
    pub(super) fn required(&self, pod: PodId) -> &Level {
        let (shape, cached) = self.entry(pod);
        cached
            .required
            .get_or_init(|| Box::new(required(self.cluster, shape)))
    }

    /// See [`by_terms`].
    pub(super) fn by_terms(&self, pod: PodId) -> &[Level] {
        let (shape, cached) = self.entry(pod);
        cached
            .by_terms
            .get_or_init(|| by_terms(self.cluster, shape).into())
    }

    /// See [`with_preferences`].
    pub(super) fn with_preferences(&self, pod: PodId) -> &[Level] {
        let (shape, cached) = self.entry(pod);
        cached
            .with_preferences
            .get_or_init(|| with_preferences(self.cluster, shape).into())
    }

    /// See [`levels`].
    pub(super) fn all(&self, pod: PodId, rules: Rules) -> &[Level] {
        let (shape, cached) = self.entry(pod);
        let is_karpenter = rules.is_karpenter();
        cached.all[usize::from(is_karpenter)]
            .get_or_init(|| levels(self.cluster, shape, is_karpenter).into())
    }

    fn entry(&self, pod: PodId) -> (u32, &ShapeLevels) {
        let shape = self.cluster.pods[pod].shape;
        (shape, &self.shapes[shape as usize])
    }
}

/// The constraints that are not relaxed yet.
#[derive(Clone)]
struct Constraints<'a> {
    required: &'a [NodeTerm],
    preferred: &'a [NodeTerm],
    preferred_affinity: &'a [GroupId],
    preferred_anti_affinity: &'a [GroupId],
    /// The group of each spread constraint, and whether the constraint is required.
    spread: Vec<(GroupId, bool)>,
    tolerates_prefer_no_schedule: bool,
}

impl<'a> Constraints<'a> {
    /// Returns a shape's constraints without its preferences.
    fn required(cluster: &'a Cluster, shape: u32) -> Self {
        let rules = &cluster.topology.rules[shape as usize];
        let shape = &*cluster.shapes[shape as usize];

        Self {
            required: shape.required_terms.as_deref().unwrap_or(&[]),
            preferred: &[],
            preferred_affinity: &[],
            preferred_anti_affinity: &[],
            spread: rules
                .spread
                .iter()
                .copied()
                .filter(|(_, is_required)| *is_required)
                .collect(),
            tolerates_prefer_no_schedule: false,
        }
    }

    /// Returns a shape's constraints, including its preferences if the options respect them.
    fn strictest(cluster: &'a Cluster, shape: u32) -> Self {
        if cluster.options.preferences != Preferences::Respect {
            return Self::required(cluster, shape);
        }

        let rules = &cluster.topology.rules[shape as usize];
        let shape = &*cluster.shapes[shape as usize];
        Self {
            required: shape.required_terms.as_deref().unwrap_or(&[]),
            preferred: &shape.preferred_terms,
            preferred_affinity: &rules.preferred_affinity,
            preferred_anti_affinity: &rules.preferred_anti_affinity,
            spread: rules.spread.clone(),
            tolerates_prefer_no_schedule: false,
        }
    }

    fn has_preferences(&self) -> bool {
        !self.preferred.is_empty()
            || !self.preferred_affinity.is_empty()
            || !self.preferred_anti_affinity.is_empty()
            || self.spread.iter().any(|(_, is_required)| !is_required)
    }

    /// Drops one constraint. Returns false if none can be dropped.
    fn relax(&mut self, can_relax_taints: bool) -> bool {
        // One required term must match, so the last one is never dropped.
        if self.required.len() > 1 {
            self.required = &self.required[1..];
        } else if let [_, rest @ ..] = self.preferred_affinity {
            self.preferred_affinity = rest;
        } else if let [_, rest @ ..] = self.preferred_anti_affinity {
            self.preferred_anti_affinity = rest;
        } else if let [_, rest @ ..] = self.preferred {
            self.preferred = rest;
        } else if let Some(index) = self.spread.iter().position(|(_, is_required)| !is_required) {
            self.spread.swap_remove(index);
        } else if can_relax_taints && !self.tolerates_prefer_no_schedule {
            self.tolerates_prefer_no_schedule = true;
        } else {
            return false;
        }
        true
    }

    /// Returns the topology groups that restrict a pod with these constraints and its shape's `rules`.
    fn groups(&self, rules: &topology::Rules) -> Vec<GroupId> {
        let spread = self.spread.iter().map(|(group, _)| group);
        rules
            .affinity
            .iter()
            .chain(&rules.anti_affinity)
            .chain(self.preferred_affinity)
            .chain(self.preferred_anti_affinity)
            .chain(spread)
            .chain(&rules.repelled_by)
            .copied()
            .collect()
    }
}

/// Returns the level that kube-scheduler enforces: any required term, and no preferences.
pub fn required(cluster: &Cluster, shape_index: u32) -> Level {
    let shape = &*cluster.shapes[shape_index as usize];
    let rules = &cluster.topology.rules[shape_index as usize];
    let constraints = Constraints {
        required: &[],
        tolerates_prefer_no_schedule: true,
        ..Constraints::required(cluster, shape_index)
    };

    // kube-scheduler does not normalize deprecated labels, so the node selector applies only as written.
    let allowed = cluster.selection.by_affinity(&cluster.names, shape);
    let without_selector = Shape {
        node_selector: Box::default(),
        ..shape.clone()
    };
    level(cluster, &without_selector, &allowed, &constraints, rules)
}

/// Returns one level without preferences for each required term, because a new node is launched for a single term.
fn by_terms(cluster: &Cluster, shape: u32) -> Vec<Level> {
    let constraints = Constraints {
        tolerates_prefer_no_schedule: true,
        ..Constraints::required(cluster, shape)
    };
    relaxed(cluster, shape, constraints, false)
}

/// Returns a shape's levels, strictest first, or none if no preferences apply. Unlike [`levels`], it never relaxes
/// `PreferNoSchedule` taints.
fn with_preferences(cluster: &Cluster, shape: u32) -> Vec<Level> {
    let constraints = Constraints::strictest(cluster, shape);
    let has_preferences = constraints.has_preferences()
        || cluster.offers.has_prefer_no_schedule_taints
        || cluster
            .selection
            .has_prefer_no_schedule_taints(&cluster.names);

    if has_preferences {
        relaxed(cluster, shape, constraints, false)
    } else {
        Vec::new()
    }
}

/// Returns all levels of a shape, strictest first.
pub fn levels(cluster: &Cluster, shape: u32, is_karpenter: bool) -> Vec<Level> {
    // Karpenter treats `PreferNoSchedule` taints as required unless a NodePool has one. kube-scheduler never does.
    let can_relax_taints = if is_karpenter && !cluster.offers.templates.is_empty() {
        cluster.offers.has_prefer_no_schedule_taints
    } else {
        cluster
            .selection
            .has_prefer_no_schedule_taints(&cluster.names)
    };

    let constraints = Constraints::strictest(cluster, shape);
    relaxed(cluster, shape, constraints, can_relax_taints)
}

/// Returns the level of these constraints, and one more level for each constraint that can be dropped.
fn relaxed(
    cluster: &Cluster,
    shape: u32,
    mut constraints: Constraints<'_>,
    can_relax_taints: bool,
) -> Vec<Level> {
    let rules = &cluster.topology.rules[shape as usize];
    let shape = &*cluster.shapes[shape as usize];
    let allowed = cluster.selection.by_affinity(&cluster.names, shape);

    let mut levels = vec![level(cluster, shape, &allowed, &constraints, rules)];
    while constraints.relax(can_relax_taints) {
        levels.push(level(cluster, shape, &allowed, &constraints, rules));
    }
    levels
}

/// Builds one level. `allowed` has the nodes that match the pod's node selector and any of its required terms.
fn level(
    cluster: &Cluster,
    shape: &Shape,
    allowed: &NodeSet,
    constraints: &Constraints<'_>,
    rules: &topology::Rules,
) -> Level {
    let names = &cluster.names;

    // Only the first remaining required term and the first remaining preferred term apply.
    let required_term = constraints.required.first();
    let mut strict: Vec<Expression> = shape.node_selector.to_vec();
    if let Some(term) = required_term {
        strict.extend_from_slice(&term.expressions);
    }
    let mut strict_and_preferred = strict.clone();
    if let Some(term) = constraints.preferred.first() {
        strict_and_preferred.extend_from_slice(&term.expressions);
    }

    let mut selected = allowed.clone();
    for expression in &strict_and_preferred {
        // Nodes have the current labels, even if the pod uses deprecated names.
        let expression = cluster.offers.normalize_expression(expression);
        selected.intersect_with(&cluster.selection.matching(names, &expression));
    }
    for feature in &shape.required_features {
        if let Some(nodes) = cluster.declared_features.get(feature) {
            selected.intersect_with(nodes);
        }
    }

    let mut open = selected.clone();
    open.subtract(&cluster.overcommitted);
    open.subtract(&cluster.volumes.overfull);
    open.intersect_with(&cluster.selection.by_taints(
        names,
        &shape.tolerations,
        !constraints.tolerates_prefer_no_schedule,
    ));

    Level {
        open,
        selected,
        groups: constraints.groups(rules),
        requirements: cluster.offers.requirements(names, &strict_and_preferred),
        strict: cluster.offers.requirements(names, &strict),
        tolerates_prefer_no_schedule: constraints.tolerates_prefer_no_schedule,
        allows_new_nodes: required_term.is_none_or(|term| term.allows_new_nodes(names)),
    }
}
