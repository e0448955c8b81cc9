//! String functions from CEL, its `strings` extension and the Kubernetes regex library. Indexes count characters, not
//! bytes.

use std::sync::Arc;

use regex::{Regex, RegexBuilder};

use super::Failure;
use super::Value::{self, Bool, Int, List, Text};
use super::evaluate::Budget;
use super::value::Outcome;

/// The maximum size of a compiled regular expression in bytes. This fits the 1,000 repetitions that Go allows.
pub(super) const MAX_PATTERN: usize = 256 << 10;

/// The cost, in steps, of compiling a regular expression that is not a literal.
const PATTERN_COST: usize = 2000;

pub(super) const NAMES: [&str; 11] = [
    "charAt",
    "contains",
    "endsWith",
    "join",
    "lowerAscii",
    "replace",
    "split",
    "startsWith",
    "substring",
    "trim",
    "upperAscii",
];

const OUT_OF_RANGE: Failure = Failure::Other("string index out of range");

pub(super) fn apply(name: &'static str, values: &[Value], budget: &mut Budget) -> Outcome {
    Ok(match (name, values) {
        ("contains", [Text(text), Text(part)]) => Bool(text.contains(&**part)),
        ("startsWith", [Text(text), Text(part)]) => Bool(text.starts_with(&**part)),
        ("endsWith", [Text(text), Text(part)]) => Bool(text.ends_with(&**part)),
        ("lowerAscii", [Text(text)]) => Value::text(&text.to_ascii_lowercase()),
        ("upperAscii", [Text(text)]) => Value::text(&text.to_ascii_uppercase()),
        ("trim", [Text(text)]) => Value::text(text.trim()),
        ("charAt", [Text(text), Int(index)]) => Value::text(
            &text[byte_offset(text, *index)?..]
                .chars()
                .take(1)
                .collect::<String>(),
        ),
        ("substring", [Text(text), Int(from)]) => Value::text(&text[byte_offset(text, *from)?..]),
        ("substring", [Text(text), Int(from), Int(to)]) => Value::text(
            text.get(byte_offset(text, *from)?..byte_offset(text, *to)?)
                .ok_or(OUT_OF_RANGE)?,
        ),
        ("replace", [Text(text), Text(old), Text(new), rest @ ..]) => {
            let times = text.matches(&**old).take(count_limit(name, rest)?).count();
            budget.spend(Budget::string_cost(times.saturating_mul(new.len() + 1)))?;
            Value::text(&text.replacen(&**old, new, times))
        }
        ("split", [Text(text), Text(separator), rest @ ..]) => {
            split(text, separator, count_limit(name, rest)?, budget)?
        }
        ("join", [List(items)]) => join(items, "", budget)?,
        ("join", [List(items), Text(separator)]) => join(items, separator, budget)?,
        _ => return Err(Failure::TypeMismatch(name)),
    })
}

/// Implements `indexOf` and `lastIndexOf`.
pub(super) fn index_of(name: &'static str, text: &str, part: &str, rest: &[Value]) -> Outcome {
    let is_last = name == "lastIndexOf";
    let from = match rest {
        [] => {
            if is_last {
                text.len()
            } else {
                0
            }
        }
        [Int(from @ 0..)] => match byte_offset(text, *from) {
            Ok(from) => from,
            Err(_) => return Ok(Int(-1)),
        },
        [Int(_)] => return Err(OUT_OF_RANGE),
        _ => return Err(Failure::TypeMismatch(name)),
    };
    let found = if is_last {
        text[..text.floor_char_boundary(from + part.len())].rfind(part)
    } else {
        text[from..].find(part).map(|found| from + found)
    };
    Ok(found.map_or(Int(-1), |found| Value::count(text[..found].chars().count())))
}

/// Returns the byte offset of a character index. The index after the last character maps to the string's length.
fn byte_offset(text: &str, index: i64) -> Result<usize, Failure> {
    let mut offsets = text
        .char_indices()
        .map(|(byte, _)| byte)
        .chain([text.len()]);
    usize::try_from(index)
        .ok()
        .and_then(|place| offsets.nth(place))
        .ok_or(OUT_OF_RANGE)
}

