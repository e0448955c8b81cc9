//! The savings below which a step is not worth its evictions.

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
