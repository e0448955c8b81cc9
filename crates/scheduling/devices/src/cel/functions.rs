//! The function table, and the functions for conversions, optionals, quantities and versions
//! (`k8s.io/apiserver/pkg/cel/library`).
//!
//! Not supported: functions for time, bytes, URLs, IP addresses and formats, and `format`, `sortBy`, `transformMap` and
//! `transformMapEntry`.

use std::sync::Arc;

use belay_objects::Quantity;
use semver::Version;

use super::budget::Budget;
use super::call::{Apply, Function};
use super::value::Outcome;
use super::{Failure, Value, lists, texts};

/// Each implementation, with the names of the functions that it handles.
const LIBRARIES: [(Apply, &[&str]); 8] = [
    (
        conversion,
        &["bool", "double", "dyn", "int", "string", "type", "uint"],
    ),
    (
        optional,
        &[
            "hasValue",
            "optional.none",
            "optional.of",
            "optional.ofNonZeroValue",
            "value",
        ],
    ),
    (comparison, &["compareTo", "isGreaterThan", "isLessThan"]),
    (
        quantity,
        &[
            "add",
            "asApproximateFloat",
            "asInteger",
            "isInteger",
            "isQuantity",
            "quantity",
            "sign",
            "sub",
        ],
    ),
    (version, &["isSemver", "major", "minor", "patch", "semver"]),
    (texts::search, &["find", "findAll", "matches"]),
    (texts::apply, &texts::NAMES),
    (lists::apply, &lists::NAMES),
];

pub(super) fn find(name: &str) -> Option<Function> {
    LIBRARIES.iter().find_map(|(apply, names)| {
        let name = names.iter().find(|known| **known == name)?;
        Some(Function {
            name,
            apply: *apply,
        })
    })
}

fn conversion(name: &'static str, values: &[Value], _: &mut Budget) -> Outcome {
    let [value] = values else {
        return Err(Failure::TypeMismatch(name));
    };

    let converted = match (name, value) {
        ("type", _) => Some(Value::Type(value.type_name())),
        _ if name == "dyn" || name == value.type_name() => Some(value.clone()),
        ("bool", Value::Text(text)) => match &**text {
            "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(Value::Bool(true)),
            "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(Value::Bool(false)),
            _ => None,
        },
        ("int", Value::Uint(number)) => (*number).try_into().ok().map(Value::Int),
        ("int", Value::Double(number)) => {
            (number.abs() < i64::MAX as f64).then_some(Value::Int(*number as i64))
        }
        ("int", Value::Text(text)) => text.parse().ok().map(Value::Int),
        ("uint", Value::Int(number)) => (*number).try_into().ok().map(Value::Uint),
        ("uint", Value::Double(number)) => (0.0..u64::MAX as f64)
            .contains(number)
            .then_some(Value::Uint(*number as u64)),
        ("uint", Value::Text(text)) => text.parse().ok().map(Value::Uint),
        ("double", Value::Int(number)) => Some(Value::Double(*number as f64)),
        ("double", Value::Uint(number)) => Some(Value::Double(*number as f64)),
        ("double", Value::Text(text)) => text.parse().ok().map(Value::Double),
        ("string", Value::Bool(flag)) => Some(Value::text(&flag.to_string())),
        ("string", Value::Int(number)) => Some(Value::text(&number.to_string())),
        ("string", Value::Uint(number)) => Some(Value::text(&number.to_string())),
        ("string", Value::Double(number)) => Some(Value::text(&number.to_string())),
        _ => return Err(Failure::TypeMismatch(name)),
    };

    converted.ok_or(Failure::Other("type conversion failed"))
}

fn optional(name: &'static str, values: &[Value], _: &mut Budget) -> Outcome {
    match (name, values) {
        ("optional.none", []) => Ok(Value::Optional(None)),
        ("optional.ofNonZeroValue", [value]) if is_zero(value) => Ok(Value::Optional(None)),
        ("optional.of" | "optional.ofNonZeroValue", [value]) => {
            Ok(Value::optional(Some(value.clone())))
        }
        ("hasValue", [Value::Optional(inner)]) => Ok(Value::Bool(inner.is_some())),
        ("value", [Value::Optional(inner)]) => inner
            .as_deref()
            .cloned()
            .ok_or(Failure::Other("value() called on an empty optional")),
        _ => Err(Failure::TypeMismatch(name)),
    }
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) | Value::Int(0) | Value::Uint(0) | Value::Double(0.0) => {
            true
        }
        Value::Text(text) => text.is_empty(),
        Value::List(items) => items.is_empty(),
        Value::Map(entries) => entries.is_empty(),
        _ => false,
    }
}

