//! The resources, host ports and devices that DaemonSet and static pods use on a new node.

use std::sync::Arc;

use super::daemons::Daemon;
use super::machine::Machine;
use super::shape::{HostPort, Shape};
use crate::devices::{Allocation, Usage};
use crate::names::Name;
use crate::reason::{Reason, ReasonDetail};

/// What DaemonSet and static pods use on a new node.
#[derive(Clone, Debug)]
pub(crate) struct DaemonOverhead {
    /// Indexed by resource.
    pub(crate) requests: Box<[i64]>,
    pub(crate) ports: Vec<HostPort>,
    /// In scheduling order.
    pub(crate) pods: Vec<(Arc<Daemon>, Outcome)>,
    pub(crate) machine: Arc<Machine>,
    pub(crate) usage: Usage,
}

/// The result of placing a DaemonSet or static pod on a new node.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    /// The pod runs. Lists the allocations of its own claims, by claim index.
    Runs(Vec<(usize, Allocation)>),
    /// The pod uses its CPU, memory and ports, but its devices cannot be predicted.
    Unpredictable(Uncertainty),
    /// The pod remains pending and uses nothing.
    NoRoom(ReasonDetail),
}

/// The reason why a claim's allocation cannot be predicted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Uncertainty {
    /// The pod's name for the claim.
    pub(crate) claim: Name,
    pub(crate) why: ReasonDetail,
}

impl Outcome {
    pub(crate) fn uses_resources(&self) -> bool {
        !matches!(self, Self::NoRoom(_))
    }
}

impl DaemonOverhead {
    /// Returns whether any pod uses devices that cannot be predicted.
    pub(crate) fn has_unknown_claims(&self) -> bool {
        let is_unknown = |outcome: &Outcome| matches!(outcome, Outcome::Unpredictable(uncertainty) if uncertainty.why.reason != Reason::StaticPodClaim);
        self.pods.iter().any(|(_, outcome)| is_unknown(outcome))
    }

    /// Returns whether the overhead fits within these allocatable resources.
    pub(crate) fn fits_into(&self, allocatable: &[i64]) -> bool {
        self.requests.iter().zip(allocatable).all(|(requested, available)| requested <= available)
    }

    pub(crate) fn add(&mut self, shape: &Shape) {
        for (resource, amount) in &shape.requests {
            let requested = &mut self.requests[resource.0 as usize];
            *requested = requested.saturating_add(*amount);
        }
        self.ports.extend(shape.ports.iter().cloned());
    }
}
