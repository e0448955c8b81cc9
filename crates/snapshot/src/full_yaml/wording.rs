//! Rewords the YAML parser's messages that use the terms of Rust or of the YAML specification.

/// The parser notices an unclosed bracket only in the next line.
const BRACKETS: &str =
    "a `,` or a closing bracket is missing or misplaced, in this line or an earlier one";

/// The start of a message, and its replacement.
const REPLACEMENTS: [(&str, &str); 18] = [
    (
        "invalid u32",
        "invalid number (a whole number, 0 or greater, expected)",
    ),
    ("invalid i32", "invalid number (a whole number expected)"),
    ("invalid i64", "invalid number (a whole number expected)"),
    ("cannot deserialize null", "null is not allowed here"),
    (
        "invalid boolean",
        "invalid boolean (true or false expected)",
    ),
    ("expected mapping start", "expected a map"),
    ("expected sequence start", "expected a list"),
    ("expected string scalar", "expected a string"),
    (
        "mapping values are not allowed",
        "unexpected `:`, so the value needs quotes, or this line or the previous one is indented wrongly or lacks a `:` or `- `",
    ),
    (
        "simple key",
        "expected `key: value`, so this line may lack the `:` or the space after it",
    ),
    (
        "block sequence entries are not allowed",
        "unexpected `- `, so the value needs quotes, or the list must start on a new line",
    ),
    (
        "while parsing a block collection",
        "expected a list item, so this line may be indented wrongly",
    ),
    ("illegal placement of ':'", BRACKETS),
    ("while parsing a flow", BRACKETS),
    ("unexpected EOF while parsing a flow", BRACKETS),
    ("unexpected EOF while parsing an implicit flow", BRACKETS),
    (
        "invalid trailing content after",
        "found text after the closing quote",
    ),
    (
        "while parsing a quoted scalar, found unknown escape",
        "unknown escape after `\\` (use single quotes or `\\\\`)",
    ),
];

pub(super) fn for_users(message: &str) -> &str {
    REPLACEMENTS
        .iter()
        .find(|(start, _)| message.starts_with(start))
        .map_or(message, |(_, replacement)| replacement)
}
