//! Calls the YAML parser with Belay's limits, and converts its errors.

mod compose;
mod document;

use serde::de::DeserializeSeed;
use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::options::{DuplicateKeyPolicy, NonFiniteFloatPolicy};
use serde_saphyr::{Error, MessageFormatter as _, Options, UserMessageFormatter, budget, options};

pub use self::compose::RepeatedField;
pub(crate) use self::compose::to_value;
pub(crate) use self::document::{Rest, document};
use super::error::{Flaw, Malformed, TAB, without_location};
use super::limits::MAX_DEPTH;

fn parser_options() -> Options {
    options! {
        budget: budget! {
            max_events: usize::MAX,
            max_nodes: usize::MAX,
            max_total_scalar_bytes: usize::MAX,
            max_total_comment_bytes: usize::MAX,
            max_depth: MAX_DEPTH,
            max_aliases: 0,
        },
        // As in JSON, the last duplicate key wins.
        duplicate_keys: DuplicateKeyPolicy::PassThrough,
        // Values that only another YAML version treats as booleans or numbers are strings, as label values must be.
        strict_booleans: true,
        underscored_numbers_as_strings: true,
        leading_zero_numbers_as_strings: true,
        // A checksum can look like a float that overflows. That only matters if the field is read.
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
        emit_comments: false,
        with_snippet: false,
    }
}

fn to_malformed(error: &Error, text: &str) -> Malformed {
    let line = error.location().map_or(1, |location| location.line());
    let mut cause = error;
    while let Error::AliasError { error, .. } | Error::WithSnippet { error, .. } = cause {
        cause = error;
    }

    let flaw = match cause {
        Error::Budget {
            breach: BudgetBreach::Aliases { .. },
            ..
        }
        | Error::UnknownAnchor { .. } => Flaw::Alias,
        Error::Budget {
            breach: BudgetBreach::Depth { .. },
            ..
        } => return too_deep(line),
        cause => return syntax_error(text, line, &UserMessageFormatter.format_message(cause)),
    };
    Malformed { line, flaw }
}

fn too_deep(line: u64) -> Malformed {
    let message = format!("values are nested more than {MAX_DEPTH} levels deep");
    Malformed::new(line, &message)
}

/// Returns the parser's message, unless [invisible whitespace](whitespace_error) explains the error.
fn syntax_error(text: &str, line: u64, message: &str) -> Malformed {
    let mut message = without_location(message.lines().next().unwrap_or_default()).to_owned();
    // The most frequent mistakes in handwritten files.
    if message.starts_with("mapping values are not allowed") {
        message.push_str(" (check the indentation, or quote a value with `: `)");
    } else if message.contains("unknown escape") {
        message.push_str(" (use single quotes)");
    }
    whitespace_error(text, line).unwrap_or_else(|| Malformed::new(line, &message))
}

/// Returns an error if wrong whitespace explains the failure. A value of the wrong type is reported at its key, so the
/// line after a key is also checked.
pub(crate) fn whitespace_error(text: &str, line: u64) -> Option<Malformed> {
    let index = usize::try_from(line).ok()?.checked_sub(1)?;
    let mut lines = text.lines().skip(index);
    let failing = lines.next()?;
    if let Some(problem) = whitespace_problem(failing) {
        return Some(Malformed::new(line, problem));
    }

    if !failing.ends_with(':') {
        return None;
    }
    let next = lines.next()?;
    let problem = whitespace_problem(next)?;
    Some(Malformed::new(line + 1, problem))
}

/// Returns a message if the line has a no-break space or is indented with a tab.
pub(crate) fn whitespace_problem(line: &str) -> Option<&'static str> {
    let indent = line.len() - line.trim_start().len();
    if line.contains('\u{a0}') {
        Some("found a no-break space (U+00A0) instead of a space, possibly copied from a web page")
    } else if line.get(..indent)?.contains('\t') {
        Some(TAB)
    } else {
        None
    }
}

/// Parses text and rejects aliases, because their anchors can be outside the text and arbitrarily large.
///
/// The parser is compiled again for every struct in `S`, which makes the binary large. Parse an object into a value instead.
pub fn read<'de, S: DeserializeSeed<'de>>(text: &'de str, seed: S) -> Result<S::Value, Malformed> {
    serde_saphyr::with_deserializer_from_str_with_options(text, parser_options(), |deserializer| {
        seed.deserialize(deserializer)
    })
    .map_err(|error| to_malformed(&error, text))
}
