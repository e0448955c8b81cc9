//! Reads the period of a price from a column name or a unit.

/// The hours in a month, as the price calculators of AWS, Azure and Google Cloud count them.
pub(super) const MONTH: f64 = 730.0;

const YEAR: f64 = 12.0 * MONTH;

/// Stems that specify a period anywhere in a word, as in `monthlycost`.
const STEMS: [(&str, f64); 7] = [
    ("hour", 1.0),
    ("month", MONTH),
    ("annu", YEAR),
    ("year", YEAR),
    ("quarter", 3.0 * MONTH),
    ("week", 168.0),
    ("daily", 24.0),
];

/// Returns the hours of the period that a text specifies. A remark in parentheses is used only if the text before it
/// has no period.
pub(super) fn hours(text: &str) -> Option<f64> {
    text.split('(').find_map(|part| {
        let words = words(part);
        let has = |wanted: &[&str]| words.iter().any(|word| wanted.contains(&&**word));
        let periods = words.iter().enumerate().filter_map(|(index, word)| {
            let before = &words[..index];
            let count = before.last().and_then(|word| word.parse::<u16>().ok());
            // A larger number is a calendar year.
            let count = count.filter(|count| matches!(count, 1..=1000 | 8760) && !word.ends_with("ly"));
            let follows_per = before.iter().rev().nth(usize::from(count.is_some())).is_some_and(|word| word == "per");
            let hours = word_hours(word, follows_per)?;
            // In `30 day average` and `billed per second`, the period is not that of the price.
            let is_window = count.is_some() && !follows_per && has(&["average", "avg", "last", "max", "median", "min"]);
            if is_window || (hours < 1.0 && has(&["billed", "billing"])) {
                return None;
            }
            Some((!follows_per, hours * f64::from(count.unwrap_or(1))))
        });
        periods.min_by_key(|(lacks_per, _)| *lacks_per).map(|(_, hours)| hours)
    })
}

/// Like [`hours`], but for text that is known to be a unit, so that `min` is not a minimum.
pub(super) fn unit_hours(unit: &str) -> Option<f64> {
    hours(unit).or_else(|| hours(&format!("/{unit}")))
}

fn word_hours(word: &str, follows_per: bool) -> Option<f64> {
    if let Some((_, hours)) = STEMS.iter().find(|(stem, _)| word.contains(stem)) {
        return Some(*hours);
    }
    // A name such as `priceperdayusd` has no separators.
    let (word, follows_per) = word.rsplit_once("per").map_or((word, follows_per), |(_, rest)| (rest, true));
    let word = ["price", "cost", "usd", "eur"]
        .iter()
        .fold(word, |word, affix| word.trim_start_matches(affix).trim_end_matches(affix));
    match (word, follows_per) {
        ("s" | "sec" | "second" | "seconds", true) => Some(1.0 / 3600.0),
        ("minute", _) | ("min" | "minutes", true) => Some(1.0 / 60.0),
        ("hr" | "hrs", _) | ("h", true) => Some(1.0),
        ("day", _) | ("d" | "days", true) => Some(24.0),
        ("wk", _) => Some(168.0),
        ("mo" | "mth", _) | ("mon", true) => Some(MONTH),
        ("yr", _) | ("y", true) => Some(YEAR),
        _ => None,
    }
}

/// Splits a text into lowercase words, also at the capitals of camel case. A slash becomes `per`.
pub(super) fn words(text: &str) -> Vec<String> {
    let mut spaced = String::new();
    for symbol in text.replace('/', " per ").chars() {
        if symbol.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(if symbol.is_alphanumeric() { symbol } else { ' ' });
    }
    spaced.split_whitespace().map(str::to_lowercase).collect()
}
