//! A count that is either absolute or relative to a total, as in PodDisruptionBudgets, NodePool budgets and rollouts.

use std::fmt;

/// A non-negative integer or percentage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntOrPercent {
    Int(u32),
    /// Can exceed 100.
    Percent(u32),
}

impl IntOrPercent {
    /// Parses a number or a percentage, such as `3` or `25%`.
    pub fn parse(text: &str) -> Option<Self> {
        Self::parse_percent(text).or_else(|| parse_digits(text).map(Self::Int))
    }

    /// Parses the string form of a Kubernetes `IntOrString`, which must be a percentage.
    pub fn parse_percent(text: &str) -> Option<Self> {
        parse_digits(text.strip_suffix('%')?).map(Self::Percent)
    }

    /// Converts the integer form of a Kubernetes `IntOrString`. Returns `None` if it is negative.
    pub fn from_int(count: i32) -> Option<Self> {
        u32::try_from(count).ok().map(Self::Int)
    }

    /// Returns whether the count is 0 for every total.
    pub fn is_zero(self) -> bool {
        matches!(self, Self::Int(0) | Self::Percent(0))
    }

    /// Returns the count, with a percentage of `total` rounded up.
    pub fn round_up(self, total: u32) -> u32 {
        self.resolve(total, u64::div_ceil)
    }

    /// Returns the count, with a percentage of `total` rounded down.
    pub fn round_down(self, total: u32) -> u32 {
        self.resolve(total, u64::div_euclid)
    }

    fn resolve(self, total: u32, divide: fn(u64, u64) -> u64) -> u32 {
        match self {
            Self::Int(count) => count,
            Self::Percent(percent) => {
                let count = divide(u64::from(percent) * u64::from(total), 100);
                u32::try_from(count).unwrap_or(u32::MAX)
            }
        }
    }
}

impl fmt::Display for IntOrPercent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Int(count) => write!(f, "{count}"),
            Self::Percent(percent) => write!(f, "{percent}%"),
        }
    }
}

/// `str::parse` alone would also accept a sign.
fn parse_digits(text: &str) -> Option<u32> {
    if !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    text.parse().ok()
}

#[cfg(test)]
mod tests;
