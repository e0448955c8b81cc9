//! The volumes that are attached to each node.

use std::collections::HashMap;

use super::State;
use crate::ids::NodeId;
use crate::names::Name;

/// The attached volumes for each node and CSI driver.
pub(in crate::scheduler) type Attachments = HashMap<(NodeId, Name), Vec<Name>>;

impl State<'_> {
    /// Returns a driver's volumes on a node: those of the cluster model, and those of the simulation.
    pub(in crate::scheduler) fn attached(&self, node: NodeId, driver: Name) -> [&[Name]; 2] {
        let key = (node, driver);
        let existing = self.cluster.volumes.on_nodes.get(&key);
        let added = self.attached.get(&key);
        [existing, added].map(|volumes| volumes.map_or(&[][..], Vec::as_slice))
    }

    /// Attaches those of `volumes`, as (driver, volume), that the node does not have yet.
    pub(super) fn attach(&mut self, node: NodeId, volumes: &[(Name, Name)]) {
        for (driver, volume) in volumes {
            let key = (node, *driver);
            let existing = self.cluster.volumes.on_nodes.get(&key);
            let added = self.attached.entry(key).or_default();

            let is_attached = existing.is_some_and(|existing| existing.contains(volume))
                || added.contains(volume);
            if !is_attached {
                added.push(*volume);
                self.log.attachments.push(key);
            }
        }
    }

    /// Detaches a volume. Only [`Self::undo_tracked`] can revert this.
    pub(in crate::scheduler) fn detach(&mut self, node: NodeId, driver: Name, volume: Name) {
        if let Some(attached) = self.attached.get_mut(&(node, driver)) {
            attached.retain(|other| *other != volume);
            self.log.attachments.push((node, driver));
        }
    }
}
