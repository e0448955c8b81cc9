//! Which NodePools are handed over to Belay: those whose underutilized nodes Karpenter leaves alone at all times.

use super::budget::UNDERUTILIZED;
use crate::cluster::{Cluster, Pool, PoolKind};
use crate::objects::{Budget, IntOrText};

/// The entry of `spec.disruption.budgets` that hands a pool over.
const ENTRY: &str = r#"- {nodes: "0", reasons: [Underutilized]}"#;

/// A pool that is named for `Execute` and does not allow it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedPool {
    /// Its name.
    pub node_pool: String,
    /// Why, and what would make it right.
    pub message: String,
}

/// A `0` without reasons or with a schedule is none such: it is a freeze, and holds for Belay too.
pub(super) fn hands_over(budget: &Budget) -> bool {
    let is_zero = match &budget.nodes {
        Some(IntOrText::Int(number)) => *number == 0,
        Some(IntOrText::Text(text)) => text == "0",
        None => false,
    };
    let is_for = budget.reasons.iter().flatten().any(|reason| reason == UNDERUTILIZED);
    is_zero && is_for && budget.schedule.is_none() && budget.duration.is_none()
}

pub(super) fn is_handed_over(pool: &Pool) -> bool {
    pool.object.iter().flat_map(|pool| pool.spec.disruption.budgets.iter().flatten()).any(hands_over)
}

/// Those of these pools of which Belay removes no node.
pub fn refused_pools(cluster: &Cluster, names: &[String]) -> Vec<RefusedPool> {
    let refusal = |name: &String| {
        let pools = || cluster.pools.iter().filter(|pool| cluster.text(pool.name) == name);
        let message = match pools().find(|pool| pool.object.is_some()) {
            Some(pool) if is_handed_over(pool) => return None,
            Some(_) => format!(
                "the NodePool {name} is not handed over; keep the entries of its spec.disruption.budgets (Karpenter's \
                 default is {{nodes: \"10%\"}}) and add: {ENTRY}"
            ),
            None if pools().any(|pool| pool.kind == PoolKind::NodeGroup) => format!(
                "{name} is a node group, and Belay removes only Karpenter's nodes; take it out of \
                 consolidation.executeNodePools"
            ),
            None => format!("there is no NodePool {name}; create it, or take it out of consolidation.executeNodePools"),
        };
        Some(RefusedPool { node_pool: name.clone(), message })
    };
    names.iter().filter_map(refusal).collect()
}
