//! The clients that `belay forecast --evictor` accepts.

use serde::{Serialize, Serializer};

use super::evictor::{Evictor, Rollout};
use super::table::{BELAY_DRAIN, BELAY_ROLLOUT, KNOWN, KUBECTL, KUBECTL_ROLLOUT};

/// A client that can drain a set of nodes. It is serialized as the value of `--evictor`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EvictionClient {
    pub evictor: &'static Evictor,
    pub rollout: &'static Rollout,
}

impl EvictionClient {
    /// Returns all clients, with the default first.
    pub fn all() -> impl Iterator<Item = Self> {
        let listed = KNOWN.iter().filter_map(|evictor| Some(Self { evictor, rollout: evictor.forecast.as_ref()? }));
        [Self::default(), Self::standalone()].into_iter().chain(listed.filter(|client| *client != Self::default()))
    }

    /// Returns `belay drain`.
    pub fn standalone() -> Self {
        Self { evictor: &BELAY_DRAIN, rollout: &BELAY_ROLLOUT }
    }

    /// Returns the client for a value of `--evictor`.
    pub fn from_flag(flag: &str) -> Option<Self> {
        Self::all().find(|client| client.flag() == flag)
    }

    /// Returns the value of `--evictor`.
    pub fn flag(self) -> &'static str {
        self.rollout.flag
    }
}

impl Default for EvictionClient {
    fn default() -> Self {
        Self { evictor: &KUBECTL, rollout: &KUBECTL_ROLLOUT }
    }
}

impl Serialize for EvictionClient {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.flag())
    }
}
