//! The nodes that Karpenter is launching. Its `Nominated` Events are rate-limited, so only NodeClaims show all of them.

use std::collections::HashMap;

use jiff::Timestamp;

use super::Index;
use super::terminations::{TerminationSink, TerminationSource};
use crate::project::node_claim::NodeClaim;
use crate::watch::Sink;

/// The end of each launch, by the name of its NodeClaim.
pub(super) type Launches = HashMap<Box<str>, Timestamp>;

impl Index {
    /// Returns whether Karpenter is launching a node, or has just initialized one.
    pub fn is_node_launching(&self, now: Timestamp) -> bool {
        self.state.read().launches.values().any(|until| now < *until)
    }
}

/// A sink that feeds the launches and terminations of NodeClaims into the cache.
#[derive(Clone)]
pub struct NodeClaimSink(pub Index);

impl NodeClaimSink {
    fn terminations(&self) -> TerminationSink {
        TerminationSink { index: self.0.clone(), source: TerminationSource::NodeClaim }
    }

    fn set_launch(&self, name: Box<str>, until: Option<Timestamp>) {
        self.0.change(|state, _| match until {
            Some(until) => state.launches.insert(name, until),
            None => state.launches.remove(&name),
        });
    }
}

impl Sink<NodeClaim> for NodeClaimSink {
    fn replace(&mut self, claims: Vec<NodeClaim>) {
        let launches = claims.iter().filter_map(|claim| Some((claim.name.clone(), claim.launching_until?))).collect();
        self.0.change(|state, _| state.launches = launches);
        self.terminations().replace(claims.into_iter().map(|claim| claim.termination).collect());
    }

    fn apply(&mut self, claim: NodeClaim) {
        self.set_launch(claim.name, claim.launching_until);
        self.terminations().apply(claim.termination);
    }

    fn delete(&mut self, claim: NodeClaim) {
        self.set_launch(claim.name, None);
        self.terminations().delete(claim.termination);
    }
}
