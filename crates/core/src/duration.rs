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

/// Parses a duration exactly like Go's `time.ParseDuration`. Returns `None` if Go would return an error.
///
/// Karpenter's `do-not-disrupt` annotation uses this format, and Karpenter ignores values that it cannot parse.
pub fn parse(text: &str) -> Option<SignedDuration> {
    let (negative, mut rest) = match text.as_bytes().first()? {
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
    // Go's durations are 64-bit nanoseconds.
    let nanos = i64::try_from(if negative {
        -i128::try_from(total).ok()?
    } else {
        i128::try_from(total).ok()?
    })
    .ok()?;
    Some(SignedDuration::from_nanos(nanos))
}

/// Parses the first number and its unit. Returns the nanoseconds and the remaining text.
fn parse_component(text: &str) -> Option<(u128, &str)> {
    let (whole, after) = split_digits(text);
    let (fraction, after) = match after.strip_prefix('.') {
        Some(after) => split_digits(after),
        None => ("", after),
    };
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let end = after
        .find(|symbol: char| symbol == '.' || symbol.is_ascii_digit())
        .unwrap_or(after.len());
    let (unit, after) = after.split_at(end);
    let scale: u128 = match unit {
        "ns" => 1,
        "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
        "ms" => 1_000_000,
        "s" => 1_000_000_000,
        "m" => 60 * 1_000_000_000,
        "h" => 3_600 * 1_000_000_000,
        _ => return None,
    };
    let whole: u128 = if whole.is_empty() {
        0
    } else {
        whole.parse().ok()?
    };
    // An hour has fewer than 10^13 ns: digits after the eighteenth cannot matter.
    let fraction = &fraction[..fraction.len().min(18)];
    let fraction_nanos = if fraction.is_empty() {
        0
    } else {
        fraction.parse::<u128>().ok()? * scale / 10_u128.pow(u32::try_from(fraction.len()).ok()?)
    };
    Some((
        whole.checked_mul(scale)?.checked_add(fraction_nanos)?,
        after,
    ))
}

fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(
        text.find(|symbol: char| !symbol.is_ascii_digit())
            .unwrap_or(text.len()),
    )
}

#[cfg(test)]
mod tests;
