//! CEL values and their comparison.

use std::cmp::Ordering;
use std::sync::Arc;

use belay_objects::Quantity;
use regex::Regex;
use semver::Version;

use super::Failure;
use super::budget::Budget;

pub(super) type Outcome = Result<Value, Failure>;

/// A device's `attributes` or `capacity` map.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Table {
    Attributes,
    Capacity,
}

#[derive(Clone, Debug)]
pub(crate) enum Value {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    Text(Arc<str>),
    List(Arc<[Value]>),
    Map(Arc<[(Value, Value)]>),
    Optional(Option<Arc<Value>>),
    Quantity(Quantity),
    Version(Arc<Version>),
    Type(&'static str),
    /// A regular expression literal, compiled once.
    Pattern(Arc<Regex>),
    /// `device`. This variant and the next two are lazy: only the accessed fields are read.
    Device,
    /// `device.attributes`, `device.capacity`.
    Domains(Table),
    /// `device.attributes["gpu.example.com"]`.
    Domain(Table, Arc<str>),
}

impl Value {
    pub(crate) fn text(text: &str) -> Self {
        Self::Text(text.into())
    }

    pub(super) fn optional(value: Option<Self>) -> Self {
        Self::Optional(value.map(Arc::new))
    }

    pub(super) fn count(count: usize) -> Self {
        Self::Int(count as i64)
    }

    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null_type",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Uint(_) => "uint",
            Self::Double(_) => "double",
            Self::Text(_) | Self::Pattern(_) => "string",
            Self::List(_) => "list",
            Self::Map(_) | Self::Device | Self::Domains(_) | Self::Domain(..) => "map",
            Self::Optional(_) => "optional_type",
            Self::Quantity(_) => "quantity",
            Self::Version(_) => "semver",
            Self::Type(_) => "type",
        }
    }

    /// Returns the cost of one pass over the value, excluding nested values.
    pub(super) fn weight(&self) -> usize {
        match self {
            Self::Text(text) => Budget::string_cost(text.len()),
            Self::Version(version) => Budget::string_cost(version.pre.len()),
            Self::List(items) => items.len(),
            Self::Map(entries) => entries.len(),
            _ => 0,
        }
    }

    /// Compares values as `<` does. Numbers of different types are comparable.
    pub(super) fn order(&self, other: &Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Bool(one), Self::Bool(other)) => Some(one.cmp(other)),
            (Self::Text(one), Self::Text(other)) => Some(one.cmp(other)),
            (Self::Double(one), Self::Double(other)) => one.partial_cmp(other),
            (Self::Double(one), other) => one.partial_cmp(&(other.as_integer()? as f64)),
            (one, Self::Double(other)) => (one.as_integer()? as f64).partial_cmp(other),
            (one, other) => Some(one.as_integer()?.cmp(&other.as_integer()?)),
        }
    }

    fn as_integer(&self) -> Option<i128> {
        match self {
            Self::Int(number) => Some(i128::from(*number)),
            Self::Uint(number) => Some(i128::from(*number)),
            _ => None,
        }
    }

    /// Returns whether two values are equal. Values of different types are never equal, except for numbers.
    pub(super) fn equals(&self, other: &Self, budget: &mut Budget) -> Result<bool, Failure> {
        budget.spend(1)?;

        Ok(match (self, other) {
            (Self::Null, Self::Null) | (Self::Optional(None), Self::Optional(None)) => true,
            (Self::Optional(Some(one)), Self::Optional(Some(other))) => {
                one.equals(other, budget)?
            }
            (Self::Quantity(one), Self::Quantity(other)) => one == other,
            (Self::Version(one), Self::Version(other)) => one.cmp_precedence(other).is_eq(),
            (Self::Type(one), Self::Type(other)) => one == other,
            (Self::List(one), Self::List(other)) if one.len() == other.len() => {
                for (one, other) in one.iter().zip(other.iter()) {
                    if !one.equals(other, budget)? {
                        return Ok(false);
                    }
                }
                true
            }
            (Self::Map(one), Self::Map(other)) if one.len() == other.len() => {
                for (key, value) in one.iter() {
                    let other_keys = other.iter().map(|(key, _)| key);
                    let Some(index) = key.position(other_keys, budget)? else {
                        return Ok(false);
                    };
                    if !value.equals(&other[index].1, budget)? {
                        return Ok(false);
                    }
                }
                true
            }
            (one, other) => one.order(other) == Some(Ordering::Equal),
        })
    }

    /// Returns the index of the first equal value in `among`.
    pub(super) fn position<'a>(
        &self,
        among: impl IntoIterator<Item = &'a Self>,
        budget: &mut Budget,
    ) -> Result<Option<usize>, Failure> {
        for (index, other) in among.into_iter().enumerate() {
            if self.equals(other, budget)? {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }
}
