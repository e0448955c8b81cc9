//! What DaemonSet and static pods use on a new node.

use std::sync::Arc;

use belay_devices::{Allocation, Usage};
use belay_messages::{Reason, ReasonDetail};

use super::daemons::Daemon;
use super::machine::Machine;
use super::shape::Shape;
use crate::names::Name;

/// What DaemonSet and static pods use on a new node.
#[derive(Clone, Debug)]
pub struct DaemonOverhead {
    /// Indexed by resource.
    pub requests: Box<[i64]>,
    /// The shapes of the pods that can conflict with other pods on the node.
    pub neighbors: Vec<Arc<Shape>>,
    /// In scheduling order.
    pub pods: Vec<(Arc<Daemon>, Outcome)>,
    pub(crate) machine: Arc<Machine>,
    pub(crate) usage: Usage,
}

/// The result of placing a DaemonSet or static pod on a new node.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// The pod runs. Lists the allocations of its own claims, by claim index.
    Runs(Vec<(usize, Allocation)>),
    /// The pod uses its CPU, memory and ports, but its devices cannot be predicted.
    Unpredictable(Uncertainty),
    /// The pod remains pending and uses nothing.
    NoRoom(ReasonDetail),
}

/// The reason why a claim's allocation cannot be predicted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Uncertainty {
    /// The pod's name for the claim.
    pub(crate) claim: Name,
    pub(crate) why: ReasonDetail,
}

impl Outcome {
    pub fn uses_resources(&self) -> bool {
        !matches!(self, Self::NoRoom(_))
    }
}

impl DaemonOverhead {
    /// Returns whether any pod uses devices that cannot be predicted. Ignores the claims of static pods.
    pub(crate) fn has_unknown_claims(&self) -> bool {
        self.pods.iter().any(|(_, outcome)| match outcome {
            Outcome::Unpredictable(uncertainty) => uncertainty.why.reason != Reason::StaticPodClaim,
            Outcome::Runs(_) | Outcome::NoRoom(_) => false,
        })
    }

    /// Returns whether the overhead fits within these allocatable resources.
    pub fn fits_into(&self, allocatable: &[i64]) -> bool {
        self.requests
            .iter()
            .zip(allocatable)
            .all(|(requested, available)| requested <= available)
    }

    pub(crate) fn add(&mut self, shape: &Arc<Shape>) {
        for (resource, amount) in &shape.requests {
            let requested = &mut self.requests[resource.0 as usize];
            *requested = requested.saturating_add(*amount);
        }
        if shape.can_conflict() {
            self.neighbors.push(Arc::clone(shape));
        }
    }
}
