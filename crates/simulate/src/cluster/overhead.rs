//! The resources, host ports and devices that DaemonSet and static pods use on a new node.

use std::sync::Arc;

use super::daemons::Daemon;
use super::machine::Machine;
use super::shape::{HostPort, Shape};
use crate::devices::{Allocation, Usage};
use crate::names::Name;
use crate::reason::{Reason, Why};

/// What the pods that come with a fresh node take of it.
#[derive(Clone, Debug)]
pub(crate) struct DaemonOverhead {
    /// By the resources' numbers.
    pub(crate) requests: Box<[i64]>,
    pub(crate) ports: Vec<HostPort>,
    /// In the order in which they are placed.
    pub(crate) pods: Vec<(Arc<Daemon>, Outcome)>,
    pub(crate) machine: Arc<Machine>,
    pub(crate) usage: Usage,
}

/// What becomes of a pod that comes with a node.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    /// It runs; its own claims, by their places, have these devices.
    Runs(Vec<(usize, Allocation)>),
    /// It takes its CPU, memory and ports; of its devices nothing can be said.
    Unpredictable(Uncertainty),
    /// It stays pending, and takes nothing.
    NoRoom(Why),
}

/// What cannot be told of a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Uncertainty {
    /// What the pod calls it.
    pub(crate) claim: Name,
    pub(crate) why: Why,
}

impl Outcome {
    pub(crate) fn takes_room(&self) -> bool {
        !matches!(self, Self::NoRoom(_))
    }
}

impl DaemonOverhead {
    /// One of its pods takes devices of which nobody can tell which.
    pub(crate) fn has_unknown_claims(&self) -> bool {
        let is_unknown = |outcome: &Outcome| matches!(outcome, Outcome::Unpredictable(uncertainty) if uncertainty.why.reason != Reason::StaticPodClaim);
        self.pods.iter().any(|(_, outcome)| is_unknown(outcome))
    }

    /// A node of which pods can have this much has room for it.
    pub(crate) fn fits_into(&self, allocatable: &[i64]) -> bool {
        self.requests.iter().zip(allocatable).all(|(taken, has)| taken <= has)
    }

    pub(crate) fn add(&mut self, shape: &Shape) {
        for (resource, amount) in &shape.requests {
            let taken = &mut self.requests[resource.0 as usize];
            *taken = taken.saturating_add(*amount);
        }
        self.ports.extend(shape.ports.iter().cloned());
    }
}
