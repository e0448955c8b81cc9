//! The savings below which a step is not worth its evictions.

use std::fmt;
use std::str::FromStr;

/// Smaller savings are printed as 0.
const SMALLEST: f64 = 0.000_05;

/// The minimum savings of a step of the target.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum MinSavings {
    /// An amount per hour, in the currency of the prices.
    PerHour(f64),
    /// A share of the price of the nodes that the step removes.
    Percent(f64),
}

impl MinSavings {
    /// Returns whether these savings justify removing nodes with this total price.
    pub fn is_met(self, savings: f64, removed_price: f64) -> bool {
        let minimum = match self {
            Self::PerHour(amount) => amount,
            Self::Percent(percent) => removed_price * percent / 100.0,
        };
        // Sums of prices are inexact.
        savings >= SMALLEST.max(minimum - 1e-9)
    }

    /// Formats the minimum with its unit.
    pub fn describe(self) -> String {
        match self {
            Self::PerHour(amount) => format!("{amount} per hour"),
            Self::Percent(percent) => format!("{percent}% of the removed nodes' price"),
        }
    }
}

impl Default for MinSavings {
    fn default() -> Self {
        Self::PerHour(0.0)
    }
}

impl FromStr for MinSavings {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = match text.trim().strip_suffix('%') {
            Some(percent) => parse_non_negative(percent)
                .filter(|percent| *percent <= 100.0)
                .map(Self::Percent),
            None => parse_non_negative(text).map(Self::PerHour),
        };

        parsed.ok_or_else(|| {
            format!(
                "expected an amount per hour, such as 0.05, or a percentage up to 100, such as 5%, but got {text:?}"
            )
        })
    }
}

/// Parses a finite number that is not negative.
fn parse_non_negative(text: &str) -> Option<f64> {
    let number: f64 = text.trim().parse().ok()?;
    (number.is_finite() && number >= 0.0).then_some(number)
}

impl fmt::Display for MinSavings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PerHour(amount) => write!(formatter, "{amount}"),
            Self::Percent(percent) => write!(formatter, "{percent}%"),
        }
    }
}
