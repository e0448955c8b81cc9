//! The controller's loops: each watches what changed, decides with `belay-decide`, and has the applier write.

pub mod busy;
pub mod busy_pods;
pub mod certificates;
pub mod costs;
pub mod eviction_requests;
pub mod execute;
pub mod handover;
pub mod mistakes;
pub mod plan;
pub mod policies;
pub mod probe;
pub mod queue;
pub mod standby;

use std::sync::Arc;

use arc_swap::ArcSwap;
use belay_decide::action::{Event, Reference};
use kube::Client;

use belay_cluster::apply::Applier;
use belay_cluster::cache::index::{Dirty, Index};
use belay_cluster::lease::Leadership;
use belay_cluster::metrics::Metrics;
use belay_cluster::settings::Settings;
use belay_cluster::watch::Health;

/// What the loops over workloads, policies and pods work with.
#[derive(Clone)]
pub struct Shared {
    /// The client, for reads of what is not cached.
    pub client: Client,
    /// The cache.
    pub index: Index,
    /// What changes in it.
    pub dirty: Dirty,
    /// The writer.
    pub applier: Arc<Applier>,
    /// The configuration in force.
    pub settings: Arc<ArcSwap<Settings>>,
    /// Whether this replica leads.
    pub leadership: Arc<Leadership>,
    /// The counters.
    pub metrics: Arc<Metrics>,
    /// The watches that fill the cache, but for those of busy rules.
    pub health: Vec<Health>,
}

impl Shared {
    /// Nothing is held or told in this namespace, by the configuration or by its own label.
    fn excludes(&self, namespace: &str) -> bool {
        self.settings.load().rules.excludes(namespace) || self.index.ignores(namespace)
    }
}

/// The pod that this process runs in, on which is told what concerns no other object.
#[derive(Clone, Debug, Default)]
pub struct OwnPod {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Its UID.
    pub uid: String,
}

impl OwnPod {
    /// An Event on it.
    pub fn event(&self, warning: bool, reason: &'static str, action: &'static str, note: String) -> Event {
        let Self { namespace, name, uid } = self;
        let regarding = Reference::pod(name, uid);
        Event { namespace: namespace.clone(), regarding, related: None, warning, reason, action, note }
    }
}