/// Parses an optional trailing count argument. A missing or negative count means no limit.
fn count_limit(name: &'static str, rest: &[Value]) -> Result<usize, Failure> {
    match rest {
        [] => Ok(usize::MAX),
        [Int(limit)] => Ok(usize::try_from(*limit).unwrap_or(usize::MAX)),
        _ => Err(Failure::TypeMismatch(name)),
    }
}

fn list<'a>(parts: impl Iterator<Item = &'a str>, budget: &mut Budget) -> Outcome {
    parts
        .map(|part| budget.spend(1).map(|()| Value::text(part)))
        .collect::<Result<_, _>>()
        .map(List)
}

fn split(text: &str, separator: &str, max_parts: usize, budget: &mut Budget) -> Outcome {
    if !separator.is_empty() {
        return list(text.splitn(max_parts, separator), budget);
    }
    // Split into characters. The last allowed part contains the rest of the string.
    let parts = text.char_indices().take(max_parts).enumerate();
    list(
        parts.map(|(index, (from, character))| {
            &text[from..if index + 1 == max_parts {
                text.len()
            } else {
                from + character.len_utf8()
            }]
        }),
        budget,
    )
}

fn join(items: &[Value], separator: &str, budget: &mut Budget) -> Outcome {
    let parts = items.iter().map(|item| match item {
        Text(part) => budget
            .spend(Budget::string_cost(part.len() + separator.len()))
            .map(|()| &**part),
        _ => Err(Failure::TypeMismatch("join")),
    });
    Ok(Value::text(
        &parts.collect::<Result<Vec<_>, _>>()?.join(separator),
    ))
}

pub(super) fn search(name: &'static str, values: &[Value], budget: &mut Budget) -> Outcome {
    let (text, pattern, rest) = match values {
        [Text(text), Value::Pattern(pattern), rest @ ..] => (text, Arc::clone(pattern), rest),
        [Text(text), Text(source), rest @ ..] => {
            budget.spend(PATTERN_COST + source.len())?;
            (text, Arc::new(pattern(source)?), rest)
        }
        _ => return Err(Failure::TypeMismatch(name)),
    };
    // In the worst case, every byte is compared with every part of the pattern.
    budget.spend(
        text.len()
            .saturating_mul(1 + Budget::string_cost(pattern.as_str().len()) / 16),
    )?;
    match (name, rest) {
        ("matches", []) => Ok(Bool(pattern.is_match(text))),
        ("find", []) => Ok(Value::text(
            pattern.find(text).map_or("", |found| found.as_str()),
        )),
        ("findAll", rest) => list(
            pattern
                .find_iter(text)
                .take(count_limit(name, rest)?)
                .map(|found| found.as_str()),
            budget,
        ),
        _ => Err(Failure::TypeMismatch(name)),
    }
}

/// Compiles a regular expression with Go's semantics, in which `\d`, `\s` and `\w` match only ASCII.
pub(super) fn pattern(source: &str) -> Result<Regex, Failure> {
    let mut pattern = String::with_capacity(source.len());
    let mut symbols = source.chars();
    while let Some(symbol) = symbols.next() {
        match if symbol == '\\' { symbols.next() } else { None } {
            Some('d') => pattern.push_str("[0-9]"),
            Some('D') => pattern.push_str("[^0-9]"),
            Some('s') => pattern.push_str("[[:space:]]"),
            Some('S') => pattern.push_str("[^[:space:]]"),
            Some('w') => pattern.push_str("[[:word:]]"),
            Some('W') => pattern.push_str("[^[:word:]]"),
            escaped => pattern.extend([Some(symbol), escaped].into_iter().flatten()),
        }
    }
    let compiled = RegexBuilder::new(&pattern)
        .size_limit(MAX_PATTERN)
        .dfa_size_limit(MAX_PATTERN)
        .build();
    compiled.map_err(|error| match error {
        regex::Error::CompiledTooBig(_) => {
            Failure::Other("compiled regular expression exceeds the limit of 256 KiB")
        }
        _ => Failure::Other("invalid regular expression"),
    })
}
