//! Adds the surge nodes of a drain simulation.

use jiff::Timestamp;

use super::ReviewedBuilder;

impl ReviewedBuilder {
    /// Adds a surge node for each of these nodes, and returns pairs of the node's name and the surge node's name.
    ///
    /// The surge nodes are marked as deleted, so that they do not count toward a pool's limits and are not used to predict
    /// a pool's next node.
    pub(crate) fn add_surge_nodes(
        &mut self,
        nodes: &[String],
        now: Timestamp,
    ) -> Vec<(String, String)> {
        let builder = &mut self.builder;
        let names = &mut builder.interner.names;

        let mut pairs = Vec::with_capacity(nodes.len());
        for name in nodes {
            if let Some(surge_name) = builder.nodes.add_surge_node(names, name, now) {
                builder.storage.copy_csi_node(name, &surge_name);
                pairs.push((name.clone(), surge_name));
            }
        }

        builder.devices.copy_slices(&pairs);
        builder.pods.copy_daemon_pods(names, &pairs);
        pairs
    }
}
