//! The workloads whose new pods are steered, according to the commands that the ConsolidationPlan records.

use std::sync::Arc;

use arc_swap::ArcSwap;
use belay_execute_steps::SteeredWorkloads;
use kube::Api;
use kube::runtime::watcher;

use belay_client::watch::{Health, Sink, Watches};
use belay_plan_controller::resource::{ConsolidationPlan, NAME};

/// The steered workloads, and the health of the watch that updates them.
pub struct SteeringCache {
    workloads: Arc<ArcSwap<SteeredWorkloads>>,
    pub health: Health,
}

impl SteeringCache {
    /// Starts the watch. It selects the plan by name, so RBAC can be limited to that object.
    pub fn watch(watches: &Watches) -> Self {
        let workloads = Arc::new(ArcSwap::from_pointee(SteeredWorkloads::default()));
        let health = watches.start(
            "ConsolidationPlan",
            Api::<ConsolidationPlan>::all(watches.client.clone()),
            watcher::Config::default().fields(&format!("metadata.name={NAME}")),
            |plan: &ConsolidationPlan| Some(SteeredWorkloads::new(&plan.status.executions())),
            PlanSink(Arc::clone(&workloads)),
        );
        Self { workloads, health }
    }

    /// Returns the steered workloads. Returns `None` if the watch is not current, because the commands may have ended.
    pub fn current(&self) -> Option<Arc<SteeredWorkloads>> {
        self.health.is_current().then(|| self.workloads.load_full())
    }
}

struct PlanSink(Arc<ArcSwap<SteeredWorkloads>>);

impl Sink<SteeredWorkloads> for PlanSink {
    fn replace(&mut self, mut objects: Vec<SteeredWorkloads>) {
        self.apply(objects.pop().unwrap_or_default());
    }

    fn apply(&mut self, object: SteeredWorkloads) {
        self.0.store(Arc::new(object));
    }

    fn delete(&mut self, _: SteeredWorkloads) {
        self.apply(SteeredWorkloads::default());
    }
}
