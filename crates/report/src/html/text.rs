//! Texts of a page: what is written so far, users' words that stay words, counts and amounts.

use std::fmt::{self, Write as _};

use crate::page::is_invisible;

use belay_simulate::{Amounts, Quantity};

/// What is written so far.
#[derive(Debug, Default)]
pub(super) struct Html(String);

impl Html {
    /// Writes it as it is: what comes from outside goes in as [`Text`].
    pub(super) fn add(&mut self, markup: fmt::Arguments<'_>) {
        // A string takes everything.
        let _ = self.0.write_fmt(markup);
    }

    /// Begins a table with these columns; its rows follow. The first so many are of names, which may be long.
    pub(super) fn table(&mut self, names: &[&str], others: &[&str]) {
        self.add(format_args!("<table>\n<thead><tr>"));
        for column in names {
            self.add(format_args!("<th scope=\"col\" class=\"name\">{column}"));
        }
        for column in others {
            self.add(format_args!("<th scope=\"col\">{column}"));
        }
        self.add(format_args!("\n<tbody>\n"));
    }

    pub(super) fn text(&self) -> &str {
        &self.0
    }
}

/// Somebody's text as text, in elements and in quoted attributes. What cannot be seen, or turns the direction of what
/// follows, is shown instead of obeyed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Text<'a>(pub(super) &'a str);

impl fmt::Display for Text<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for letter in self.0.chars() {
            match letter {
                '&' => f.write_str("&amp;")?,
                '<' => f.write_str("&lt;")?,
                '>' => f.write_str("&gt;")?,
                '"' => f.write_str("&quot;")?,
                '\'' => f.write_str("&#39;")?,
                _ if is_invisible(letter) => write!(f, "{}", letter.escape_unicode())?,
                _ => f.write_char(letter)?,
            }
        }
        Ok(())
    }
}

/// `1 node`, `2 nodes`, `10,000 nodes`.
pub(super) fn counted(count: usize, one: &str, several: &str) -> String {
    format!("{} {}", number(count), if count == 1 { one } else { several })
}

/// With commas between thousands.
pub(super) fn number(count: usize) -> String {
    let digits = count.to_string();
    let mut text = String::new();
    for (place, digit) in digits.char_indices() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// The first of them, and how many more there are.
pub(super) fn some_of(names: &[String], most: usize, what: &str) -> String {
    match names.len().saturating_sub(most) {
        0 => names.join(", "),
        more => format!("{} and {} more {what}", names[..most].join(", "), number(more)),
    }
}

/// A number of cores, without the word: `0.25`, `4`.
pub(super) fn cores(amount: Quantity) -> String {
    let text = format!("{:.3}", amount.milli() as f64 / 1000.0);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// `512 MiB`, `3.5 GiB`.
pub(super) fn memory(amount: Quantity) -> String {
    const MEBIBYTE: f64 = 1_048_576.0;
    let mebibytes = amount.milli() as f64 / 1000.0 / MEBIBYTE;
    if mebibytes < 1024.0 { format!("{mebibytes:.0} MiB") } else { format!("{:.1} GiB", mebibytes / 1024.0) }
}

/// Both, for people: `0.25 CPU, 512 MiB`.
pub(super) fn amounts(amounts: Amounts) -> String {
    format!("{} CPU, {}", cores(amounts.cpu), memory(amounts.memory))
}

/// Together.
pub(super) fn sum(all: impl IntoIterator<Item = Amounts>) -> Amounts {
    all.into_iter()
        .fold(Amounts::default(), |sum, one| Amounts { cpu: sum.cpu + one.cpu, memory: sum.memory + one.memory })
}

/// How much of a whole it is, rounded.
pub(super) fn percent(part: f64, whole: f64) -> u64 {
    if whole > 0.0 { (part * 100.0 / whole).round() as u64 } else { 0 }
}
