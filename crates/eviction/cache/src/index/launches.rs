//! The nodes that Karpenter is launching. Its `Nominated` Events are rate-limited, so only NodeClaims show all of them.

use std::collections::HashMap;

use jiff::Timestamp;

use super::Index;
use super::terminations::{TerminationSink, TerminationSource};
use crate::project::node_claim::{Launch, NodeClaim};
use belay_client::watch::Sink;

/// The launches, by the name of their NodeClaim.
pub(super) type Launches = HashMap<Box<str>, Launch>;

impl Index {
    /// Returns the nodes that Karpenter is launching, or has just initialized.
    pub fn launches(&self, now: Timestamp) -> Vec<Launch> {
        let state = self.state.read();
        state
            .launches
            .values()
            .filter(|launch| now < launch.period.end)
            .cloned()
            .collect()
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

    fn set_launch(&self, name: Box<str>, launch: Option<Launch>) {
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

        let terminations = claims.into_iter().map(|claim| claim.termination).collect();
        self.terminations().replace(terminations);
    }

    fn apply(&mut self, claim: NodeClaim) {
        self.terminations().set(&claim.name, claim.termination);
        self.set_launch(claim.name, claim.launch);
    }

    fn delete(&mut self, claim: NodeClaim) {
        self.terminations().set(&claim.name, None);
        self.set_launch(claim.name, None);
    }
}
