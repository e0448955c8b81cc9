//! Nodes that can go together, and what replaces them.

use std::cmp::{Ordering, Reverse};

use super::{PlanContext, Search, balanced};
use crate::cluster::{Cluster, PoolKind};
use crate::fresh::price::{self, NoReplacement, Replacement};
use crate::ids::NodeId;
use crate::simulation::{Failure, Fit, Place, Simulator};

/// Nodes that can go together.
#[derive(Clone, Debug)]
pub(crate) struct Command {
    /// The lane that found it.
    pub(crate) lane: String,
    /// The numbers of the candidates, in the order in which they were tried.
    pub(crate) set: Vec<usize>,
    pub(crate) fit: Fit,
    pub(crate) replacement: Option<Replacement>,
    /// For an hour; absent where a price is not known.
    pub(crate) savings: Option<f64>,
}

/// Why nodes cannot go together, or ought not to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// A pod has no place.
    Pod(Failure),
    /// All pods have a place, but on a new node that is not worth it.
    Price(NoReplacement),
    /// It would save too little for the pods that it disturbs.
    NotWorthDisruption,
    /// Karpenter takes no node away while it could launch none (`provisioner.go`, `ErrNodePoolsNotFound`).
    NoPoolIsReady,
}

impl Command {
    /// Simulates that these candidates go.
    pub(crate) fn find(
        context: &PlanContext<'_>,
        simulator: &mut Simulator<'_>,
        set: &[usize],
    ) -> Result<Self, Refusal> {
        let of = |candidate: &usize| &context.candidates[*candidate];
        let is_karpenters = |candidate: &usize| context.cluster.pools[of(candidate).pool].kind == PoolKind::NodePool;
        if context.cluster.offers.is_no_pool_ready && set.iter().any(is_karpenters) {
            return Err(Refusal::NoPoolIsReady);
        }
        let nodes: Vec<NodeId> = set.iter().map(|candidate| of(candidate).node).collect();
        let fit = simulator.remove(&nodes).map_err(Refusal::Pod)?;
        let as_karpenter = context.options.search == Search::Prefixes;
        let replacement = match &fit.new_node {
            Some(node) => Some(price::replace(context.cluster, &nodes, node, as_karpenter).map_err(Refusal::Price)?),
            None => None,
        };
        let savings =
            context.price(set).map(|cost| cost - replacement.as_ref().map_or(0.0, |replacement| replacement.price));
        if savings.is_some_and(|savings| !balanced::approves(context, set, savings)) {
            return Err(Refusal::NotWorthDisruption);
        }
        Ok(Self { lane: String::new(), set: set.to_vec(), fit, replacement, savings })
    }

    pub(crate) fn nodes(&self, context: &PlanContext<'_>) -> Vec<NodeId> {
        self.set.iter().map(|candidate| context.candidates[*candidate].node).collect()
    }

    /// The node goes by this, or gets pods.
    pub(crate) fn touches(&self, context: &PlanContext<'_>, node: NodeId) -> bool {
        self.nodes(context).contains(&node) || self.fit.moves.iter().any(|(_, place)| *place == Place::Node(node))
    }

    /// Both launch a node of the same pool, whose limits are not reckoned for two.
    pub(crate) fn shares_limits(&self, other: &Self, cluster: &Cluster) -> bool {
        let template = |command: &Self| command.replacement.as_ref().map(|replacement| replacement.template);
        template(self) == template(other)
            && template(self).is_some_and(|template| cluster.offers.templates[template as usize].has_limits())
    }

    pub(crate) fn score(&self, context: &PlanContext<'_>) -> Score {
        Score::new(context, &self.set, self.savings)
    }

    /// The better one first: by merit, then by the lane's name, then by those of the nodes.
    pub(crate) fn compare(&self, other: &Self, context: &PlanContext<'_>) -> Ordering {
        (self.score(context).cmp(&other.score(context)))
            .then_with(|| self.lane.cmp(&other.lane))
            .then_with(|| context.names(&self.set).cmp(&context.names(&other.set)))
    }
}

/// Sums are compared in billionths: as floating-point numbers they differ by the order of what was added.
const PRECISION: f64 = 1e9;

/// How good a command is; the better one sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Score {
    /// Unknown ones last.
    savings: Reverse<Option<i64>>,
    nodes: Reverse<usize>,
    disruption: i64,
}

impl Score {
    fn new(context: &PlanContext<'_>, set: &[usize], savings: Option<f64>) -> Self {
        let exact = |sum: f64| (sum * PRECISION).round() as i64;
        let disruption = exact(set.iter().map(|candidate| context.candidates[*candidate].disruption).sum());
        Self { savings: Reverse(savings.map(exact)), nodes: Reverse(set.len()), disruption }
    }

    /// What a set would come to if nothing had to replace it.
    pub(crate) fn at_best(context: &PlanContext<'_>, set: &[usize]) -> Self {
        Self::new(context, set, context.price(set))
    }
}
