//! Reads a [`LenientText`], such as an environment value, so that its form does not decide which parser reads the object.

use std::borrow::Cow;
use std::marker::PhantomData;

use belay_objects::LenientText;
use serde::Deserialize;

use super::NeedsFullParser;
use super::lines::Lines;
use super::scalar::Scalar;
use crate::full_yaml;

/// Consumes the value of a map entry, and returns its text, or `None` if it is null, a collection or unreadable.
/// `first_line` is the text after the key.
pub(super) fn read_text<'de>(
    lines: &mut Lines<'de>,
    first_line: &'de str,
    min_indent: usize,
) -> Result<Option<Cow<'de, str>>, NeedsFullParser> {
    // The anchor of an alias is outside the value.
    if first_line.starts_with('*') {
        return Err(NeedsFullParser);
    }
    if matches!(first_line, "|" | "|-" | "|+") {
        return Ok(Scalar::literal(first_line, lines.literal(min_indent)).into_text());
    }

    let other_lines = lines.take_block(min_indent, first_line.is_empty());
    if other_lines.is_empty()
        && let Ok(scalar) = Scalar::parse(first_line)
    {
        return Ok(scalar.into_text());
    }

    // Try the full parser on this value alone. For example, kubectl may have folded it at 80 columns.
    let indent = " ".repeat(min_indent.saturating_sub(1));
    let entry = format!("{indent}value: {first_line}\n{other_lines}");
    match full_yaml::read_erased(&entry, PhantomData::<SingleEntry>) {
        Ok(SingleEntry { value }) => Ok(value.0.map(Cow::Owned)),
        Err(_) if is_unclosed(first_line, other_lines) => Err(NeedsFullParser),
        Err(_) => Ok(None),
    }
}

#[derive(Deserialize)]
struct SingleEntry {
    value: LenientText,
}

/// Returns whether the value opens a quote or a bracket, but does not close it. kubectl accepts the rest of such a value
/// on unindented lines.
fn is_unclosed(first_line: &str, other_lines: &str) -> bool {
    let mut letters = first_line.chars().chain(other_lines.chars());
    let closing = match letters.next() {
        Some('{') => '}',
        Some('[') => ']',
        Some(quote @ ('"' | '\'')) => quote,
        _ => return false,
    };
    !letters.any(|letter| letter == closing)
}
