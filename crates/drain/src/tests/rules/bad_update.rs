//! A bad update stops the run.

use anyhow::{bail, ensure};

use super::{NOTICE, Referee};
use crate::protocol::{Outcome, Stop};
use crate::tests::model::{Model, ModelNode};
use crate::tests::scenario::Seconds;

pub(super) fn ready_control_plane(model: &Model) -> usize {
    model
        .nodes
        .iter()
        .filter(|node| node.is_control_plane() && node.is_ready())
        .count()
}

impl Referee {
    /// Returns the finished nodes that the machine must know to be unhealthy, each with the start of that state.
    pub(super) fn unhealthy_nodes(
        &self,
        model: &Model,
    ) -> impl Iterator<Item = (&String, Seconds)> {
        let finished = self.updates.iter().filter(|(_, update)| update.is_finished);
        let unhealthy = finished.filter_map(|(name, update)| Some((name, update.unhealthy_since?)));
        unhealthy.filter(|(name, since)| model.now - since > NOTICE && model.node(name).is_some())
    }

    pub(super) fn check_updates_are_healthy(
        &self,
        action: &str,
        model: &Model,
    ) -> anyhow::Result<()> {
        if let Some((name, since)) = self.unhealthy_nodes(model).next() {
            bail!(
                "bad update: {action}, although the finished node {name} has been unhealthy since {since} s"
            );
        }
        Ok(())
    }

    pub(super) fn check_control_plane_is_complete(
        &self,
        next: &ModelNode,
        model: &Model,
    ) -> anyhow::Result<()> {
        let has_deleted_node = self.flags.deletes_nodes() && !self.updates.is_empty();
        let may_shrink = self.flags.accept.contains(&"ControlPlane/etcd");
        if !next.is_control_plane() || !has_deleted_node || may_shrink {
            return Ok(());
        }

        let ready = ready_control_plane(model);
        ensure!(
            ready >= self.control_plane_size,
            "bad update: {} starts with only {ready} Ready control plane nodes",
            next.name
        );
        Ok(())
    }

    pub(super) fn check_bad_update_is_reported(
        &self,
        outcome: &Outcome,
        model: &Model,
    ) -> anyhow::Result<()> {
        for (name, since) in self.unhealthy_nodes(model) {
            // The run removes its records after its last check.
            if !self.is_overdue(since, model) {
                continue;
            }
            match outcome.result {
                Ok(()) => bail!(
                    "bad update: the run succeeds, although {name} has been unhealthy since {since} s"
                ),
                Err(Stop::Interrupted) => {}
                Err(_) => ensure!(
                    outcome.summary.unhealthy.contains(name),
                    "bad update: the summary omits the unhealthy node {name}"
                ),
            }
        }
        Ok(())
    }
}
