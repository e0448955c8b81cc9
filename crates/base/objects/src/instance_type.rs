//! Instance types that can be launched, as reported by a source of cloud provider data.

use belay_kube_rules::labels::{CAPACITY_TYPE, ZONE};

use crate::karpenter_metrics::ReportedOffering;
use crate::sizes::Size;
use crate::{Requirement, ResourceSliceSpec, Resources};

/// A cloud provider instance type.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct InstanceType {
    /// The value of the `node.kubernetes.io/instance-type` label.
    pub name: String,
    /// The labels that its nodes can have.
    pub requirements: Vec<Requirement>,
    pub capacity: Resources,
    /// The allocatable resources, if known. Values from an existing node of this type take precedence.
    pub allocatable: Option<Resources>,
    pub offerings: Vec<Offering>,
    /// The devices of an instance of this type, if specified.
    pub resource_slices: Vec<ResourceSliceSpec>,
}

impl InstanceType {
    /// Returns the number of vCPUs that the name of a common AWS, Azure or Google Cloud type implies.
    pub fn cpus_from_name(name: &str) -> Option<u32> {
        Size::from_name(name).map(|size| size.cpus)
    }

    /// Returns the vCPUs of the largest general-purpose machine that fits into this type. Unlike the type's own vCPUs,
    /// this is proportional to the price of small burstable types.
    pub fn general_purpose_cpus(name: &str) -> Option<f64> {
        Size::from_name(name).map(|size| f64::from(size.cpus).min(size.gibibytes / 4.0))
    }

    /// Returns the requirement for a label key.
    pub fn label(&self, key: &str) -> Option<&Requirement> {
        self.requirements
            .iter()
            .find(|requirement| requirement.key == key)
    }

    /// Replaces the offerings, and restricts the type to their zones and capacity types.
    pub fn set_offerings(&mut self, offerings: &[((&str, &str), ReportedOffering)]) {
        let zones = offerings.iter().map(|((zone, _), _)| *zone);
        let capacity_types = offerings
            .iter()
            .map(|((_, capacity_type), _)| *capacity_type);
        self.requirements
            .retain(|requirement| requirement.key != ZONE && requirement.key != CAPACITY_TYPE);
        self.requirements.push(Requirement::one_of(ZONE, zones));
        self.requirements
            .push(Requirement::one_of(CAPACITY_TYPE, capacity_types));

        self.offerings = offerings
            .iter()
            .map(|((zone, capacity_type), reported)| Offering {
                requirements: vec![
                    Requirement::one_of(ZONE, [*zone]),
                    Requirement::one_of(CAPACITY_TYPE, [*capacity_type]),
                ],
                price: reported.price,
                is_available: reported.available,
            })
            .collect();
    }
}

/// An instance type's availability and price for one zone and capacity type.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Offering {
    /// The labels that a node gets from this offering. Without a zone, it applies to all zones of the cluster, or to
    /// those that its region label names, as a region or as a zone. Without a capacity type, it applies to all.
    pub requirements: Vec<Requirement>,
    /// The hourly price, if known.
    pub price: Option<f64>,
    /// Whether the offering can currently be launched.
    pub is_available: bool,
}

impl Offering {
    /// Returns the values of a label, or `None` if the offering does not specify the label.
    pub fn values(&self, key: &str) -> Option<&[String]> {
        self.requirements
            .iter()
            .find(|requirement| requirement.key == key)
            .map(|requirement| &*requirement.values)
    }

    /// Returns whether the offering specifies this value for a label.
    pub fn has(&self, key: &str, value: &str) -> bool {
        self.values(key)
            .is_some_and(|values| values.iter().any(|listed| listed == value))
    }
}
