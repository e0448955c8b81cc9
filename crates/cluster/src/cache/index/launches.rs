//! The nodes that Karpenter is launching. Its `Nominated` Events are rate-limited, so only NodeClaims show all of them.

use std::collections::HashMap;
use std::ops::Range;

use jiff::Timestamp;

use super::Index;
use super::terminations::{TerminationSink, TerminationSource};
use crate::project::node_claim::{NodeClaim, is_launch_for};
use crate::watch::Sink;

/// The start and end of each launch, by the name of its NodeClaim.
pub(super) type Launches = HashMap<Box<str>, Range<Timestamp>>;

impl Index {
    /// Returns whether Karpenter is launching a node that can be for a pod, or has just initialized one.
    pub fn is_node_launching(&self, needed_since: Timestamp, now: Timestamp) -> bool {
        self.state
            .read()
            .launches
            .values()
            .any(|launch| is_launch_for(launch, needed_since, now))
    }
}

/// A sink that feeds the launches and terminations of NodeClaims into the cache.
#[derive(Clone)]
pub struct NodeClaimSink(pub Index);

impl NodeClaimSink {
    fn terminations(&self) -> TerminationSink {
        TerminationSink {
            index: self.0.clone(),
            source: TerminationSource::NodeClaim,
        }
    }

    fn set_launch(&self, name: Box<str>, launch: Option<Range<Timestamp>>) {
        self.0.change(|state, _| match launch {
            Some(launch) => state.launches.insert(name, launch),
            None => state.launches.remove(&name),
        });
    }
}

impl Sink<NodeClaim> for NodeClaimSink {
    fn replace(&mut self, claims: Vec<NodeClaim>) {
        let launches = claims
            .iter()
            .filter_map(|claim| Some((claim.name.clone(), claim.launch.clone()?)))
            .collect();
        self.0.change(|state, _| state.launches = launches);
        self.terminations()
            .replace(claims.into_iter().map(|claim| claim.termination).collect());
    }

    fn apply(&mut self, claim: NodeClaim) {
        self.set_launch(claim.name, claim.launch);
        self.terminations().apply(claim.termination);
    }

    fn delete(&mut self, claim: NodeClaim) {
        self.set_launch(claim.name, None);
        self.terminations().delete(claim.termination);
    }
}
