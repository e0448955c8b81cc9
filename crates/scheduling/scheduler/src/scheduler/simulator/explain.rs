//! Explains in one sentence why a plan cannot place a pod.

use std::cmp::Reverse;

use belay_messages::{Reason, ReasonDetail};

use super::Simulator;
use crate::ids::{NodeId, PodId};
use crate::model::Pod;
use crate::new_node::too_few_known_types;
use crate::node_set::NodeSet;
use crate::scheduler::filters::{Filter, NewNodeError};
use crate::scheduler::level::Level;

impl Simulator<'_> {
    /// Explains why a pod cannot be placed in the current state, or why it is on the new node. A reason that is the
    /// only obstacle on some node is preferred to the most common reason.
    pub(in crate::scheduler) fn explain_pod(&self, pod: PodId) -> ReasonDetail {
        if self.state.has_claims(pod) && !self.rules.moves_claims() {
            let message = "the pod has ResourceClaims, and Karpenter does not move such pods (search: Prefixes)".into();
            return ReasonDetail {
                reason: Reason::Devices,
                message,
            };
        }
        if let Some(why) = self.state.unresolved_dependency(pod, self.rules) {
            return why;
        }

        // Preferences are not relaxed if a new node satisfies them, so they can be why the pod is on the new node.
        let is_on_new_node = self.pods_on_new_node().any(|other| other == pod);
        let cache = self.state.levels();
        let levels = cache.all(pod, self.rules);
        let level = if is_on_new_node {
            levels.first()
        } else {
            levels.last()
        };
        let Some(level) = level else {
            return ReasonDetail {
                reason: Reason::Resources,
                message: String::new(),
            };
        };

        let cycle = self.cycle(pod, level);
        let passing_by_filter = cycle.passing_by_filter();
        if let Some(why) = self.blocking_plan_rule(cycle.info, &passing_by_filter) {
            return why;
        }

        let (filter, rejecting_nodes) =
            main_obstacle(&passing_by_filter, self.nodes_to_explain(level));
        let mut message = cycle.refusal_message(filter, &rejecting_nodes);

        if self.rules.is_karpenter()
            && !is_on_new_node
            && (rejecting_nodes.is_empty() || filter == Filter::Resources)
            && let Some((reason, pools)) = self.why_no_pool(pod, level, rejecting_nodes.is_empty())
        {
            return ReasonDetail {
                reason,
                message: format!("{message}, and {pools}"),
            };
        }

        let is_preference = is_on_new_node && levels.len() > 1;
        if is_preference && !self.is_hard_constraint(pod, filter, &rejecting_nodes) {
            message.push_str(
                " (a preference, which is treated as required because a new node can satisfy it)",
            );
        }
        ReasonDetail {
            reason: filter.reason(),
            message,
        }
    }

    /// Returns the nodes that an explanation for a pod at this level considers.
    fn nodes_to_explain(&self, level: &Level) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self
            .state
            .present()
            .iter()
            .filter(|node| !self.settling.contains(*node))
            .collect();

        // If the pod selects specific nodes, explain only those, however many other nodes exist.
        if nodes.iter().any(|node| level.open.contains(*node)) {
            nodes.retain(|node| {
                level.open.contains(*node)
                    || (level.selected.contains(*node) && self.cluster.nodes[*node].is_cordoned)
            });
        }
        nodes
    }

    /// Returns the planning rule that excludes a node on which kube-scheduler would accept the pod.
    fn blocking_plan_rule(
        &self,
        pod: &Pod,
        passing_by_filter: &[(Filter, NodeSet)],
    ) -> Option<ReasonDetail> {
        for node in self.passing_all(passing_by_filter).iter() {
            if let Some((reason, obstacle)) = self.plan_rule_against(pod, node) {
                let node = self.cluster.node_name(node);
                return Some(ReasonDetail {
                    reason,
                    message: format!("the pod fits on {node}, but that node is {obstacle}"),
                });
            }
        }
        None
    }

    /// Returns the reason and a description of the node, if a planning rule keeps the pod off that node.
    fn plan_rule_against(&self, pod: &Pod, node: NodeId) -> Option<(Reason, &'static str)> {
        if let Some(pool_nodes) = self.own_pool(pod)
            && !pool_nodes.contains(node)
        {
            return Some((
                Reason::NodeAffinity,
                "in another pool (destinations: NodePool)",
            ));
        }
        if self.settling.contains(node) {
            return Some((
                Reason::Unschedulable,
                "still within its consolidateAfter period",
            ));
        }
        if self.bounds.avoids(node) {
            return Some((
                Reason::Unschedulable,
                "empty, and Karpenter may be about to remove it",
            ));
        }
        None
    }

    /// Explains the most actionable refusal of a pod by a pool, if that adds to the explanation for the existing nodes.
    fn why_no_pool(
        &self,
        pod: PodId,
        level: &Level,
        is_only_explanation: bool,
    ) -> Option<(Reason, String)> {
        let (refusal, template) = self.refused_by_pools(pod, level)?;
        let template = &self.cluster.offers.templates[template as usize];
        let pool = self.cluster.pool_name(template.pool);

        Some(match refusal {
            NewNodeError::PoolLimits => (
                Reason::PoolLimits,
                format!("a new node would exceed the limits of NodePool {pool}"),
            ),
            NewNodeError::NoInstanceType | NewNodeError::Conflict(_) => {
                let message = too_few_known_types(self.cluster, template).unwrap_or_else(|| {
                    format!("NodePool {pool} has no available instance type that fits the pod")
                });
                (Reason::NoInstanceType, message)
            }
            NewNodeError::Isolation => (
                Reason::NoInstanceType,
                format!("the isolation setting does not allow a new node in NodePool {pool}"),
            ),
            _ if !is_only_explanation => return None,
            NewNodeError::Devices | NewNodeError::SharedClaim => (
                Reason::Devices,
                format!("a new node in NodePool {pool} is not known to have the pod's devices"),
            ),
            NewNodeError::Taints => (
                Reason::Taints,
                format!("the pod does not tolerate the taints of NodePool {pool}"),
            ),
            NewNodeError::NodeAffinity => (
                Reason::NodeAffinity,
                format!("the pod's node selector or affinity does not match NodePool {pool}"),
            ),
            NewNodeError::VolumeAffinity => (
                Reason::VolumeAffinity,
                self.state.new_node_volume_refusal(pod),
            ),
            NewNodeError::Topology => {
                let message = "a new node would violate a topology spread, pod affinity or pod anti-affinity rule";
                (Reason::TopologySpread, message.to_owned())
            }
        })
    }

    /// Returns whether the filter still rejects one of the nodes after the pod's preferences are relaxed.
    fn is_hard_constraint(&self, pod: PodId, filter: Filter, nodes: &[NodeId]) -> bool {
        let levels = self.state.levels();
        let Some(last) = levels.all(pod, self.rules).last() else {
            return true;
        };

        let passing_by_filter = self.cycle(pod, last).passing_by_filter();
        passing_by_filter.iter().any(|(other, passing)| {
            *other == filter && nodes.iter().any(|node| !passing.contains(*node))
        })
    }
}

