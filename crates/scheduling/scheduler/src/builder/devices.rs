//! The DRA (`resource.k8s.io`) objects of the input, and the ResourceSlices that are predicted for nodes.

use belay_messages::Warning;
use belay_objects::{DeviceInterner, Meta, Options, ResourceSlice, ResourceSliceSpec};

use super::feature_gates::{self, UsedGates};
use super::pod::PodEntry;
use crate::names::Names;
use crate::new_node::DeviceObjects;
use crate::new_node::published::PublishedDevices;

/// The DRA objects, with the state for adding more of them.
#[derive(Clone, Debug, Default)]
pub(super) struct DeviceStore {
    pub(super) objects: DeviceObjects,
    interner: DeviceInterner,
    /// The feature gates that the cluster's objects use. Set when the first new object is added.
    used_gates: Option<UsedGates>,
}

impl DeviceStore {
    /// Adds a ResourceSlice of the input, which shares its equal parts with the earlier ones.
    pub(super) fn add_slice(&mut self, name: String, slice: ResourceSlice) {
        let slice = self.interner.intern(slice);
        self.objects.slices.insert(name, slice);
    }

    /// Adds predicted ResourceSlices to the cluster's.
    pub(super) fn add_predicted_slices(&mut self, slices: Vec<ResourceSlice>) {
        for slice in slices {
            self.objects
                .slices
                .insert(slice.metadata.name.clone(), slice);
        }
    }

    /// Copies the ResourceSlices of each node to its surge node.
    pub(super) fn copy_slices(&mut self, pairs: &[(String, String)]) {
        let published = PublishedDevices::new(&self.objects);
        let mut slices = Vec::new();
        for (node, surge_node) in pairs {
            let specs = published.slices_for_node(node).into_iter().enumerate();
            slices.extend(specs.map(|(index, spec)| slice_for_node(surge_node, index, spec)));
        }
        self.add_predicted_slices(slices);
    }

    /// Removes the ResourceClaims that were generated for a pod.
    pub(super) fn remove_generated_claims(&mut self, names: &Names, pod: &PodEntry) {
        for reference in &pod.claim_names {
            let is_generated = reference.for_replacement_pod() != Some(*reference);
            if is_generated {
                let namespace = names.text(pod.namespace).to_owned();
                let name = names.text(reference.claim).to_owned();
                self.objects.claims.remove(&(namespace, name));
            }
        }
    }

    /// Records the gates that the cluster's objects use. Call this before adding an object from a manifest, because
    /// the API server has not accepted that object's fields.
    pub(super) fn record_used_gates(&mut self) {
        if self.used_gates.is_none() {
            self.used_gates = Some(UsedGates::new(&self.objects));
        }
    }

    /// Enables the feature gates that the cluster's objects use. See [`feature_gates::infer`].
    pub(super) fn infer_feature_gates(
        &self,
        saved: &DeviceObjects,
        options: &mut Options,
    ) -> Vec<Warning> {
        feature_gates::infer(&self.objects, self.used_gates.as_ref(), saved, options)
    }
}

/// Moves a slice of another node or of an instance type to `node`, and removes its device taints.
pub(super) fn slice_for_node(
    node: &str,
    index: usize,
    mut spec: ResourceSliceSpec,
) -> ResourceSlice {
    let is_named_after_its_node = spec.pool.name.is_empty() || spec.pool.name == spec.node_name;
    spec.pool.name = if is_named_after_its_node {
        node.to_owned()
    } else {
        format!("{node}/{}", spec.pool.name)
    };
    node.clone_into(&mut spec.node_name);
    for device in &mut spec.devices {
        device.taints.clear();
    }

    ResourceSlice {
        metadata: Meta {
            name: format!("{node} {index:04}"),
            ..Meta::default()
        },
        spec,
    }
}
