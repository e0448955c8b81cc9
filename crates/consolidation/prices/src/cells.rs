//! Parses the cells of a price table.

use belay_objects::Quantity;

use super::period;

pub(super) const ON_DEMAND: &str = "on-demand";
pub(super) const SPOT: &str = "spot";

/// The normalized starts of the names of Linux distributions that have no license fee.
const FREE_DISTRIBUTIONS: [&str; 12] = [
    "al2",
    "amazonlinux",
    "azurelinux",
    "bottlerocket",
    "centos",
    "containeroptimized",
    "cos",
    "debian",
    "flatcar",
    "rocky",
    "talos",
    "ubuntu",
];

/// The characters other than a point and a comma that can separate thousands.
const THOUSANDS_SEPARATORS: [char; 5] = [' ', '\u{a0}', '\u{202f}', '\'', '’'];

/// Returns the letters and digits of a text, in lowercase.
pub(super) fn normalize(text: &str) -> String {
    text.chars()
        .filter(|symbol| symbol.is_alphanumeric())
        .flat_map(char::to_lowercase)
        .collect()
}

/// Returns the value of `karpenter.sh/capacity-type` for any of the usual spellings.
pub(super) fn capacity_type(cell: &str) -> Option<&'static str> {
    match &*normalize(cell) {
        "ondemand" | "od" | "regular" | "normal" | "standard" | "payasyougo" | "payg" => {
            Some(ON_DEMAND)
        }
        "spot" | "preemptible" => Some(SPOT),
        "reserved" => Some("reserved"),
        _ => None,
    }
}

/// Returns whether a unit refers to a part of an instance, as `vCPU-hour` does.
pub(super) fn is_per_resource(unit: &str) -> bool {
    const RESOURCES: [&str; 3] = ["cpu", "core", "gpu"];
    let name = normalize(unit);
    if period::unit_hours(unit).is_some() {
        return RESOURCES.iter().any(|word| name.contains(word));
    }

    // A business unit can have a name such as `Core Platform`.
    let singular = name.trim_end_matches('s');
    RESOURCES.iter().any(|word| singular.ends_with(word))
}

/// Returns whether a cell for the operating system is empty, or specifies Linux without a distribution or SQL Server.
pub(super) fn is_plain_linux(cell: &str) -> bool {
    let os = normalize(cell);
    os.is_empty() || (os.starts_with("linux") && !os.contains("withsql"))
}

/// Returns whether a cell specifies a Linux distribution that has no license fee.
pub(super) fn is_free_distribution(cell: &str) -> bool {
    let os = normalize(cell);
    let is_paid_edition = os.contains("pro") || os.contains("sql");
    !is_paid_edition && FREE_DISTRIBUTIONS.iter().any(|name| os.starts_with(name))
}

/// Returns the name of an instance type. Restores the lowercase names of AWS and Google Cloud, which a spreadsheet can
/// capitalize.
pub(super) fn type_name(cell: &str) -> String {
    let lowercase = cell.to_lowercase();
    if belay_objects::InstanceType::cpus_from_name(&lowercase).is_some() {
        lowercase
    } else {
        cell.to_owned()
    }
}

/// Returns whether a cell states that there is no price.
pub(super) fn is_blank(cell: &str) -> bool {
    matches!(
        &*normalize(cell),
        "" | "unavailable" | "na" | "none" | "null" | "nan" | "notavailable"
    )
}

/// A price as it is written.
pub(super) struct Price {
    number: String,
    /// The period that the price is for.
    pub(super) hours: f64,
}

impl Price {
    /// Parses a price such as `0.096`, `0,096 €` or `$70.08 monthly`. `hours` is the period of a price without a unit.
    pub(super) fn parse(cell: &str, hours: f64) -> Option<Self> {
        let start =
            cell.find(|symbol: char| symbol.is_ascii_digit() || symbol == '.' || symbol == ',')?;
        let (before, rest) = cell.split_at(start);
        let last_digit = rest.rfind(|symbol: char| symbol.is_ascii_digit())?;
        let (number, after) = rest.split_at(last_digit + 1);

        let is_negative = before.contains(['-', '−', '(']) || after.starts_with('-');
        let is_other_amount =
            is_scaled(after) || cell.contains(['%', '¢']) || is_per_resource(after);
        if is_negative || is_other_amount || !is_currency_or_empty(before) {
            return None;
        }

        let hours = if is_currency_or_empty(after) {
            hours
        } else {
            period::unit_hours(after)?
        };
        Some(Self {
            number: number.replace(THOUSANDS_SEPARATORS, ""),
            hours,
        })
    }

    /// Returns the separator of a number such as `1.180`, which can be a decimal mark or separate thousands.
    pub(super) fn ambiguous_separator(&self) -> Option<char> {
        // An hourly price is too small for thousands.
        if self.hours <= 1.0 {
            return None;
        }

        ['.', ','].into_iter().find(|&separator| {
            is_grouped(&self.number, separator) && self.number.matches(separator).count() == 1
        })
    }

