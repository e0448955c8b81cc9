//! Reads instance types and their prices from a price table, or from a file of Karpenter's kwok provider.
//!
//! This crate has no client, and may depend only on `base/`.

mod cells;
mod columns;
mod delimited;
mod kwok;
mod location;
mod period;
mod structured;
mod table;

use std::path::Path;

use belay_input::parsing::{LineError, MAX_OBJECT_BYTES, detect_binary, read_to_end};
use belay_input::{Cause, ReadError};
use belay_kube_rules::labels::{ARCHITECTURE, INSTANCE_TYPE, OS};
use belay_objects::{Expression, Requirement, ResourceSliceSpec, Resources};
use serde::Deserialize;

/// The magic numbers of `.xlsx` and `.ods` files, which are ZIP archives, and of `.xls` files.
const WORKBOOK_MAGIC: [&[u8]; 2] = [b"PK\x03\x04", b"\xd0\xcf\x11\xe0"];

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
    #[serde(default, deserialize_with = "kwok::operating_systems")]
    pub operating_systems: Vec<String>,
    /// The node's capacity. What a price table omits is derived later, from the name or from an existing node.
    #[serde(default)]
    pub resources: Resources,
    /// The node's allocatable resources, if specified.
    #[serde(default)]
    pub allocatable: Option<Resources>,
    /// The node's devices. The node, pool, generation and count fields are optional.
    #[serde(default)]
    pub resource_slices: Vec<ResourceSliceSpec>,
}

/// An offering of an instance type.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(from = "kwok::OfferingFields")]
pub struct Offering {
    /// The hourly price. Validation rejects an offering without one.
    pub price: Option<f64>,
    /// Whether the offering has capacity.
    pub available: bool,
    /// The node's labels, such as zone and capacity type.
    pub requirements: Vec<Expression>,
}

/// Reads instance types from a CSV, TSV, JSON or YAML file.
///
/// # Errors
/// Fails if the file cannot be read as text in one of these formats, has no price, or has an invalid entry.
pub fn load(path: &Path) -> Result<Vec<InstanceType>, ReadError> {
    let bytes = read_to_end(path).map_err(explain_size_limit)?;
    let name = path.display().to_string();

    if WORKBOOK_MAGIC.iter().any(|magic| bytes.starts_with(magic)) {
        return Err(LineError::from(Cause::Workbook).in_file(&name));
    }
    if let Some(cause) = detect_binary(&bytes) {
        return Err(LineError::from(cause).in_file(&name));
    }

    match std::str::from_utf8(&bytes) {
        Ok(text) => from_text(&name, text),
        Err(_) => {
            // Excel's default encoding for CSV in western locales.
            let (text, _) = encoding_rs::WINDOWS_1252.decode_without_bom_handling(&bytes);
            from_text(&name, &text)
        }
    }
}

/// Replaces the error for a file that is too large with one that has advice for price files.
fn explain_size_limit(error: ReadError) -> ReadError {
    if !matches!(error.cause, Cause::ObjectTooLarge) {
        return error;
    }

    let limit = MAX_OBJECT_BYTES >> 20;
    let problem =
        format!("a price file is limited to {limit} MiB, so keep only the cluster's region");
    ReadError {
        cause: Cause::Malformed(problem),
        ..error
    }
}

/// Reads instance types from text. `name` identifies the input in errors.
///
/// # Errors
/// See [`load`].
pub fn from_text(name: &str, text: &str) -> Result<Vec<InstanceType>, ReadError> {
    parse(name, text.trim_start_matches('\u{feff}')).map_err(|error| error.in_file(name))
}

/// Detects the format from the content, because a ConfigMap key or a pipe has no reliable extension.
fn parse(name: &str, text: &str) -> Result<Vec<InstanceType>, LineError> {
    let first = text
        .split(['\n', '\r'])
        .map(str::trim)
        .find(|line| !line.is_empty() && !line.starts_with(['#', '`']))
        .ok_or(Cause::Empty)?;
    if first.starts_with(['[', '{', '-']) {
        return structured::parse(text);
    }

    let has_key = first.contains(": ") || first.contains(":\t") || first.ends_with(':');
    match delimited::with_header(text) {
        Some(table) => table.into_types(text),
        None if has_key => structured::parse(text),
        None => delimited::without_header(name, text)?.into_types(text),
    }
}

/// Returns an error that ends with an example of valid input.
fn invalid(line: Option<u64>, problem: &str, example: &str) -> LineError {
    LineError {
        line,
        cause: Cause::Malformed(format!("{problem}; a valid example is {example}")),
    }
}

/// Returns the number of the first line that has `name` as a whole word.
fn line_of(text: &str, name: &str) -> Option<u64> {
    let is_separator = |symbol: char| !symbol.is_alphanumeric() && !"._-".contains(symbol);
    (1..)
        .zip(text.lines())
        .find(|(_, line)| line.split(is_separator).any(|word| word == name))
        .map(|(line, _)| line)
}

fn label(key: &str, value: &str) -> Expression {
    Expression {
        key: key.to_owned(),
        operator: "In".to_owned(),
        values: vec![value.to_owned()],
    }
}

/// Converts to the simulation's type. Its requirements include the union of its offerings' requirements.
impl From<InstanceType> for belay_objects::InstanceType {
    fn from(instance_type: InstanceType) -> Self {
        let name = vec![instance_type.name.clone()];
        let mut requirements = vec![Requirement::one_of(INSTANCE_TYPE, name)];
        if !instance_type.architecture.is_empty() {
            let architecture = vec![instance_type.architecture];
            requirements.push(Requirement::one_of(ARCHITECTURE, architecture));
        }
        if !instance_type.operating_systems.is_empty() {
            requirements.push(Requirement::one_of(OS, instance_type.operating_systems));
        }
        for offering in &instance_type.offerings {
            for offered in &offering.requirements {
                add_values(&mut requirements, offered);
            }
        }

        Self {
            name: instance_type.name,
            requirements,
            capacity: instance_type.resources,
            allocatable: instance_type.allocatable,
            offerings: instance_type
                .offerings
                .into_iter()
                .map(simulated_offering)
                .collect(),
            resource_slices: instance_type.resource_slices,
        }
    }
}

/// Adds the `offered` values to the requirement with the same key, or adds a new requirement.
fn add_values(requirements: &mut Vec<Requirement>, offered: &Expression) {
    let Some(known) = requirements
        .iter_mut()
        .find(|known| known.key == offered.key)
    else {
        requirements.push(Requirement::one_of(&offered.key, offered.values.clone()));
        return;
    };

    for value in &offered.values {
        if !known.values.contains(value) {
            known.values.push(value.clone());
        }
    }
}

fn simulated_offering(offering: Offering) -> belay_objects::Offering {
    belay_objects::Offering {
        requirements: offering
            .requirements
            .into_iter()
            .map(|requirement| Requirement::one_of(&requirement.key, requirement.values))
            .collect(),
        price: offering.price,
        is_available: offering.available,
    }
}

#[cfg(test)]
mod tests;
