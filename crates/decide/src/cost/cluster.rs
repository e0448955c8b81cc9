//! A cluster as it is watched: what changed is taken in piece by piece, and only what that concerns is decided anew.
//!
//! [`pass()`](super::pass()) decides everything at once; this comes to the same, for the price of what changed. A node
//! whose pods changed gets a new [`Occupancy`]; where that or a node differs, the nodes are [ranked](rank); and the
//! ReplicaSets with pods on nodes whose rank changed, or whose own pods changed, get new [values](desired). What
//! depends on the time (nodes and pods that settle, budgets that stay used up, holds that run out) is looked at once in
//! each [`settle`](super::Options), all at the same moment, so that one reconcile is enough.
//!
//! It is plain state: it knows no clock and asks nobody. Each process keeps one and comes to the same numbers.

mod budgets;
mod other_writers;
mod planned;
mod pods;
mod queries;
mod reconcile;
mod steering;
#[cfg(test)]
mod tests;
mod updates;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use belay_core::node_pool;
use jiff::{SignedDuration, Timestamp};

pub use budgets::{Budget, Selects};
pub use other_writers::{Scope, StandDown};
pub use pods::{KnownPod, Labels};
pub use reconcile::{Ranked, ReconcileOutcome, ReconcileProgress};
pub use steering::{KnownDeployment, Steered};

use super::nodes::Nodes;
use super::ranking::{Freed, Occupancies, Ranking};
use super::values::ValueContext;
use super::view::{CostPod, Keep, NodeFacts, Options, SetView};
use other_writers::OtherWriters;
use pods::{PodEntry, Pods};

/// How long a bind that was answered is believed before the pod is seen bound: the watch brings it within milliseconds,
/// and one that failed is tried again by the scheduler.
const BIND_SEEN_WITHIN: SignedDuration = SignedDuration::from_secs(30);

/// A pod by namespace and name.
pub type PodName = (Arc<str>, Arc<str>);

/// What Karpenter says of a node, in its NodeClaim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    /// `metadata.name` of the NodeClaim.
    pub name: Arc<str>,
    /// `status.nodeName`.
    pub node: Option<Arc<str>>,
    /// It has a deletion timestamp.
    pub leaving: bool,
    /// Condition `Drifted`.
    pub drifted: bool,
}

/// A ReplicaSet, and what it belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownSet {
    /// What is decided on.
    pub set: SetView,
    /// UID of its Deployment, or of what else controls it: a Rollout, a DeploymentConfig.
    pub deployment: Option<Box<str>>,
}

/// A pod that was answered to be bound, and is not seen so yet.
#[derive(Clone, Debug)]
struct Assumed {
    /// As it will be.
    pod: CostPod,
    at: Timestamp,
}

impl Assumed {
    fn is_unexpired(&self, now: Timestamp) -> bool {
        // Another thread's time may be a moment ahead. One that is far ahead is of a clock that was set back.
        now.duration_since(self.at).abs() < BIND_SEEN_WITHIN
    }
}

/// The cluster.
#[derive(Clone, Debug)]
pub struct Cluster {
    options: Options,
    /// How long Belay stands down for another controller, the first time.
    stand_down: SignedDuration,
    pods: Pods,
    sets: HashMap<Arc<str>, KnownSet>,
    /// UIDs of ReplicaSets by that of their Deployment.
    sets_of: HashMap<Box<str>, BTreeSet<Arc<str>>>,
    /// As they are told, without what is known of them from elsewhere.
    observed: HashMap<Arc<str>, NodeFacts>,
    /// With all that.
    nodes: Nodes,
    claims: HashMap<Arc<str>, Claim>,
    /// NodeClaims by the name of their node: of one name there may be a node that goes and the next.
    claims_of: HashMap<Arc<str>, BTreeSet<Arc<str>>>,
    /// NodePools, and whether each is never consolidated.
    pools: HashMap<Box<str>, bool>,
    /// There were NodePools or NodeClaims at the last reconcile.
    has_karpenter: bool,
    planned: planned::Planned,
    steering: steering::Steering,
    budgets: budgets::Budgets,
    other_writers: OtherWriters,
    stand_downs: Vec<StandDown>,
    assumed: HashMap<Arc<str>, Assumed>,
    occupancies: Occupancies,
    ranking: Ranking,
    ranked_at: Option<Timestamp>,
    freed: Freed,
    dirty: Dirty,
    /// In which `settle` the last reconcile was.
    last_reconcile_period: Option<i64>,
    /// Only ranks are asked for.
    only_ranks: bool,
}

