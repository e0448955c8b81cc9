//! Checks whether a step may continue after its evictions have started.

use belay_plan::PlanOptions;
use belay_scheduler::ids::{NodeId, PoolId};
use belay_scheduler::model::Cluster;

use super::{InvalidCommand, ValidationFailure, check_handed_over};
use crate::blockers::limits::explain_by_pool;
use crate::budget::{Budgets, Limit, UNDERUTILIZED};

/// Returns why the evictions must pause, or an error if the step must be withdrawn.
///
/// Belay's evictions do not make Karpenter count a node as disrupted (`disruption/helpers.go`), so Karpenter can use
/// the same budget for other nodes. The cluster needs only NodePools, NodeClaims and nodes, passed through
/// [`super::disregard_taint`].
pub fn eviction_pause(
    cluster: &Cluster,
    options: &PlanOptions,
    nodes: &[String],
) -> Result<Option<String>, InvalidCommand> {
    let mut leaving: Vec<(NodeId, PoolId)> = Vec::new();
    for (id, node) in cluster.nodes.iter_enumerated() {
        if !node.is_deleting
            && nodes.iter().any(|name| name == cluster.text(node.name))
            && let Some(pool) = node.pool
        {
            check_handed_over(cluster, options, pool)?;
            leaving.push((id, pool));
        }
    }

    let mut pause = None;
    for limit in Budgets::new(cluster, UNDERUTILIZED, options).limits() {
        let counted = || {
            leaving
                .iter()
                .filter(|(node, pool)| limit.applies_to(cluster, *pool, *node))
        };
        let count = counted().count() as u32;

        // A percentage can be rounded to fewer nodes because Karpenter has removed a few empty ones in the meantime.
        if limit.left == limit.allowed() && count <= limit.after_growth(count as i32) {
            continue;
        }
        if count > limit.allowed() {
            return Err(ValidationFailure::NoBudget.because(budget_message(cluster, limit)));
        }

        // The budget already counts the nodes that are not ready.
        let ready = counted()
            .filter(|(node, _)| cluster.nodes[*node].is_ready)
            .count();
        if ready > limit.left as usize {
            pause = Some(budget_message(cluster, limit));
        }
    }
    Ok(pause)
}

fn budget_message(cluster: &Cluster, limit: &Limit) -> String {
    let because = explain_by_pool(cluster, &[limit]);
    format!("the disruption budgets no longer allow removing these nodes ({because})")
}
