//! The settings of an eviction client: its entry in the table of clients, and the overrides of the query.

use belay_core::IntOrPercent;
use belay_decide::evictors::EvictionClient;
use belay_simulate::drain::Model;

use crate::query::Drain;
use crate::report::ClientSettings;

impl From<EvictionClient> for ClientSettings {
    fn from(client: EvictionClient) -> Self {
        let timeout_seconds = client.evictor.limit.at_most().map(|limit| limit.as_secs());
        Self {
            name: client,
            title: client.evictor.name.to_owned(),
            surge: client.rollout.surge,
            parallel: 1,
            timeout_seconds,
            forces: client.rollout.forces && timeout_seconds.is_some(),
        }
    }
}

impl Drain {
    pub(crate) fn has_surge(&self) -> bool {
        self.surge.map_or(self.client.rollout.surge > 0, |surge| !surge.is_zero())
    }

    pub(crate) fn settings(&self, model: &Model) -> ClientSettings {
        let rollout = self.client.rollout;
        let defaults = ClientSettings::from(self.client);
        let selected = model.targets().len() as u32;
        let resolve = |count: IntOrPercent| count.round_up(selected);
        let allowed = || if rollout.uses_node_pools { model.concurrent_drifts() } else { 1 };
        let parallel = self.parallel.map_or_else(allowed, resolve).clamp(1, selected.max(1));
        let timeout_seconds = self.timeout_seconds.or(defaults.timeout_seconds).filter(|seconds| *seconds > 0);
        ClientSettings {
            // A client that replaces nodes adds one for each drain.
            surge: self.surge.map_or(defaults.surge * parallel, resolve).min(selected),
            parallel,
            timeout_seconds,
            forces: rollout.forces && timeout_seconds.is_some(),
            ..defaults
        }
    }
}

#[cfg(test)]
mod tests;
