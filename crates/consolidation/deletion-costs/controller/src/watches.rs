//! Fills the deletion cost cache, from the watches that it shares with evictions and from its own.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use belay_cache::populate::watch_all;
use belay_cache::project::intern::{InternSet, Interner};
use belay_cache::project::scale_down::CostExclusions;
use belay_cache::second_cache::SecondCache;
use belay_cache::subset::{
    DeploymentSubset, NodeSubset, PodSubset, ReplicaSetSubset, ReplicationControllerSubset,
};
use belay_client::clock::Clock;
use belay_client::watch::discovery::{self, Resources};
use belay_client::watch::{Health, Watches};
use belay_config::Consolidation;
use belay_cost_ranking::NodeFacts;
use belay_cost_ranking::cluster::{KnownDeployment, KnownPod, KnownSet, Labels};
use belay_holds::view::{GroupKind, PodView};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::DynamicObject;

use crate::cache::{CostSink, DeletionCostCache};
use crate::project;

/// Projects the objects of the shared watches for the deletion cost cache.
#[derive(Clone)]
pub struct CostFeed {
    costs: DeletionCostCache,
    exclusions: CostExclusions,
    labels: Arc<InternSet<Labels>>,
}

impl CostFeed {
    pub fn new(costs: DeletionCostCache, exclusions: CostExclusions) -> Self {
        Self {
            costs,
            exclusions,
            labels: Arc::default(),
        }
    }

    /// Shares a pod's values with other pods, and with its `view` in the index.
    fn intern_pod(&self, known: &mut KnownPod, view: Option<&PodView>, interner: &Interner) {
        known.labels = self.labels.intern(&known.labels);

        let pod = &mut known.pod;
        if let Some(view) = view {
            pod.namespace = Arc::clone(&view.namespace);
            pod.name = Arc::clone(&view.name);
            pod.uid = Arc::clone(&view.uid);
            pod.node.clone_from(&view.node);
        } else {
            pod.namespace = interner.text(&pod.namespace);
            pod.node = pod.node.as_ref().map(|node| interner.text(node));
        }
        // This cache can omit the owner, so do not copy it from the view.
        pod.set = pod.set.as_ref().map(|set| interner.text(set));
    }
}

/// Interns a node's name and labels. Shared keys stay in the CPU cache, which speeds up finding a pod's zone.
fn intern_node(facts: &mut NodeFacts, interner: &Interner) {
    interner.node(&mut facts.node);
    let labels = facts
        .topology
        .iter()
        .map(|(key, value)| (interner.text(key), interner.text(value)));
    facts.topology = Arc::new(labels.collect());
}

impl SecondCache for CostFeed {
    type Pod = KnownPod;
    type Node = NodeFacts;
    type ReplicaSet = KnownSet;
    type Deployment = KnownDeployment;
    type Sink = CostSink;

    fn sink(&self) -> CostSink {
        CostSink(self.costs.clone())
    }

    fn pod(&self, pod: &PodSubset, view: Option<&PodView>, interner: &Interner) -> KnownPod {
        let mut known = project::pod(pod, &self.exclusions, Clock::wall());
        self.intern_pod(&mut known, view, interner);
        known
    }

    fn node(&self, node: &NodeSubset, interner: &Interner) -> NodeFacts {
        let mut facts = project::node(node, Clock::wall());
        intern_node(&mut facts, interner);
        facts
    }

    fn replica_set(&self, set: &ReplicaSetSubset, interner: &Interner) -> KnownSet {
        let mut known = project::set(set);
        known.set.uid = interner.text(&known.set.uid);
        known
    }

    fn deployment(&self, deployment: &DeploymentSubset) -> KnownDeployment {
        project::deployment(deployment)
    }
}

/// Watches the additional inputs of deletion costs: ReplicationControllers, PodDisruptionBudgets, and
/// Karpenter's resources if installed.
pub fn watch_cost_inputs(
    watches: &Watches,
    resources: &Resources,
    costs: &DeletionCostCache,
) -> Vec<Health> {
    let sink = || CostSink(costs.clone());
    let budget = |budget: &PodDisruptionBudget| Some(project::budget(budget, Clock::wall()));
    let kind = |kind: &str| GroupKind::new("karpenter.sh", kind);

    // Deletion costs do not wait for this kind, which custom RBAC may not grant. Pods with an unknown owner keep their cost.
    let controller = |set: &ReplicationControllerSubset| Some(project::replication_controller(set));
    watch_all(watches, "ReplicationControllers", controller, sink());

    vec![
        watch_all(watches, "PodDisruptionBudgets", budget, sink()),
        discovery::follow(
            watches,
            resources.clone(),
            kind("NodeClaim"),
            project::claim,
            sink(),
        ),
        discovery::follow(
            watches,
            resources.clone(),
            kind("NodePool"),
            project::pool,
            sink(),
        ),
    ]
}

/// Watches the ConsolidationPlan that deletion costs follow. Every process that ranks nodes watches it, so that all
/// compute the same ranks.
pub fn watch_consolidation_plan(
    watches: &Watches,
    resources: &Resources,
    costs: &DeletionCostCache,
    config: Consolidation,
) -> Health {
    let kind = GroupKind::new("belay.dev", "ConsolidationPlan");
    let planned_nodes = move |plan: &DynamicObject| project::plan(plan, &config);
    discovery::follow(
        watches,
        resources.clone(),
        kind,
        planned_nodes,
        CostSink(costs.clone()),
    )
}
