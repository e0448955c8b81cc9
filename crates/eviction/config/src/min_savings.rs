//! The value of `consolidation.minSavings` and `--min-savings`.

use std::str::FromStr;

/// The savings below which a step is not worth its evictions.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum MinSavingsConfig {
    /// An amount per hour, in the currency of the prices.
    PerHour(f64),
    /// A share of the price of the nodes that the step removes.
    Percent(f64),
}

impl FromStr for MinSavingsConfig {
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
