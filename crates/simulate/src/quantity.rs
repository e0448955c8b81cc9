//! Amounts of resources, as Kubernetes writes them (`k8s.io/apimachinery/pkg/api/resource`).

use std::fmt;
use std::ops::{Add, AddAssign, Sub, SubAssign};

/// An amount of a resource, in thousandths: a finer part is rounded up, as the scheduler does with CPU, and what is larger
/// than any machine stays at the largest amount.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Quantity(i64);

/// The text of an amount says none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParseQuantityError;

impl fmt::Display for ParseQuantityError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no amount of a resource; write one like 500m, 2 or 1Gi")
    }
}

impl std::error::Error for ParseQuantityError {}

impl Quantity {
    /// None.
    pub const ZERO: Self = Self(0);

    /// So many thousandths.
    pub const fn from_milli(milli: i64) -> Self {
        Self(milli)
    }

    /// So many whole ones.
    pub const fn from_units(units: i64) -> Self {
        Self(units.saturating_mul(1000))
    }

    /// How many thousandths.
    pub const fn milli(self) -> i64 {
        self.0
    }

    /// How many whole ones, a part of one rounded up.
    pub const fn units(self) -> i64 {
        self.0.div_euclid(1000) + if self.0.rem_euclid(1000) == 0 { 0 } else { 1 }
    }

    /// Reads `500m`, `2`, `1.5Gi`, `1e3`.
    ///
    /// # Errors
    /// Where Kubernetes reads no amount there either.
    pub fn parse(text: &str) -> Result<Self, ParseQuantityError> {
        let (negative, rest) = match text.as_bytes().first() {
            Some(b'-') => (true, &text[1..]),
            Some(b'+') => (false, &text[1..]),
            _ => (false, text),
        };
        let end = rest.find(|symbol: char| symbol != '.' && !symbol.is_ascii_digit()).unwrap_or(rest.len());
        let (number, suffix) = rest.split_at(end);
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if fraction.contains('.') || (whole.is_empty() && fraction.is_empty()) {
            return Err(ParseQuantityError);
        }
        let scale = Scale::parse(suffix).ok_or(ParseQuantityError)?;
        let milli = scale.milli(whole, fraction);
        Ok(Self(if negative { milli.saturating_neg() } else { milli }))
    }
}

/// By what a number is multiplied.
#[derive(Clone, Copy)]
enum Scale {
    /// Two to this power.
    Binary(u32),
    /// Ten to this power.
    Decimal(i32),
}

impl Scale {
    fn parse(suffix: &str) -> Option<Self> {
        Some(match suffix {
            "" => Self::Decimal(0),
            "n" => Self::Decimal(-9),
            "u" => Self::Decimal(-6),
            "m" => Self::Decimal(-3),
            "k" => Self::Decimal(3),
            "M" => Self::Decimal(6),
            "G" => Self::Decimal(9),
            "T" => Self::Decimal(12),
            "P" => Self::Decimal(15),
            "E" => Self::Decimal(18),
            "Ki" => Self::Binary(10),
            "Mi" => Self::Binary(20),
            "Gi" => Self::Binary(30),
            "Ti" => Self::Binary(40),
            "Pi" => Self::Binary(50),
            "Ei" => Self::Binary(60),
            exponent => Self::Decimal(exponent.strip_prefix(['e', 'E'])?.parse().ok()?),
        })
    }

    /// The number times this, in thousandths rounded up.
    fn milli(self, whole: &str, fraction: &str) -> i64 {
        // More digits than these are beyond the largest machine, or below the smallest part.
        let fraction = &fraction[..fraction.len().min(18)];
        let digits = format!("{whole}{fraction}");
        let digits = digits.trim_start_matches('0');
        if digits.is_empty() {
            return 0;
        }
        let Ok(value) = digits.parse::<u128>() else { return i64::MAX };
        let places = i32::try_from(fraction.len()).unwrap_or(0);
        let (factor, power) = match self {
            Self::Binary(bits) => (1_u128 << bits, 3 - places),
            Self::Decimal(power) => (1, power.saturating_add(3 - places)),
        };
        let Some(value) = value.checked_mul(factor) else { return i64::MAX };
        let ten = |power: i32| 10_u128.checked_pow(power.unsigned_abs());
        let milli = if power >= 0 {
            ten(power).and_then(|factor| value.checked_mul(factor))
        } else {
            Some(ten(power).map_or(1, |divisor| value.div_ceil(divisor)))
        };
        milli.and_then(|milli| i64::try_from(milli).ok()).unwrap_or(i64::MAX)
    }
}

impl fmt::Display for Quantity {
    /// As Kubernetes reads it back, in whole ones where it can be.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 % 1000 == 0 { write!(f, "{}", self.0 / 1000) } else { write!(f, "{}m", self.0) }
    }
}

/// An amount of a resource for a sentence: many bytes in whole Mi, so that two amounts can be compared.
pub(crate) fn humanize(resource: &str, milli: i64) -> String {
    let quantity = Quantity::from_milli(milli);
    if is_in_bytes(resource) && quantity.units() >= 1 << 20 {
        format!("{}Mi", quantity.units() >> 20)
    } else {
        quantity.to_string()
    }
}

/// An amount of a resource as Kubernetes writes it: bytes in the largest unit that keeps them whole.
pub(crate) fn exactly(resource: &str, milli: i64) -> String {
    let quantity = Quantity::from_milli(milli);
    let is_whole = |bits: u32| is_in_bytes(resource) && milli > 0 && milli % (1000 << bits) == 0;
    match [(40, "Ti"), (30, "Gi"), (20, "Mi"), (10, "Ki")].into_iter().find(|(bits, _)| is_whole(*bits)) {
        Some((bits, unit)) => format!("{}{unit}", quantity.units() >> bits),
        None => quantity.to_string(),
    }
}

fn is_in_bytes(resource: &str) -> bool {
    ["memory", "storage", "hugepages"].iter().any(|word| resource.contains(word))
}

impl Add for Quantity {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }
}

impl AddAssign for Quantity {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Sub for Quantity {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }
}

impl SubAssign for Quantity {
    fn sub_assign(&mut self, other: Self) {
        *self = *self - other;
    }
}

#[cfg(test)]
mod tests;
