//! What a plan is asked for.

use crate::simulation::{Destinations, Isolation, PlacementLimits};

/// How a plan is to be made. The defaults are those of the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlanOptions {
    /// What is searched.
    pub coverage: Coverage,
    /// Where the node that replaces others may come from.
    pub isolation: Isolation,
    /// Where pods may move to.
    pub destinations: Destinations,
    /// How far each lane is searched.
    pub search: Search,
    /// Only nodes of these pools may go; empty for all.
    pub node_pools: Vec<String>,
    /// More limits than Karpenter's.
    pub zone_budgets: Vec<ZoneBudget>,
    /// The NodePools whose commands Belay is to carry out. The budget that hands one over does not count.
    pub execute_node_pools: Vec<String>,
    /// Pods that are busy by a busy rule, as namespace and name: each keeps its node.
    pub busy_pods: Vec<(String, String)>,
    /// Nodes that are passed over without a word.
    pub except_nodes: Vec<String>,
    /// Pods move to no empty node that Karpenter may be about to remove.
    pub avoids_empty_nodes: bool,
    /// No node is launched.
    pub only_deletes: bool,
    /// The lane that was to be searched next when time was up.
    pub begin_with: Option<String>,
}

impl PlanOptions {
    /// Returns the options that restrict where the simulator places pods.
    pub(super) fn placement_limits(&self) -> PlacementLimits {
        PlacementLimits {
            destinations: self.destinations,
            isolation: self.isolation,
            keeps_claims: self.search == Search::Prefixes,
            avoids_empty_nodes: self.avoids_empty_nodes,
            only_deletes: self.only_deletes,
        }
    }
}

/// Which candidates are simulated together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Coverage {
    /// All of Karpenter's nodes.
    #[default]
    Cluster,
    /// Those of one pool.
    NodePool,
    /// Those of one pool, and those of it in one zone.
    NodePoolAz,
    /// All of these side by side.
    Hybrid,
}

/// How far a lane is searched.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Search {
    /// To the end of all sets that the search makes.
    #[default]
    Full,
    /// What Karpenter tries, and nothing else.
    Prefixes,
}

/// At most so many nodes of a pool and zone away at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZoneBudget {
    /// The pool.
    pub node_pool: String,
    /// The zone; absent for each.
    pub zone: Option<String>,
    /// A number or a share.
    pub nodes: String,
}
