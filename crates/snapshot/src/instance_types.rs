//! The types of machines that could be launched, and what they cost: a file in the format of Karpenter's kwok provider.

use std::path::Path;

use belay_core::labels::INSTANCE_TYPE;
use belay_simulate::Quantity;
use belay_simulate::objects::{Expression, Requirement, ResourceSliceSpec, Resources};
use serde::Deserialize;

use super::error::{Cause, LineError, ReadError};
use super::syntax::{Syntax, read};

/// How many pods a machine takes where its type does not say it (`kwok/cloudprovider/helpers.go` of Karpenter 1.15).
const PODS: i64 = 110;

const FORMAT: &str = "it has to be a list like instance_types.json of Karpenter's kwok provider";

/// A type of machines.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct InstanceType {
    /// What the label `node.kubernetes.io/instance-type` says of its nodes.
    pub name: String,
    /// Where it can be had, and at what price.
    #[serde(default)]
    pub offerings: Vec<Offering>,
    /// What `kubernetes.io/arch` says.
    #[serde(default)]
    pub architecture: String,
    /// What `kubernetes.io/os` may say.
    #[serde(default)]
    pub operating_systems: Vec<String>,
    /// What a machine has.
    #[serde(default)]
    pub resources: Resources,
    /// What pods can have of it, where the file says so.
    #[serde(default)]
    pub allocatable: Option<Resources>,
    /// The devices that a machine brings. Node, pool, generation and count may be left out.
    #[serde(default)]
    pub resource_slices: Vec<ResourceSliceSpec>,
}

/// Where and how a type can be had. Its fields are written with capitals, which Go reads in small letters, too.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct Offering {
    /// For an hour. Every offering has one: it is absent only until that is checked.
    #[serde(default, rename = "Price", alias = "price")]
    pub price: Option<f64>,
    /// There are machines left.
    #[serde(default = "yes", rename = "Available", alias = "available")]
    pub available: bool,
    /// The labels of its nodes: zone, capacity type and others.
    #[serde(default, rename = "Requirements", alias = "requirements")]
    pub requirements: Vec<Expression>,
}

fn yes() -> bool {
    true
}

/// Reads a file of instance types: JSON, or the same as YAML.
///
/// # Errors
/// Where it holds none, or one that makes no sense.
pub fn load(path: &Path) -> Result<Vec<InstanceType>, ReadError> {
    of_text(&path.display().to_string(), &super::read_to_string(path)?)
}

/// Reads the text of such a file, by whatever name people know it.
///
/// # Errors
/// As [`load`].
pub fn of_text(name: &str, text: &str) -> Result<Vec<InstanceType>, ReadError> {
    parse(text).map_err(|trouble| trouble.of(name))
}

/// Reads the text of such a file.
pub(super) fn parse(text: &str) -> Result<Vec<InstanceType>, LineError> {
    let types = read(text, Syntax::Flow, std::marker::PhantomData::<Vec<InstanceType>>);
    let mut types =
        types.map_err(|wrong| LineError::at(wrong.line, Cause::Malformed(format!("{}; {FORMAT}", wrong.message))))?;
    for type_ in &mut types {
        let wrong =
            |problem: &str| LineError::from(Cause::Malformed(format!("instance type {:?} {problem}", type_.name)));
        if type_.offerings.iter().filter_map(|offering| offering.price).any(|price| !price.is_finite() || price < 0.0) {
            return Err(wrong("has a price below 0"));
        }
        if type_.offerings.is_empty() {
            return Err(wrong("has no offerings, so that it can be had nowhere"));
        }
        if type_.offerings.iter().any(|offering| offering.price.is_none()) {
            return Err(wrong("has an offering without a Price"));
        }
        let asked = type_.offerings.iter().flat_map(|offering| &offering.requirements);
        if let Some(other) = asked.into_iter().find(|one| one.operator != "In") {
            return Err(wrong(&format!("has an offering with the operator {:?}, and not In", other.operator)));
        }
        if type_.resource_slices.iter().flat_map(|slice| &slice.devices).any(|device| device.name.is_empty()) {
            return Err(wrong("has a device without a name in its resourceSlices"));
        }
        type_.resources.entry("pods".to_owned()).or_insert(Quantity::from_units(PODS));
    }
    if types.is_empty() {
        return Err(Cause::Malformed("there is no instance type in it".to_owned()).into());
    }
    Ok(types)
}

/// As the simulation takes it. The labels of a type are those of its offers together.
impl From<InstanceType> for belay_simulate::InstanceType {
    fn from(of: InstanceType) -> Self {
        let mut requirements = vec![Requirement::one_of(INSTANCE_TYPE, vec![of.name.clone()])];
        if !of.architecture.is_empty() {
            requirements.push(Requirement::one_of("kubernetes.io/arch", vec![of.architecture]));
        }
        if !of.operating_systems.is_empty() {
            requirements.push(Requirement::one_of("kubernetes.io/os", of.operating_systems));
        }
        for offered in of.offerings.iter().flat_map(|offering| &offering.requirements) {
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
                .map(|one| Requirement::one_of(&one.key, one.values))
                .collect(),
            price: offering.price,
            is_available: offering.available,
        };
        Self {
            name: of.name,
            requirements,
            capacity: of.resources,
            allocatable: of.allocatable,
            offerings: of.offerings.into_iter().map(offering).collect(),
            resource_slices: of.resource_slices,
        }
    }
}

#[cfg(test)]
mod tests;
