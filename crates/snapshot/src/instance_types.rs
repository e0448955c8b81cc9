//! Reads launchable instance types and their prices from a file in the format of Karpenter's kwok provider.

use std::path::Path;

use belay_core::labels::INSTANCE_TYPE;
use belay_simulate::Quantity;
use belay_simulate::objects::{Expression, Requirement, ResourceSliceSpec, Resources};
use serde::Deserialize;

use super::error::{Cause, LineError, ReadError};
use super::syntax::{Syntax, read};

/// Default pod capacity of an instance type (`kwok/cloudprovider/helpers.go` in Karpenter 1.15).
const DEFAULT_MAX_PODS: i64 = 110;

const FORMAT: &str = "expected a list in the format of instance_types.json from Karpenter's kwok provider";

/// An instance type as it appears in the file.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct InstanceType {
    /// The value of the `node.kubernetes.io/instance-type` label.
    pub name: String,
    /// The zones and capacity types in which it is offered, with prices.
    #[serde(default)]
    pub offerings: Vec<Offering>,
    /// The value of the `kubernetes.io/arch` label.
    #[serde(default)]
    pub architecture: String,
    /// The possible values of the `kubernetes.io/os` label.
    #[serde(default)]
    pub operating_systems: Vec<String>,
    /// The node's capacity.
    #[serde(default)]
    pub resources: Resources,
    /// The node's allocatable resources, if specified.
    #[serde(default)]
    pub allocatable: Option<Resources>,
    /// The node's devices. The node, pool, generation and count fields are optional.
    #[serde(default)]
    pub resource_slices: Vec<ResourceSliceSpec>,
}

/// An offering of an instance type. Field names are capitalized, but Go also accepts them in lowercase.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct Offering {
    /// The hourly price. Validation rejects an offering without one.
    #[serde(default, rename = "Price", alias = "price")]
    pub price: Option<f64>,
    /// Whether the offering has capacity.
    #[serde(default = "yes", rename = "Available", alias = "available")]
    pub available: bool,
    /// The node's labels, such as zone and capacity type.
    #[serde(default, rename = "Requirements", alias = "requirements")]
    pub requirements: Vec<Expression>,
}

fn yes() -> bool {
    true
}

/// Reads instance types from a JSON or YAML file.
///
/// # Errors
/// Fails if the file has no instance types, or an invalid one.
pub fn load(path: &Path) -> Result<Vec<InstanceType>, ReadError> {
    from_text(&path.display().to_string(), &super::read_to_string(path)?)
}

/// Reads instance types from text. `name` identifies the input in errors.
///
/// # Errors
/// See [`load`].
pub fn from_text(name: &str, text: &str) -> Result<Vec<InstanceType>, ReadError> {
    parse(text).map_err(|error| error.in_file(name))
}

/// Parses and validates instance types.
pub(super) fn parse(text: &str) -> Result<Vec<InstanceType>, LineError> {
    let types = read(text, Syntax::Flow, std::marker::PhantomData::<Vec<InstanceType>>);
    let mut types =
        types.map_err(|error| LineError::at(error.line, Cause::Malformed(format!("{}; {FORMAT}", error.message))))?;
    for instance_type in &mut types {
        let invalid = |problem: &str| {
            LineError::from(Cause::Malformed(format!("instance type {:?} {problem}", instance_type.name)))
        };
        if instance_type
            .offerings
            .iter()
            .filter_map(|offering| offering.price)
            .any(|price| !price.is_finite() || price < 0.0)
        {
            return Err(invalid("has a negative or non-finite price"));
        }
        if instance_type.offerings.is_empty() {
            return Err(invalid("has no offerings"));
        }
        if instance_type.offerings.iter().any(|offering| offering.price.is_none()) {
            return Err(invalid("has an offering without a Price"));
        }
        let requirements = instance_type.offerings.iter().flat_map(|offering| &offering.requirements);
        if let Some(unsupported) = requirements.into_iter().find(|requirement| requirement.operator != "In") {
            return Err(invalid(&format!(
                "has an offering with operator {:?}, but only In is supported",
                unsupported.operator
            )));
        }
        if instance_type.resource_slices.iter().flat_map(|slice| &slice.devices).any(|device| device.name.is_empty()) {
            return Err(invalid("has a device without a name in its resourceSlices"));
        }
        instance_type.resources.entry("pods".to_owned()).or_insert(Quantity::from_units(DEFAULT_MAX_PODS));
    }
    if types.is_empty() {
        return Err(Cause::Malformed("no instance types found".to_owned()).into());
    }
    Ok(types)
}

/// Converts to the simulation's type. Its requirements include the union of its offerings' requirements.
impl From<InstanceType> for belay_simulate::InstanceType {
    fn from(instance_type: InstanceType) -> Self {
        let mut requirements = vec![Requirement::one_of(INSTANCE_TYPE, vec![instance_type.name.clone()])];
        if !instance_type.architecture.is_empty() {
            requirements.push(Requirement::one_of("kubernetes.io/arch", vec![instance_type.architecture]));
        }
        if !instance_type.operating_systems.is_empty() {
            requirements.push(Requirement::one_of("kubernetes.io/os", instance_type.operating_systems));
        }
        for offered in instance_type.offerings.iter().flat_map(|offering| &offering.requirements) {
            match requirements.iter_mut().find(|known| known.key == offered.key) {
                Some(known) => {
                    for value in &offered.values {
                        if !known.values.contains(value) {
                            known.values.push(value.clone());
                        }
                    }
                }
                None => requirements.push(Requirement::one_of(&offered.key, offered.values.clone())),
            }
        }
        let offering = |offering: Offering| belay_simulate::Offering {
            requirements: offering
                .requirements
                .into_iter()
                .map(|requirement| Requirement::one_of(&requirement.key, requirement.values))
                .collect(),
            price: offering.price,
            is_available: offering.available,
        };
        Self {
            name: instance_type.name,
            requirements,
            capacity: instance_type.resources,
            allocatable: instance_type.allocatable,
            offerings: instance_type.offerings.into_iter().map(offering).collect(),
            resource_slices: instance_type.resource_slices,
        }
    }
}

#[cfg(test)]
mod tests;
