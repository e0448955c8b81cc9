//! Commands: nodes to remove together, and their replacement.

use std::cmp::{Ordering, Reverse};

use belay_scheduler::ids::NodeId;
use belay_scheduler::model::Cluster;
use belay_scheduler::new_node::price::{self, NoReplacement, Replacement};
use belay_scheduler::scheduler::{Failure, Fit, Place, Search, Simulator};

use super::balanced;
use super::context::PlanContext;
use crate::removal::{NewNode, Removal, To};

/// A set of nodes that can be removed together, with at most one replacement node.
#[derive(Clone, Debug)]
pub(crate) struct Command {
    /// The lane that found it.
    pub(crate) lane: String,
    /// Candidate indices, in the order in which they were tried.
    pub(crate) set: Vec<usize>,
    pub(crate) fit: Fit,
    pub(crate) replacement: Option<Replacement>,
    /// The hourly savings, or `None` if a price is unknown.
    pub(crate) savings: Option<f64>,
}

/// The reason why a set of nodes cannot or should not be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// A pod cannot be rescheduled.
    Pod(Failure),
    /// All pods fit, but the command fails the price checks.
    Price(NoReplacement),
    /// The savings are too small for the disruption.
    NotWorthDisruption,
    /// Karpenter removes no nodes while it cannot launch any (`provisioner.go`, `ErrNodePoolsNotFound`).
    NoPoolIsReady,
}

impl Command {
    /// Simulates removing these candidates, and checks that the removal is worthwhile. If a candidate's price is
    /// unknown, it only accepts a removal that needs no replacement. It does not check the budgets.
    pub(crate) fn simulate(
        context: &PlanContext<'_>,
        simulator: &mut Simulator<'_>,
        set: &[usize],
    ) -> Result<Self, Refusal> {
        let cluster = context.cluster;
        if cluster.offers.is_no_pool_ready
            && set
                .iter()
                .any(|candidate| context.is_in_node_pool(*candidate))
        {
            return Err(Refusal::NoPoolIsReady);
        }

        let nodes = context.nodes(set);
        let fit = simulator.simulate_removal(&nodes).map_err(Refusal::Pod)?;

        let as_karpenter = context.options.search == Search::Prefixes;
        let replacement = fit
            .new_node
            .as_ref()
            .map(|node| price::replace(cluster, &nodes, node, as_karpenter))
            .transpose()
            .map_err(Refusal::Price)?;

        let replacement_price = replacement
            .as_ref()
            .map_or(0.0, |replacement| replacement.price);
        let savings = context.price(set).map(|price| price - replacement_price);
        if let Some(savings) = savings {
            if savings <= 0.0 {
                return Err(Refusal::Price(NoReplacement::NoSavings));
            }
            let candidates = set.iter().map(|candidate| &context.candidates[*candidate]);
            if !balanced::approves(&context.balanced_totals, candidates, savings) {
                return Err(Refusal::NotWorthDisruption);
            }
        }

        Ok(Self {
            lane: String::new(),
            set: set.to_vec(),
            fit,
            replacement,
            savings,
        })
    }

    pub(crate) fn nodes(&self, context: &PlanContext<'_>) -> Vec<NodeId> {
        context.nodes(&self.set)
    }

    /// Converts the command. Its replacement gets the index `new_node_index`.
    pub(crate) fn to_removal(&self, context: &PlanContext<'_>, new_node_index: usize) -> Removal {
        let nodes = self.nodes(context);

        let mut new_nodes = Vec::new();
        if let (Some(replacement), Some(node)) = (&self.replacement, &self.fit.new_node) {
            new_nodes.push(NewNode {
                replacement: replacement.clone(),
                overheads: node.types.clone(),
                replaces: nodes.clone(),
            });
        }

        let destination = |place: Place| match place {
            Place::Node(node) => To::Node(node),
            Place::NewNode => To::NewNode(new_node_index),
        };
        let moves = self
            .fit
            .moves
            .iter()
            .map(|(pod, place)| (*pod, destination(*place)))
            .collect();

        Removal {
            nodes,
            moves,
            new_nodes,
        }
    }

    /// Returns whether the command removes this node or moves pods to it.
    pub(crate) fn touches(&self, context: &PlanContext<'_>, node: NodeId) -> bool {
        self.nodes(context).contains(&node)
            || self
                .fit
                .moves
                .iter()
                .any(|(_, place)| *place == Place::Node(node))
    }

    /// Returns whether both commands launch a node in the same pool with limits. Each simulation checks the limits only
    /// for its own node.
    pub(crate) fn shares_limits(&self, other: &Self, cluster: &Cluster) -> bool {
        let (Some(ours), Some(theirs)) = (&self.replacement, &other.replacement) else {
            return false;
        };
        ours.template == theirs.template
            && cluster.offers.templates[ours.template as usize].has_limits()
    }

    pub(crate) fn score(&self, context: &PlanContext<'_>) -> Score {
        Score::new(context, &self.set, self.savings)
    }

    /// Orders commands best first: by score, then by lane name, then by node names.
    pub(crate) fn compare(&self, other: &Self, context: &PlanContext<'_>) -> Ordering {
        self.score(context)
            .cmp(&other.score(context))
            .then_with(|| self.lane.cmp(&other.lane))
            .then_with(|| context.names(&self.set).cmp(&context.names(&other.set)))
    }
}

/// Sums are rounded to billionths for comparison, because floating-point sums depend on the order of addition.
const PRECISION: f64 = 1e9;

/// The sort key of a command. Better commands sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Score {
    /// Unknown savings sort last.
    savings: Reverse<Option<i64>>,
    nodes: Reverse<usize>,
    disruption: i64,
}

impl Score {
    fn new(context: &PlanContext<'_>, set: &[usize], savings: Option<f64>) -> Self {
        let rounded = |sum: f64| (sum * PRECISION).round() as i64;
        let disruption = set
            .iter()
            .map(|candidate| context.candidates[*candidate].disruption)
            .sum();

        Self {
            savings: Reverse(savings.map(rounded)),
            nodes: Reverse(set.len()),
            disruption: rounded(disruption),
        }
    }

    /// Returns the best possible score of a set, which assumes that it needs no replacement.
    pub(crate) fn at_best(context: &PlanContext<'_>, set: &[usize]) -> Self {
        Self::new(context, set, context.price(set))
    }
}