/// Returns the filter that is most often the only obstacle on a node, and those nodes. If no node has exactly one
/// obstacle, counts the first obstacle of each node instead.
fn main_obstacle(
    passing_by_filter: &[(Filter, NodeSet)],
    mut nodes: Vec<NodeId>,
) -> (Filter, Vec<NodeId>) {
    let rejecting = |node: NodeId| {
        passing_by_filter
            .iter()
            .filter(move |(_, passing)| !passing.contains(node))
            .map(|(filter, _)| *filter)
    };

    // For each filter, the number of nodes on which it is the only obstacle, and on which it is the first.
    let mut as_only = [0_u32; Filter::ALL.len()];
    let mut as_first = [0_u32; Filter::ALL.len()];
    for node in &nodes {
        let mut filters = rejecting(*node);
        let Some(filter) = filters.next() else {
            continue;
        };
        as_first[filter as usize] += 1;
        if filters.next().is_none() {
            as_only[filter as usize] += 1;
        }
    }

    let has_only_obstacle = as_only.iter().any(|count| *count > 0);
    let counts = if has_only_obstacle { as_only } else { as_first };
    // Unlike `max_by_key`, this returns the first filter in a tie.
    let filter = Filter::ALL
        .into_iter()
        .min_by_key(|filter| Reverse(counts[*filter as usize]))
        .unwrap_or(Filter::Resources);

    nodes.retain(|node| {
        rejecting(*node).next() == Some(filter)
            && (!has_only_obstacle || rejecting(*node).count() == 1)
    });
    (filter, nodes)
}