    /// Returns the decimal mark, if the number itself determines it.
    pub(super) fn decimal_mark(&self) -> Option<char> {
        let last = self.number.chars().rfind(|symbol| ".,".contains(*symbol))?;
        if self.ambiguous_separator().is_some() {
            return None;
        }

        let is_repeated = self.number.matches(last).count() > 1;
        Some(if is_repeated {
            other_separator(last)
        } else {
            last
        })
    }

    /// Returns the price per hour. `default_mark` is the decimal mark of an ambiguous number.
    pub(super) fn per_hour(&self, default_mark: char) -> Option<f64> {
        let mark = self.decimal_mark().unwrap_or(default_mark);
        let price = decimal(&self.number, mark)? / self.hours;
        price.is_finite().then_some(price)
    }
}

/// Returns whether a text has only symbols, such as `$`, or the code of a currency.
fn is_currency_or_empty(text: &str) -> bool {
    matches!(normalize(text).as_str(), "" | "usd" | "us" | "eur" | "gbp")
}

/// Returns whether the text after a number makes it thousands or cents.
fn is_scaled(suffix: &str) -> bool {
    period::words(suffix)
        .first()
        .is_some_and(|word| matches!(word.as_str(), "k" | "ct" | "cent" | "cents"))
}

/// Returns a comma for a point, and a point for a comma.
pub(super) fn other_separator(separator: char) -> char {
    if separator == '.' { ',' } else { '.' }
}

/// Returns whether a text is a whole number whose thousands are separated by `separator`. Indian numbers have inner
/// groups of two digits.
fn is_grouped(text: &str, separator: char) -> bool {
    let is_group = |group: &str| {
        (1..=3).contains(&group.len()) && group.bytes().all(|byte| byte.is_ascii_digit())
    };
    let has_thousands = text
        .rsplit_once(separator)
        .is_some_and(|(_, last)| last.len() == 3);
    has_thousands && !text.starts_with('0') && text.split(separator).all(is_group)
}

/// Parses a number with this decimal mark.
fn decimal(text: &str, mark: char) -> Option<f64> {
    let separator = other_separator(mark);
    let whole = text.split(mark).next()?;
    if text.contains(separator) && !is_grouped(whole, separator) {
        return None;
    }
    text.replace(separator, "").replace(mark, ".").parse().ok()
}

/// Splits a cell such as `16 GiB` into a positive number and its normalized unit.
fn amount(cell: &str) -> Option<(f64, String)> {
    let end = cell
        .find(|symbol: char| !symbol.is_ascii_digit() && !".,".contains(symbol))
        .unwrap_or(cell.len());
    let (digits, unit) = cell.split_at(end);

    let number = decimal(digits, '.').or_else(|| decimal(digits, ','))?;
    (number > 0.0).then(|| (number, normalize(unit)))
}

/// Parses a number of vCPUs such as `4`, `4 vCPUs` or `4000m`.
pub(super) fn cpus(cell: &str) -> Option<Quantity> {
    let (number, unit) = amount(cell)?;
    let millicores = if unit == "m" { number } else { number * 1000.0 };
    Some(Quantity::from_milli(millicores as i64))
}

/// Parses an amount of memory. Providers write GB for GiB. Without a unit in the cell, the unit is the one that gives a
/// plausible amount for `cpus`. A normalized `column` name that ends with `mib` or `mb` rules out GiB.
pub(super) fn memory(cell: &str, column: &str, cpus: Quantity) -> Option<Quantity> {
    let (number, unit) = amount(cell)?;
    let per_cpu = number / cpus.units().max(1) as f64;

    let mebibytes = match unit.chars().next() {
        Some('t') => number * 1_048_576.0,
        Some('g') => number * 1024.0,
        Some('m') => number,
        Some('k') => number / 1024.0,
        Some(_) => return None,
        None if per_cpu > 1e6 => number / 1_048_576.0,
        None if column.ends_with("mib") || column.ends_with("mb") || per_cpu > 200.0 => number,
        None => number * 1024.0,
    };

    Some(Quantity::from_units(i64::from(mebibytes as u32) << 20))
}

/// Returns the value of `kubernetes.io/arch` that a cell mentions.
pub(super) fn architecture(cell: &str) -> Option<&'static str> {
    let names = [
        ("arm64", "arm64"),
        ("aarch64", "arm64"),
        ("amd64", "amd64"),
        ("x8664", "amd64"),
        ("x64", "amd64"),
    ];
    let cell = normalize(cell);
    names
        .into_iter()
        .find(|(name, _)| cell.contains(name))
        .map(|(_, architecture)| architecture)
}

/// Returns how much a text looks like the name of an instance type, as opposed to a region.
pub(super) fn type_likeness(text: &str) -> u8 {
    if belay_objects::InstanceType::cpus_from_name(text).is_some() {
        3
    } else if text.contains(['.', '_']) {
        2
    } else {
        let directions = [
            "east", "west", "north", "south", "central", "europe", "asia",
        ];
        u8::from(!directions.iter().any(|word| text.contains(word)))
    }
}
