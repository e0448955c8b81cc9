//! Progressive relaxation of a pod's scheduling constraints.
//!
//! Karpenter treats preferences as required, and drops them one at a time until the pod can be placed
//! (`pkg/controllers/provisioning/scheduling/preferences.go`). Each stage is a [`Level`], which is computed once per shape.

use std::cell::OnceCell;

use belay_objects::Preferences;

use super::rules::Rules;
use crate::ids::{GroupId, PodId};
use crate::model::Cluster;
use crate::model::expression::Expression;
use crate::model::requirement::Requirements;
use crate::model::shape::{NodeTerm, Shape};
use crate::node_set::NodeSet;

/// A pod's constraints at one stage of relaxation.
#[derive(Debug)]
pub struct Level {
    /// The nodes that the constraints and tolerations allow, regardless of the pod's requests.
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
    spread: Vec<(GroupId, bool)>,
    tolerates_prefer_no_schedule: bool,
}

impl Constraints<'_> {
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
}

impl<'a> Constraints<'a> {
    /// Returns a shape's constraints, including its preferences if `respects_preferences` is set.
    fn new(cluster: &'a Cluster, shape: u32, respects_preferences: bool) -> Self {
        let rules = &cluster.topology.rules[shape as usize];
        let shape = &*cluster.shapes[shape as usize];
        let if_respected = |groups: &'a [GroupId]| if respects_preferences { groups } else { &[] };
        Self {
            required: shape.required_terms.as_deref().unwrap_or(&[]),
            preferred: if respects_preferences {
                &shape.preferred_terms
            } else {
                &[]
            },
            preferred_affinity: if_respected(&rules.preferred_affinity),
            preferred_anti_affinity: if_respected(&rules.preferred_anti_affinity),
            spread: rules
                .spread
                .iter()
                .copied()
                .filter(|(_, is_required)| *is_required || respects_preferences)
                .collect(),
            tolerates_prefer_no_schedule: false,
        }
    }
}

/// Returns the level that kube-scheduler enforces: any required term, and no preferences.
pub fn required(cluster: &Cluster, shape_index: u32) -> Level {
    let shape = &*cluster.shapes[shape_index as usize];
    let rules = &cluster.topology.rules[shape_index as usize];
    let constraints = Constraints {
        required: &[],
        tolerates_prefer_no_schedule: true,
        ..Constraints::new(cluster, shape_index, false)
    };
    // kube-scheduler does not normalize deprecated labels, so the node selector applies only as written.
    let allowed = cluster.selection.by_affinity(&cluster.names, shape);
    level(
        cluster,
        &Shape {
            node_selector: Box::default(),
            ..shape.clone()
        },
        &allowed,
        &constraints,
        rules,
    )
}

/// Returns one level without preferences for each required term, because a new node is launched for a single term.
fn by_terms(cluster: &Cluster, shape: u32) -> Vec<Level> {
    relaxed(
        cluster,
        shape,
        Constraints {
            tolerates_prefer_no_schedule: true,
            ..Constraints::new(cluster, shape, false)
        },
        false,
    )
}

/// Returns a shape's levels, strictest first, or none if no preferences apply.
fn with_preferences(cluster: &Cluster, shape: u32) -> Vec<Level> {
    let constraints = Constraints::new(
        cluster,
        shape,
        cluster.options.preferences == Preferences::Respect,
    );
    let has_preferences = !(constraints.preferred.is_empty()
        && constraints.preferred_affinity.is_empty()
        && constraints.preferred_anti_affinity.is_empty())
        || constraints
            .spread
            .iter()
            .any(|(_, is_required)| !is_required)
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
    relaxed(
        cluster,
        shape,
        Constraints::new(
            cluster,
            shape,
            cluster.options.preferences == Preferences::Respect,
        ),
        can_relax_taints,
    )
}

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

fn level(
    cluster: &Cluster,
    shape: &Shape,
    allowed: &NodeSet,
    constraints: &Constraints<'_>,
    rules: &crate::model::topology::Rules,
) -> Level {
    let names = &cluster.names;
    let mut strict: Vec<Expression> = shape.node_selector.to_vec();
    strict.extend(
        constraints
            .required
            .first()
            .into_iter()
            .flat_map(|term| term.expressions.iter().cloned()),
    );
    let preferred_term: Vec<Expression> = constraints
        .preferred
        .first()
        .map(|term| term.expressions.to_vec())
        .unwrap_or_default();
    let strict_and_preferred = [&*strict, &*preferred_term].concat();
    let mut open = allowed.clone();
    for expression in &strict_and_preferred {
        // Nodes have the current labels, even if the pod uses deprecated names.
        let expression = cluster.offers.normalize_expression(expression);
        open.intersect_with(&cluster.selection.matching(names, &expression));
    }
    for nodes in shape
        .required_features
        .iter()
        .filter_map(|feature| cluster.declared_features.get(feature))
    {
        open.intersect_with(nodes);
    }
    let selected = open.clone();
    open.subtract(&cluster.overcommitted);
    open.subtract(&cluster.volumes.overfull);
    open.intersect_with(&cluster.selection.by_taints(
        names,
        &shape.tolerations,
        !constraints.tolerates_prefer_no_schedule,
    ));
    let preferred = constraints
        .preferred_affinity
        .iter()
        .chain(constraints.preferred_anti_affinity);
    let terms = rules
        .affinity
        .iter()
        .chain(&rules.anti_affinity)
        .chain(preferred);
    let spread = constraints.spread.iter().map(|(group, _)| group);
    Level {
        open,
        selected,
        groups: terms
            .chain(spread)
            .chain(&rules.repelled_by)
            .copied()
            .collect(),
        requirements: cluster.offers.requirements(names, &strict_and_preferred),
        strict: cluster.offers.requirements(names, &strict),
        tolerates_prefer_no_schedule: constraints.tolerates_prefer_no_schedule,
        allows_new_nodes: constraints
            .required
            .first()
            .is_none_or(|term| term.allows_new_nodes(names)),
    }
}
