//! Prices and savings as a plan publishes them.

use std::borrow::Cow;
use std::fmt;
use std::iter::Sum;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Serialize, Serializer};

/// The number of published steps in one unit of the currency.
const SCALE: f64 = 10_000.0;

/// An hourly amount in the currency of the prices, rounded to four decimal places.
///
/// It is serialized as a string, such as `"0.0960"`, because the Kubernetes API conventions forbid floating-point
/// fields. Totals are computed from the rounded amounts, so that the published figures add up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct HourlyPrice(i64);

impl HourlyPrice {
    /// Rounds an amount as `{:.4}` does.
    pub fn new(amount: f64) -> Self {
        let scaled = amount * SCALE;

        // The product is rounded too, and can become a tie that the exact amount is not.
        let error = amount.mul_add(SCALE, -scaled);
        let is_tie = (scaled.fract().abs() - 0.5).abs() < f64::EPSILON;
        let corrected = if is_tie && error != 0.0 {
            scaled + 0.5_f64.copysign(error)
        } else {
            scaled
        };

        Self(corrected.round_ties_even() as i64)
    }

    pub fn as_f64(self) -> f64 {
        self.0 as f64 / SCALE
    }

    /// Returns how much this amount exceeds `other`, or zero if it is lower.
    #[must_use]
    pub fn saturating_sub(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0).max(0))
    }
}

impl Sum for HourlyPrice {
    fn sum<I: Iterator<Item = Self>>(amounts: I) -> Self {
        Self(amounts.fold(0, |sum, amount| sum.saturating_add(amount.0)))
    }
}

impl fmt::Display for HourlyPrice {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:.4}", self.as_f64())
    }
}

impl Serialize for HourlyPrice {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl JsonSchema for HourlyPrice {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        String::schema_name()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        String::json_schema(generator)
    }
}

#[cfg(test)]
mod tests;
