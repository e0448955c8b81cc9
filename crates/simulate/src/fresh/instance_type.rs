//! What can be launched, as whoever knows the provider says it.

use belay_core::labels::{CAPACITY_TYPE, ZONE};

use crate::karpenter_metrics::ReportedOffering;
use crate::objects::{Requirement, ResourceSliceSpec, Resources};

/// A type of machines.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct InstanceType {
    /// What the label `node.kubernetes.io/instance-type` says.
    pub name: String,
    /// The labels that its nodes can have.
    pub requirements: Vec<Requirement>,
    /// What a machine has.
    pub capacity: Resources,
    /// What of it pods can have, where that is known. A node of the type that exists knows it better.
    pub allocatable: Option<Resources>,
    /// Where and how it can be had.
    pub offerings: Vec<Offering>,
    /// The devices that such a machine brings, where somebody says so.
    pub resource_slices: Vec<ResourceSliceSpec>,
}

impl InstanceType {
    /// What is known of a label of its nodes.
    pub(crate) fn label(&self, key: &str) -> Option<&Requirement> {
        self.requirements.iter().find(|one| one.key == key)
    }

    /// It can be had in these zones as these capacity types, and nowhere else.
    pub(crate) fn offer(&mut self, offerings: &[((&str, &str), ReportedOffering)]) {
        self.requirements.retain(|one| one.key != ZONE && one.key != CAPACITY_TYPE);
        self.requirements.push(Requirement::one_of(ZONE, offerings.iter().map(|((zone, _), _)| *zone)));
        self.requirements.push(Requirement::one_of(CAPACITY_TYPE, offerings.iter().map(|((_, paid), _)| *paid)));
        let offerings = offerings.iter().map(|((zone, paid), offering)| Offering {
            requirements: vec![Requirement::one_of(ZONE, [*zone]), Requirement::one_of(CAPACITY_TYPE, [*paid])],
            price: offering.price,
            is_available: offering.available,
        });
        self.offerings = offerings.collect();
    }
}

/// An offer of a type: in a zone, on demand or not.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Offering {
    /// The labels that a node would have by it: its zone and its capacity type at least.
    pub requirements: Vec<Requirement>,
    /// For an hour; absent where it is not known.
    pub price: Option<f64>,
    /// It can be had now.
    pub is_available: bool,
}