/// What changed since the last reconcile.
#[derive(Clone, Debug, Default)]
struct Dirty {
    /// Nodes whose pods changed.
    occupied: HashSet<Arc<str>>,
    /// Nodes that came, went or changed, or whose [`Occupancy`](super::Occupancy) did.
    nodes: HashSet<Arc<str>>,
    /// All nodes are to be judged anew.
    all_nodes: bool,
    sets: HashSet<Arc<str>>,
    /// Pods to be looked at whatever their value, and those without a ReplicaSet.
    pods: BTreeSet<PodName>,
}

impl Cluster {
    /// An empty cluster. `stand_down` is how long another controller is left alone the first time.
    pub fn new(options: Options, stand_down: SignedDuration) -> Self {
        Self {
            options,
            stand_down,
            pods: Pods::default(),
            sets: HashMap::new(),
            sets_of: HashMap::new(),
            observed: HashMap::new(),
            nodes: Nodes::new(),
            claims: HashMap::new(),
            claims_of: HashMap::new(),
            pools: HashMap::new(),
            has_karpenter: false,
            planned: planned::Planned::new(),
            steering: steering::Steering::default(),
            budgets: budgets::Budgets::default(),
            other_writers: OtherWriters::default(),
            stand_downs: Vec::new(),
            assumed: HashMap::new(),
            occupancies: Occupancies::new(),
            ranking: Ranking::default(),
            ranked_at: None,
            freed: Freed::new(),
            dirty: Dirty::default(),
            last_reconcile_period: None,
            only_ranks: false,
        }
    }

    /// The same, that decides no values but those at a bind.
    #[must_use]
    pub fn only_ranks(self) -> Self {
        Self { only_ranks: true, ..self }
    }

    /// Puts together what is known of a node.
    fn rebuild_node(&mut self, name: &str) {
        let facts = self.observed.get(name).map(|observed| {
            let names = self.claims_of.get(name).into_iter().flatten();
            let claims: Vec<&Claim> = names.filter_map(|claim| self.claims.get(claim)).collect();
            // Who names such a pool, and not by a pattern, has something else that removes its nodes.
            let is_named = |pool: &str| self.options.pools.iter().flatten().any(|entry| **entry == *pool);
            let is_still =
                observed.pool.as_ref().is_some_and(|pool| self.pools.get(pool) == Some(&true) && !is_named(pool));
            // A new node has the label before its NodeClaim names it.
            let is_karpenters = !claims.is_empty() || observed.topology.contains_key(node_pool::KARPENTER);
            let is_fixed = self.has_karpenter && !is_karpenters && self.options.pools.is_none();
            NodeFacts {
                leaving: observed.leaving || claims.iter().any(|claim| claim.leaving),
                drifted: observed.drifted || claims.iter().any(|claim| claim.drifted),
                planned: observed.planned || self.planned.get(name).is_some_and(|mention| mention.counts),
                keep: observed
                    .keep
                    .or(is_still.then_some(Keep::ConsolidationOff))
                    .or(is_fixed.then_some(Keep::FixedGroup)),
                stood_down: self.other_writers.has(&Scope::Node(name.into())),
                ..observed.clone()
            }
        });
        if self.nodes.get(name) == facts.as_ref() {
            return;
        }
        match facts {
            Some(facts) => drop(self.nodes.insert(name.into(), facts)),
            None => drop(self.nodes.remove(name)),
        }
        self.dirty.nodes.insert(name.into());
        self.dirty.sets.extend(self.pods.on(name).filter_map(|kept| kept.known.pod.set.clone()));
    }

    /// Whether Karpenter is there says something of all other nodes.
    fn detect_karpenter(&mut self) {
        let has_karpenter = !self.pools.is_empty() || !self.claims.is_empty();
        if std::mem::replace(&mut self.has_karpenter, has_karpenter) != has_karpenter {
            for node in self.observed.keys().cloned().collect::<Vec<_>>() {
                self.rebuild_node(&node);
            }
        }
    }

    /// When to look again though nothing changes.
    pub fn next_reconcile(&self, now: Timestamp) -> Timestamp {
        let settle = self.settle_seconds();
        let next = now.as_second() - now.as_second().rem_euclid(settle) + settle;
        let next = Timestamp::from_second(next).unwrap_or(Timestamp::MAX);
        self.other_writers.next().map_or(next, |other_writers| other_writers.min(next))
    }

    fn settle_seconds(&self) -> i64 {
        self.options.settle.as_secs().max(1)
    }

    fn context(&self, now: Timestamp) -> ValueContext<'_> {
        ValueContext { nodes: &self.nodes, ranking: &self.ranking, options: &self.options, now }
    }
}

fn name_of(kept: &PodEntry) -> PodName {
    let pod = &kept.known.pod;
    (pod.namespace.clone(), pod.name.clone())
}

impl Dirty {
    fn mark(&mut self, pod: &CostPod) {
        self.occupied.extend(pod.node.clone());
        self.sets.extend(pod.set.clone());
    }
}
