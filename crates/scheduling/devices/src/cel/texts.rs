//! String functions from CEL, its `strings` extension and the Kubernetes regex library. Indexes count characters, not
//! bytes.

use std::sync::Arc;

use regex::{Regex, RegexBuilder};

use super::Failure;
use super::Value::{self, Bool, Int, List, Text};
use super::budget::Budget;
use super::value::Outcome;

/// The maximum size of a compiled regular expression in bytes. This fits the 1,000 repetitions that Go allows.
pub(super) const MAX_PATTERN: usize = 256 << 10;

/// The cost, in steps, of compiling a regular expression during evaluation. A string literal is compiled in advance.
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
        ("charAt", [Text(text), Int(index)]) => {
            let offset = byte_offset(text, *index)?;
            let character: String = text[offset..].chars().take(1).collect();
            Value::text(&character)
        }
        ("substring", [Text(text), Int(from)]) => Value::text(&text[byte_offset(text, *from)?..]),
        ("substring", [Text(text), Int(from), Int(to)]) => {
            let start = byte_offset(text, *from)?;
            let end = byte_offset(text, *to)?;
            Value::text(text.get(start..end).ok_or(OUT_OF_RANGE)?)
        }
        ("replace", [Text(text), Text(old), Text(new), rest @ ..]) => {
            let limit = count_limit(name, rest)?;
            let times = text.matches(&**old).take(limit).count();
            budget.spend(Budget::string_cost(times.saturating_mul(new.len() + 1)))?;
            Value::text(&text.replacen(&**old, new, times))
        }
        ("split", [Text(text), Text(separator), rest @ ..]) => {
            let max_parts = count_limit(name, rest)?;
            split(text, separator, max_parts, budget)?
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
        [] if is_last => text.len(),
        [] => 0,
        [Int(from @ 0..)] => match byte_offset(text, *from) {
            Ok(from) => from,
            Err(_) => return Ok(Int(-1)),
        },
        [Int(_)] => return Err(OUT_OF_RANGE),
        _ => return Err(Failure::TypeMismatch(name)),
    };

    let found = if is_last {
        let end = text.floor_char_boundary(from + part.len());
        text[..end].rfind(part)
    } else {
        text[from..].find(part).map(|offset| from + offset)
    };
    Ok(match found {
        Some(offset) => Value::count(text[..offset].chars().count()),
        None => Int(-1),
    })
}

/// Returns the byte offset of a character index. The index after the last character maps to the string's length.
fn byte_offset(text: &str, index: i64) -> Result<usize, Failure> {
    let index = usize::try_from(index).map_err(|_| OUT_OF_RANGE)?;
    text.char_indices()
        .map(|(offset, _)| offset)
        .chain([text.len()])
        .nth(index)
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

/// Collects strings into a list, and charges one step for each.
fn list<'a>(parts: impl Iterator<Item = &'a str>, budget: &mut Budget) -> Outcome {
    let mut items = Vec::new();
    for part in parts {
        budget.spend(1)?;
        items.push(Value::text(part));
    }
    Ok(List(items.into()))
}

fn split(text: &str, separator: &str, max_parts: usize, budget: &mut Budget) -> Outcome {
    if !separator.is_empty() {
        return list(text.splitn(max_parts, separator), budget);
    }

    // Split into characters. The last allowed part contains the rest of the string.
    let characters = text.char_indices().take(max_parts);
    let parts = characters.enumerate().map(|(index, (start, character))| {
        if index + 1 == max_parts {
            &text[start..]
        } else {
            &text[start..start + character.len_utf8()]
        }
    });
    list(parts, budget)
}

fn join(items: &[Value], separator: &str, budget: &mut Budget) -> Outcome {
    let mut parts = Vec::new();
    for item in items {
        let Text(part) = item else {
            return Err(Failure::TypeMismatch("join"));
        };
        budget.spend(Budget::string_cost(part.len() + separator.len()))?;
        parts.push(&**part);
    }
    Ok(Value::text(&parts.join(separator)))
}

/// Implements `matches`, `find` and `findAll`.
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
    let cost_per_byte = 1 + Budget::string_cost(pattern.as_str().len()) / 16;
    budget.spend(text.len().saturating_mul(cost_per_byte))?;

    match (name, rest) {
        ("matches", []) => Ok(Bool(pattern.is_match(text))),
        ("find", []) => {
            let found = pattern.find(text).map_or("", |found| found.as_str());
            Ok(Value::text(found))
        }
        ("findAll", rest) => {
            let limit = count_limit(name, rest)?;
            let matches = pattern.find_iter(text).take(limit);
            list(matches.map(|found| found.as_str()), budget)
        }
        _ => Err(Failure::TypeMismatch(name)),
    }
}

/// Compiles a regular expression. As in Go, `\d`, `\s` and `\w` match only ASCII.
pub(super) fn pattern(source: &str) -> Result<Regex, Failure> {
    let compiled = RegexBuilder::new(&with_ascii_classes(source))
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

/// Replaces `\d`, `\s`, `\w` and their negations with ASCII character classes.
fn with_ascii_classes(source: &str) -> String {
    let mut pattern = String::with_capacity(source.len());
    let mut symbols = source.chars();
    while let Some(symbol) = symbols.next() {
        if symbol != '\\' {
            pattern.push(symbol);
            continue;
        }

        match symbols.next() {
            Some('d') => pattern.push_str("[0-9]"),
            Some('D') => pattern.push_str("[^0-9]"),
            Some('s') => pattern.push_str("[[:space:]]"),
            Some('S') => pattern.push_str("[^[:space:]]"),
            Some('w') => pattern.push_str("[[:word:]]"),
            Some('W') => pattern.push_str("[^[:word:]]"),
            escaped => {
                pattern.push('\\');
                pattern.extend(escaped);
            }
        }
    }
    pattern
}
