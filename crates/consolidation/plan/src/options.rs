//! Planner options.

use crate::min_savings::MinSavings;
use crate::namespaces::NamespaceExclusions;
use belay_scheduler::scheduler::{Destinations, Isolation, PlacementLimits, Search};

/// Planner options. The defaults match the configuration file's defaults.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "they are independent options"
)]
pub struct PlanOptions {
    /// Which lanes are searched.
    pub coverage: Coverage,
    /// Which pools can supply a replacement node.
    pub isolation: Isolation,
    /// Which nodes pods can move to.
    pub destinations: Destinations,
    /// How thoroughly each lane is searched.
    pub search: Search,
    /// What a step of the target or of Execute mode must save. It does not apply to a plan's commands or to
    /// [`Search::Prefixes`].
    pub min_savings: MinSavings,
    /// Only nodes in these pools are candidates. Empty means all pools.
    pub node_pools: Vec<String>,
    /// Per-zone limits in addition to the NodePool disruption budgets.
    pub zone_budgets: Vec<ZoneBudget>,
    /// The NodePools in Execute mode. The budget entry that disables Karpenter's consolidation is ignored for them.
    pub execute_node_pools: Vec<String>,
    /// The namespaces whose pods block removal of their nodes in `execute_node_pools`.
    pub namespace_exclusions: NamespaceExclusions,
    /// The namespace and name of each pod that a busy rule reports as busy. Each blocks removal of its node.
    pub busy_pods: Vec<(String, String)>,
    /// Nodes that are skipped and not reported.
    pub except_nodes: Vec<String>,
    /// Whether Belay executes the result. Pods must then avoid empty nodes, which Karpenter may be about to remove. The
    /// old nodes also count toward their NodePool's limits, because Karpenter does not know that they are leaving.
    /// With the full search, nodes within their `consolidateAfter` period receive pods.
    pub is_executed: bool,
    /// Whether [`Search::Prefixes`] runs as one strategy of the full search, and not as the model of Karpenter.
    pub is_part_of_full_search: bool,
    /// Whether pods that share a disk can move to different nodes, where one of them never starts. Only for a prediction
    /// of Karpenter, whose steps are neither recommended nor executed.
    pub splits_shared_disks: bool,
    /// Whether replacement nodes are disallowed.
    pub only_deletes: bool,
    /// The lane to search first, because the previous search timed out.
    pub first_lane: Option<String>,
}

impl PlanOptions {
    /// Returns the minimum savings that apply to the search. Karpenter's search has none.
    pub fn effective_min_savings(&self) -> MinSavings {
        if self.search == Search::Prefixes {
            MinSavings::default()
        } else {
            self.min_savings
        }
    }
}

impl From<&PlanOptions> for PlacementLimits {
    fn from(options: &PlanOptions) -> Self {
        Self {
            destinations: options.destinations,
            isolation: options.isolation,
            search: options.search,
            is_executed: options.is_executed,
            splits_shared_disks: options.splits_shared_disks,
            only_deletes: options.only_deletes,
        }
    }
}

/// The way candidates are grouped into lanes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Coverage {
    /// One lane with all Karpenter nodes.
    #[default]
    Cluster,
    /// One lane per pool.
    NodePool,
    /// One lane per pool, and one per zone of each pool.
    NodePoolAz,
    /// All of the above.
    Hybrid,
}

/// A limit on the nodes that can be disrupted concurrently in one zone of a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZoneBudget {
    pub node_pool: String,
    /// `None` applies the limit to each zone.
    pub zone: Option<String>,
    /// A number or a percentage.
    pub nodes: String,
}
