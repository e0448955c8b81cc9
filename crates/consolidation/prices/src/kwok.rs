//! The two formats of `instance_types.json` from Karpenter's kwok provider.

use belay_input::parsing::LineError;
use belay_kube_rules::labels::{CAPACITY_TYPE, ZONE};
use belay_objects::{Expression, Quantity};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::{InstanceType, Offering, invalid, label, line_of};

/// Default pod capacity of an instance type (`kwok/cloudprovider/helpers.go` in Karpenter 1.15).
const DEFAULT_MAX_PODS: i64 = 110;

/// Valid as JSON and as YAML.
pub(super) const EXAMPLE: &str =
    r#"[{"name": "m5.large", "offerings": [{"zone": "eu-west-1a", "price": 0.107}]}]"#;

/// An offering's fields. The provider writes `Requirements`, but its `examples/instance_types.json` has `zone` and
/// `capacityType`. Go accepts the names in either case.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct OfferingFields {
    #[serde(default, alias = "Price", deserialize_with = "price")]
    price: Option<f64>,
    #[serde(alias = "Available")]
    available: Option<bool>,
    #[serde(alias = "Requirements")]
    requirements: Option<Vec<Expression>>,
    #[serde(alias = "Zone")]
    zone: Option<String>,
    #[serde(alias = "CapacityType")]
    capacity_type: Option<String>,
}

impl From<OfferingFields> for Offering {
    fn from(fields: OfferingFields) -> Self {
        let mut requirements = fields.requirements.unwrap_or_default();
        if let Some(capacity_type) = &fields.capacity_type {
            requirements.push(label(CAPACITY_TYPE, capacity_type));
        }
        if let Some(zone) = &fields.zone {
            requirements.push(label(ZONE, zone));
        }

        Self {
            price: fields.price,
            available: fields.available.unwrap_or(true),
            requirements,
        }
    }
}

/// Reads a number, with or without quotes.
fn price<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<f64>, D::Error> {
    let value = Value::deserialize(deserializer)?;
    let price = value
        .as_f64()
        .or_else(|| value.as_str()?.trim().parse().ok());
    if price.is_none() && !value.is_null() {
        return Err(D::Error::custom(format!("price {value} is not a number")));
    }
    Ok(price)
}

/// Reads a list, or a map whose keys are the operating systems.
pub(super) fn operating_systems<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<String>, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::Object(map) => Ok(map.into_iter().map(|(name, _)| name).collect()),
        Value::Null => Ok(Vec::new()),
        list => Vec::deserialize(list).map_err(D::Error::custom),
    }
}

/// Checks the types that were read from `text`, and sets their default pod limit.
pub(super) fn validate(
    mut types: Vec<InstanceType>,
    text: &str,
) -> Result<Vec<InstanceType>, LineError> {
    for instance_type in &mut types {
        if let Some(problem) = problem(instance_type) {
            let name = &instance_type.name;
            let problem = format!("instance type {name:?} {problem}");
            return Err(invalid(line_of(text, name), &problem, EXAMPLE));
        }

        instance_type
            .resources
            .entry("pods".to_owned())
            .or_insert(Quantity::from_units(DEFAULT_MAX_PODS));
    }
    Ok(types)
}

/// Returns the first problem of an instance type, as the end of a sentence about it.
fn problem(instance_type: &InstanceType) -> Option<String> {
    if instance_type.name.is_empty() {
        return Some("has an empty name".to_owned());
    }

    let mut resources = instance_type
        .resources
        .iter()
        .chain(instance_type.allocatable.iter().flatten());
    if let Some((resource, _)) = resources.find(|(_, amount)| **amount < Quantity::ZERO) {
        return Some(format!("has a negative amount of {resource:?}"));
    }

    if let Some(problem) = offerings_problem(&instance_type.offerings) {
        return Some(problem);
    }

    let mut devices = instance_type
        .resource_slices
        .iter()
        .flat_map(|slice| &slice.devices);
    if devices.any(|device| device.name.is_empty()) {
        return Some("has a device without a name in its resourceSlices".to_owned());
    }

    None
}

fn offerings_problem(offerings: &[Offering]) -> Option<String> {
    if offerings.is_empty() {
        return Some("has no offerings".to_owned());
    }

    let mut prices = offerings.iter().filter_map(|offering| offering.price);
    if prices.any(|price| !price.is_finite() || price < 0.0) {
        return Some("has a negative or non-finite price".to_owned());
    }
    if offerings.iter().any(|offering| offering.price.is_none()) {
        return Some("has an offering without a Price".to_owned());
    }

    let unsupported = offerings
        .iter()
        .flat_map(|offering| &offering.requirements)
        .find(|requirement| requirement.operator != "In")?;
    Some(format!(
        "has an offering with operator {:?}, but only In is supported",
        unsupported.operator
    ))
}
