//! The interned names, resources and shapes, which the model refers to by index.

use std::collections::HashMap;
use std::sync::Arc;

use belay_objects::{Quantity, Resources};
use foldhash::fast::RandomState;

use crate::model::shape::{Requests, Shape};
use crate::model::{Cluster, Resource, WELL_KNOWN_RESOURCES};
use crate::names::{Name, Names};

/// Assigns an index to each name, resource and shape, in the order of first use.
#[derive(Clone, Debug, Default)]
pub(super) struct Interner {
    pub(super) names: Names,
    /// The names of the resources, indexed by [`Resource`].
    pub(super) resources: Vec<Name>,
    pub(super) shapes: Vec<Arc<Shape>>,
    /// Indexes into `shapes`.
    shape_indexes: HashMap<Arc<Shape>, u32, RandomState>,
}

impl Interner {
    /// Returns the index of a shape, registering it on first use.
    pub(super) fn intern_shape(&mut self, shape: Shape) -> u32 {
        if let Some(index) = self.shape_indexes.get(&shape) {
            return *index;
        }

        let index = self.shapes.len() as u32;
        let shape = Arc::new(shape);
        self.shapes.push(Arc::clone(&shape));
        self.shape_indexes.insert(shape, index);
        index
    }

    /// Interns a pod's requests and adds one unit of the `pods` resource. All amounts are in thousandths.
    pub(super) fn intern_requests(&mut self, requests: &Resources) -> Requests {
        let mut amounts = vec![(self.intern_resource("pods"), 1000)];
        for (name, amount) in requests {
            if amount.milli() > 0 && name != "pods" {
                amounts.push((self.intern_resource(name), amount.milli()));
            }
        }

        amounts.sort_unstable();
        amounts.into()
    }

    /// Returns the index of a resource, registering it on first use.
    pub(super) fn intern_resource(&mut self, name: &str) -> Resource {
        // The well-known resources come first, because their indexes are fixed.
        if self.resources.is_empty() {
            self.resources = WELL_KNOWN_RESOURCES
                .iter()
                .map(|name| self.names.intern(name))
                .collect();
        }

        let name = self.names.intern(name);
        if let Some(index) = self.resources.iter().position(|other| *other == name) {
            return Resource(index as u16);
        }

        let index = self.resources.len();
        self.resources.push(name);
        Resource(index as u16)
    }

    /// Returns a shape's requests by the names of the resources.
    pub(super) fn named_requests(&self, shape: &Shape) -> Resources {
        let mut requests = Resources::new();
        for (resource, amount) in &shape.requests {
            let name = self.names.text(self.resources[resource.0 as usize]);
            requests.insert(name.to_owned(), Quantity::from_milli(*amount));
        }
        requests
    }

    /// Adds the values that were interned while `cluster` was built from a copy of this interner.
    pub(super) fn update_from(&mut self, cluster: &Cluster) {
        self.names.clone_from(&cluster.names);
        self.resources.clone_from(&cluster.resources);
        for shape in &cluster.shapes[self.shapes.len()..] {
            self.shape_indexes
                .insert(Arc::clone(shape), self.shapes.len() as u32);
            self.shapes.push(Arc::clone(shape));
        }
    }
}
