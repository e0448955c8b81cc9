//! Parses and converts durations.

use jiff::SignedDuration;

/// The default of `terminationGracePeriodSeconds`.
pub const DEFAULT_GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(30);

/// Returns a pod's grace period, given its `terminationGracePeriodSeconds`.
pub fn grace_period(seconds: Option<i64>) -> SignedDuration {
    seconds.map_or(DEFAULT_GRACE_PERIOD, SignedDuration::from_secs)
}

/// Clamps `seconds` to the range of `u32`.
pub fn saturating_seconds(seconds: i64) -> u32 {
    u32::try_from(seconds.max(0)).unwrap_or(u32::MAX)
}

/// Parses a duration in the format of Go's `time.ParseDuration`. Returns `None` if Go would return an error.
///
/// Karpenter's `do-not-disrupt` annotation uses this format, and Karpenter ignores values that it cannot parse.
pub fn parse(text: &str) -> Option<SignedDuration> {
    let (is_negative, mut rest) = match text.as_bytes().first()? {
        b'-' => (true, &text[1..]),
        b'+' => (false, &text[1..]),
        _ => (false, text),
    };
    if rest == "0" {
        return Some(SignedDuration::ZERO);
    }
    if rest.is_empty() {
        return None;
    }

    let mut total: u128 = 0;
    while !rest.is_empty() {
        let (nanos, remaining) = parse_component(rest)?;
        total = total.checked_add(nanos)?;
        rest = remaining;
    }

    let magnitude = i128::try_from(total).ok()?;
    let signed = if is_negative { -magnitude } else { magnitude };
    // Go's durations are 64-bit nanoseconds.
    let nanos = i64::try_from(signed).ok()?;
    Some(SignedDuration::from_nanos(nanos))
}

/// Parses the first number and its unit. Returns the nanoseconds and the remaining text.
fn parse_component(text: &str) -> Option<(u128, &str)> {
    let (whole, rest) = split_digits(text);
    let (fraction, rest) = match rest.strip_prefix('.') {
        Some(after_point) => split_digits(after_point),
        None => ("", rest),
    };
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }

    let unit_end = rest
        .find(|symbol: char| symbol == '.' || symbol.is_ascii_digit())
        .unwrap_or(rest.len());
    let (unit, rest) = rest.split_at(unit_end);
    let scale = nanos_per_unit(unit)?;

    let whole_nanos = parse_digits(whole)?.checked_mul(scale)?;
    // An hour has fewer than 10^13 ns: digits after the eighteenth cannot matter.
    let fraction = &fraction[..fraction.len().min(18)];
    let fraction_nanos = parse_digits(fraction)? * scale / 10_u128.pow(fraction.len() as u32);
    let nanos = whole_nanos.checked_add(fraction_nanos)?;
    Some((nanos, rest))
}

fn nanos_per_unit(unit: &str) -> Option<u128> {
    match unit {
        "ns" => Some(1),
        "us" | "\u{b5}s" | "\u{3bc}s" => Some(1_000),
        "ms" => Some(1_000_000),
        "s" => Some(1_000_000_000),
        "m" => Some(60 * 1_000_000_000),
        "h" => Some(3_600 * 1_000_000_000),
        _ => None,
    }
}

/// Parses the digits on one side of the decimal point. They can be omitted, as in `.5s` and `5.s`.
fn parse_digits(digits: &str) -> Option<u128> {
    if digits.is_empty() {
        return Some(0);
    }
    digits.parse().ok()
}

/// Splits the text after its leading digits.
fn split_digits(text: &str) -> (&str, &str) {
    let end = text
        .find(|symbol: char| !symbol.is_ascii_digit())
        .unwrap_or(text.len());
    text.split_at(end)
}

#[cfg(test)]
mod tests;
