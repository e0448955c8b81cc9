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
    parts
        .iter()
        .flat_map(|words| (0..words.len()).filter_map(|index| mention(words, index)))
        .min_by_key(|(mention, _)| *mention)
        .map(|(_, hours)| hours)
}

/// A word, and the words around it.
struct WordContext<'a> {
    words: &'a [String],
    index: usize,
}

impl WordContext<'_> {
    fn word(&self) -> &str {
        &self.words[self.index]
    }

    /// Returns an earlier word, or an empty string if there is none.
    fn before(&self, distance: usize) -> &str {
        self.index
            .checked_sub(distance)
            .map_or("", |index| &self.words[index])
    }

    /// Returns a later word, or an empty string if there is none.
    fn after(&self, distance: usize) -> &str {
        self.words
            .get(self.index + distance)
            .map_or("", |word| word)
    }

    /// Returns whether any earlier word is one of `wanted`.
    fn follows_any(&self, wanted: &[&str]) -> bool {
        self.words[..self.index]
            .iter()
            .any(|word| wanted.contains(&word.as_str()))
    }

    /// Returns the number before the word, as in `30 days`, if it is a plausible number of periods.
    fn number(&self) -> Option<u16> {
        if self.word().ends_with("ly") {
            return None;
        }
        let number = self.before(1).parse().ok()?;
        matches!(number, 1..=1000 | 8760).then_some(number)
    }

    /// Returns whether a number before the word counts periods. It can also be a calendar year, or the end of a date or
    /// a region.
    fn can_be_counted(&self) -> bool {
        self.word().ends_with('s')
            || ["", "per", "for", "last"].contains(&self.before(2))
            || MONEY.contains(&self.before(2))
    }

    /// Returns whether the word is one of the two periods in a usage such as `7 days per week`.
    fn is_usage(&self) -> bool {
        let is_period = |word: &str| word_hours(word, true).is_some();
        (self.after(1) == "per" && is_period(self.after(2)))
            || (self.before(1) == "per" && is_period(self.before(2)))
    }
}

/// Returns how the word at `index` mentions the period of a price, and the hours of that period.
fn mention(words: &[String], index: usize) -> Option<(Mention, f64)> {
    let context = WordContext { words, index };
    let number = context.number();
    let count = if context.can_be_counted() {
        number
    } else {
        None
    };

    let distance_to_per = if count.is_some() { 2 } else { 1 };
    let follows_per = context.before(distance_to_per) == "per";
    let hours = word_hours(context.word(), follows_per || count.is_some())?;

    // In `30 day average`, the 30 days are the window of a statistic, not the period of the price.
    let is_window =
        number.is_some() && !follows_per && words.iter().any(|word| STATISTICS.contains(&&**word));
    let is_update_interval = context.follows_any(&["updated", "refreshed"]);
    let is_billing = context.follows_any(&["billed", "billing"]);
    if is_window || is_update_interval || (is_billing && hours < 1.0) {
        return None;
    }

    let mention = if is_billing || context.is_usage() {
        Mention::Indirect
    } else if follows_per {
        Mention::Rate
    } else if STATISTICS.contains(&context.after(1)) {
        Mention::Indirect
    } else {
        Mention::Plain
    };
    Some((mention, hours * f64::from(count.unwrap_or(1))))
}

/// Like [`hours`], but for text that is known to be a unit, so that `min` is not a minimum.
pub(super) fn unit_hours(unit: &str) -> Option<f64> {
    hours(unit).or_else(|| hours(&format!("/{unit}")))
}

/// Returns the hours of the period that a word denotes. An ambiguous word, such as `min`, needs `follows_per`.
fn word_hours(word: &str, follows_per: bool) -> Option<f64> {
    if let Some((_, hours)) = STEMS.iter().find(|(stem, _)| word.contains(stem)) {
        return Some(*hours);
    }

    // A name such as `priceperdayusd` has no separators.
    let (mut word, follows_per) = match word.rsplit_once("per") {
        Some((_, rest)) => (rest, true),
        None => (word, follows_per),
    };
    for affix in MONEY {
        word = word.trim_start_matches(affix).trim_end_matches(affix);
    }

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
        let is_camel_case = symbol.is_uppercase() && spaced.ends_with(char::is_lowercase);
        let follows_number = symbol.is_alphabetic() && spaced.ends_with(char::is_numeric);
        if is_camel_case || follows_number {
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