fn comparison(name: &'static str, values: &[Value], _: &mut Budget) -> Outcome {
    let order = match values {
        [Value::Quantity(one), Value::Quantity(other)] => one.cmp(other),
        [Value::Version(one), Value::Version(other)] => one.cmp_precedence(other),
        _ => return Err(Failure::TypeMismatch(name)),
    };

    Ok(match name {
        "isGreaterThan" => Value::Bool(order.is_gt()),
        "isLessThan" => Value::Bool(order.is_lt()),
        _ => Value::Int(order as i64),
    })
}

fn quantity(name: &'static str, values: &[Value], _: &mut Budget) -> Outcome {
    let is_whole = |amount: &Quantity| amount.milli() % 1000 == 0;

    Ok(match (name, values) {
        ("isQuantity", [Value::Text(text)]) => Value::Bool(Quantity::parse(text).is_ok()),
        ("quantity", [Value::Text(text)]) => Quantity::parse(text)
            .map(Value::Quantity)
            .map_err(|_| Failure::Other("invalid quantity; use a value such as 500m or 1Gi"))?,
        ("sign", [Value::Quantity(amount)]) => Value::Int(amount.milli().signum()),
        ("isInteger", [Value::Quantity(amount)]) => Value::Bool(is_whole(amount)),
        ("asInteger", [Value::Quantity(amount)]) if is_whole(amount) => Value::Int(amount.units()),
        ("asInteger", [Value::Quantity(_)]) => {
            return Err(Failure::Other("quantity is not an integer"));
        }
        ("asApproximateFloat", [Value::Quantity(amount)]) => {
            Value::Double(amount.milli() as f64 / 1000.0)
        }
        ("add", [Value::Quantity(one), Value::Quantity(other)]) => Value::Quantity(*one + *other),
        ("sub", [Value::Quantity(one), Value::Quantity(other)]) => Value::Quantity(*one - *other),
        ("add", [Value::Quantity(one), Value::Int(other)]) => {
            Value::Quantity(*one + Quantity::from_units(*other))
        }
        ("sub", [Value::Quantity(one), Value::Int(other)]) => {
            Value::Quantity(*one - Quantity::from_units(*other))
        }
        _ => return Err(Failure::TypeMismatch(name)),
    })
}

fn version(name: &'static str, values: &[Value], _: &mut Budget) -> Outcome {
    let parsed: Option<Version> = match (name, values) {
        ("major", [Value::Version(version)]) => return Ok(Value::Int(version.major as i64)),
        ("minor", [Value::Version(version)]) => return Ok(Value::Int(version.minor as i64)),
        ("patch", [Value::Version(version)]) => return Ok(Value::Int(version.patch as i64)),
        ("semver" | "isSemver", [Value::Text(text)] | [Value::Text(text), Value::Bool(false)]) => {
            text.parse().ok()
        }
        ("semver" | "isSemver", [Value::Text(text), Value::Bool(true)]) => {
            normalized(text).parse().ok()
        }
        _ => return Err(Failure::TypeMismatch(name)),
    };

    if name == "isSemver" {
        return Ok(Value::Bool(parsed.is_some()));
    }
    parsed
        .map(|version| Value::Version(Arc::new(version)))
        .ok_or(Failure::Other("invalid semver; use the form 1.2.3"))
}

/// Strips the `v` prefix and leading zeros, and pads the version to three components.
fn normalized(text: &str) -> String {
    text.strip_prefix('v')
        .unwrap_or(text)
        .splitn(3, '.')
        .map(without_leading_zeros)
        .chain(["0", "0"])
        .take(3)
        .collect::<Vec<_>>()
        .join(".")
}

/// Strips each leading zero that is followed by a digit, so `007` becomes `7` and `0-rc1` is unchanged.
fn without_leading_zeros(mut part: &str) -> &str {
    while let Some(rest) = part.strip_prefix('0')
        && rest.starts_with(|next: char| next.is_ascii_digit())
    {
        part = rest;
    }
    part
}
