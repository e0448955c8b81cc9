//! The clients that `belay forecast --evictor` accepts.

use serde::{Serialize, Serializer};

use super::evictor::{DrainStrategy, Evictor};
use super::table::{BELAY_DRAIN, BELAY_STRATEGY, KNOWN, KUBECTL, KUBECTL_STRATEGY};

/// A client that can drain a set of nodes. It is serialized as the value of `--evictor`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EvictionClient {
    pub evictor: &'static Evictor,
    pub strategy: &'static DrainStrategy,
}

impl EvictionClient {
    /// Returns all clients, with the default first.
    pub fn all() -> impl Iterator<Item = Self> {
        [Self::default(), Self::drain_command()]
            .into_iter()
            .chain(Self::listed().filter(|client| *client != Self::default()))
    }

    fn listed() -> impl Iterator<Item = Self> {
        KNOWN.iter().filter_map(|evictor| {
            let strategy = evictor.forecast.as_ref()?;
            Some(Self { evictor, strategy })
        })
    }

    /// Returns `belay drain`.
    pub fn drain_command() -> Self {
        Self {
            evictor: &BELAY_DRAIN,
            strategy: &BELAY_STRATEGY,
        }
    }

    /// Returns the client for a value of `--evictor`.
    pub fn from_flag(flag: &str) -> Option<Self> {
        Self::all().find(|client| client.flag() == flag)
    }

    /// Returns the client that a node's labels identify. Karpenter comes first, because its nodes can also have the
    /// provider's label.
    pub fn of_node(has_label: impl Fn(&str) -> bool) -> Option<Self> {
        Self::listed().find(|client| client.strategy.node_label.is_some_and(&has_label))
    }

    /// Returns the label selector of the nodes that identify this client, if `all` are the clients of the cluster.
    pub fn node_selector(self, all: &[Self]) -> String {
        let earlier_labels = all
            .iter()
            .take_while(|other| **other != self)
            .filter_map(|other| other.strategy.node_label);

        let mut terms = Vec::new();
        terms.extend(self.strategy.node_label.map(str::to_owned));
        terms.extend(earlier_labels.map(|key| format!("!{key}")));
        terms.join(",")
    }

    /// Returns the value of `--evictor`.
    pub fn flag(self) -> &'static str {
        self.strategy.flag
    }
}

impl Default for EvictionClient {
    fn default() -> Self {
        Self {
            evictor: &KUBECTL,
            strategy: &KUBECTL_STRATEGY,
        }
    }
}

impl Serialize for EvictionClient {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.flag())
    }
}
