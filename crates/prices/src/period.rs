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

const MONEY: [&str; 4] = ["price", "cost", "usd", "eur"];

const STATISTICS: [&str; 6] = ["average", "avg", "last", "max", "median", "min"];

/// How a text mentions a period, the most certain way first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Mention {
    /// `per hour`
    Rate,
    /// `hourly`
    Plain,
    /// `daily average` or `billed monthly`
    Indirect,
}

/// Returns the hours of the period that a text specifies.
pub(super) fn hours(text: &str) -> Option<f64> {
    let parts: Vec<Vec<String>> = text.replace("24/7", " ").split('(').map(words).collect();
    let mentions = parts
        .iter()
        .flat_map(|words| (0..words.len()).filter_map(|index| mention(words, index)));
    mentions
        .min_by_key(|(mention, _)| *mention)
        .map(|(_, hours)| hours)
}

/// Returns the period that the word at `index` gives to a price.
fn mention(words: &[String], index: usize) -> Option<(Mention, f64)> {
    let word = &*words[index];
    let before = |distance| {
        index
            .checked_sub(distance)
            .map_or("", |index| &words[index])
    };
    let after = |distance: usize| words.get(index + distance).map_or("", |word| word);
    let precedes = |wanted: &[&str]| words[..index].iter().any(|word| wanted.contains(&&**word));
    // A number can also be a calendar year, or the end of a date or a region.
    let can_count = word.ends_with('s')
        || ["", "per", "for", "last"].contains(&before(2))
        || MONEY.contains(&before(2));
    let number = before(1)
        .parse::<u16>()
        .ok()
        .filter(|number| matches!(number, 1..=1000 | 8760) && !word.ends_with("ly"));
    let count = number.filter(|_| can_count);
    let follows_per = before(1 + usize::from(count.is_some())) == "per";
    let hours = word_hours(word, follows_per || count.is_some())?;
    let is_billing = precedes(&["billed", "billing"]);
    // `30 day average` is a window, and `7 days per week` is the usage.
    let is_window =
        number.is_some() && !follows_per && words.iter().any(|word| STATISTICS.contains(&&**word));
    let is_usage = (after(1) == "per" && word_hours(after(2), true).is_some())
        || (before(1) == "per" && word_hours(before(2), true).is_some());
    if is_window || precedes(&["updated", "refreshed"]) || (is_billing && hours < 1.0) {
        return None;
    }
    let mention = match follows_per {
        _ if is_billing || is_usage => Mention::Indirect,
        true => Mention::Rate,
        false if STATISTICS.contains(&after(1)) => Mention::Indirect,
        false => Mention::Plain,
    };
    Some((mention, hours * f64::from(count.unwrap_or(1))))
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
    let (word, follows_per) = word
        .rsplit_once("per")
        .map_or((word, follows_per), |(_, rest)| (rest, true));
    let word = MONEY.iter().fold(word, |word, affix| {
        word.trim_start_matches(affix).trim_end_matches(affix)
    });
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

/// Splits a text into lowercase words, also in camel case and after a number. A slash becomes `per`.
pub(super) fn words(text: &str) -> Vec<String> {
    let mut spaced = String::new();
    for symbol in text.replace('/', " per ").chars() {
        if (symbol.is_uppercase() && spaced.ends_with(char::is_lowercase))
            || (symbol.is_alphabetic() && spaced.ends_with(char::is_numeric))
        {
            spaced.push(' ');
        }
        spaced.push(if symbol.is_alphanumeric() {
            symbol
        } else {
            ' '
        });
    }
    spaced.split_whitespace().map(str::to_lowercase).collect()
}
