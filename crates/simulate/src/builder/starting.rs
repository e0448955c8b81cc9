//! Predicts the devices of launched Karpenter nodes whose drivers have not published ResourceSlices yet.

use belay_core::labels::INSTANCE_TYPE;

use super::Builder;
use super::source::NodeSource;
use crate::cluster::machine::with_slice_counts;
use crate::fresh::published::PublishedDevices;
use crate::objects::{Meta, ResourceSlice, ResourceSliceSpec};

impl Builder {
    /// Gives each starting node the ResourceSlices of an initialized node of its type, or otherwise those configured for
    /// the type. Without them, a pod that waits for the node would get a second new node.
    pub(super) fn add_expected_devices(&mut self, sources: &[NodeSource]) {
        let has_started = |source: &&NodeSource| source.is_initialized(false);
        if sources.iter().all(|source| has_started(&source)) {
            return;
        }
        let published = PublishedDevices::new(&self.devices);
        let mut expected = Vec::new();
        for meta in sources.iter().filter(|source| !has_started(source)).map(|source| &source.node.metadata) {
            let Some(name) = meta.label(INSTANCE_TYPE).filter(|_| published.slices_for_node(&meta.name).is_empty())
            else {
                continue;
            };
            let mut started = sources.iter().filter(has_started).map(|source| &source.node.metadata);
            let from_live_node = started
                .find(|other| other.label(INSTANCE_TYPE) == Some(name))
                .map(|other| published.slices_for_node(&other.name));
            let from_instance_type =
                || Some(with_slice_counts(&self.types.iter().find(|one| one.name == name)?.resource_slices));
            let slices =
                from_live_node.filter(|slices| !slices.is_empty()).or_else(from_instance_type).unwrap_or_default();
            expected
                .extend(slices.into_iter().enumerate().map(|(index, spec)| slice_for_node(&meta.name, index, spec)));
        }
        self.devices.slices.extend(expected.into_iter().map(|slice| (slice.metadata.name.clone(), slice)));
    }
}

fn slice_for_node(node: &str, index: usize, mut spec: ResourceSliceSpec) -> ResourceSlice {
    let is_named_after_its_node = spec.pool.name.is_empty() || spec.pool.name == spec.node_name;
    spec.pool.name = if is_named_after_its_node { node.to_owned() } else { format!("{node}/{}", spec.pool.name) };
    node.clone_into(&mut spec.node_name);
    spec.devices.iter_mut().for_each(|device| device.taints.clear());
    ResourceSlice { metadata: Meta { name: format!("{node} {index:04}"), ..Meta::default() }, spec }
}
