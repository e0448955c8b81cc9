//! Chooses the pods of lower priority that a pod preempts, as kube-scheduler's DefaultPreemption plugin does
//! (`pkg/scheduler/framework/preemption/preemption.go` and `plugins/defaultpreemption/default_preemption.go`).
//!
//! A *candidate* is a pod that the pending pod is allowed to preempt, and a *victim* is a candidate that it does
//! preempt.
//!
//! On each node, all candidates are removed. Those that do not block the pod are restored, first those that a budget
//! protects, and then by priority. The chosen node has the fewest budget violations, then the lowest priorities, then
//! the fewest victims.

mod candidates;
mod dry_run;

use super::filters::{Cycle, DeviceSearch};
use crate::ids::{NodeId, PodId};
use candidates::Cost;
use dry_run::DryRun;

pub(super) use candidates::{Candidate, CandidateIndex, ranked};

/// The number of suitable nodes after which the search only continues to avoid violating a PodDisruptionBudget. This is
/// kube-scheduler's `minCandidateNodesAbsolute`. kube-scheduler samples the nodes at random, and takes 10% of them if
/// that is more. Belay starts with the nodes that have the least important pods.
const ENOUGH_NODES: usize = 100;

/// The node that a pod gets, and the pods that must terminate first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Preemption {
    pub(crate) node: NodeId,
    pub(crate) victims: Vec<PodId>,
}

impl Cycle<'_> {
    /// Returns the allowed node on which preempting for the pod has the lowest [`Cost`], and the victims. The search
    /// can stop early: see [`ENOUGH_NODES`].
    pub(super) fn cheapest_preemption(
        &self,
        index: &CandidateIndex,
        is_allowed: impl Fn(NodeId) -> bool,
    ) -> Option<(NodeId, Vec<Candidate>)> {
        let mut dry_run = DryRun::new(self, |group| index.has_candidates_in(group));
        let mut best: Option<(Cost, Vec<Candidate>)> = None;
        let mut suitable_nodes = 0;

        DeviceSearch::cached(self, |search| {
            search.narrow(&mut dry_run.open);
            for lowest_cost in index.lowest_costs() {
                let node = lowest_cost.node;
                let has_enough = suitable_nodes >= ENOUGH_NODES;
                if let Some((best_cost, _)) = &best {
                    // The nodes are sorted by their lowest possible cost, so no later node can be cheaper either.
                    let is_unbeatable = best_cost <= lowest_cost;
                    if is_unbeatable || (has_enough && best_cost.violations == 0) {
                        break;
                    }
                }

                let may_fit = dry_run.open.contains(node)
                    && is_allowed(node)
                    && index.can_free(self.state.free(), node, &self.shape.requests, has_enough);
                if !may_fit {
                    continue;
                }

                let Some(victims) = dry_run.select_victims(node, index.candidates(node)) else {
                    continue;
                };
                let Some(cost) = Cost::new(node, &victims) else {
                    continue;
                };
                if !dry_run.passes_unresolvable(node, search) {
                    continue;
                }

                suitable_nodes += 1;
                if best.as_ref().is_none_or(|(other, _)| cost < *other) {
                    best = Some((cost, victims));
                }
            }
        });

        best.map(|(cost, victims)| (cost.node, victims))
    }

    /// Returns the candidates that must leave one node for the pod. Returns `None` if removing all of them is not enough.
    pub(super) fn victims_on(
        &self,
        node: NodeId,
        candidates: &[Candidate],
    ) -> Option<Vec<Candidate>> {
        let dry_run = DryRun::new(self, |_| true);
        let victims = dry_run.select_victims(node, candidates)?;
        if !dry_run.passes_unresolvable(node, &mut DeviceSearch::default()) {
            return None;
        }
        Some(victims)
    }
}
