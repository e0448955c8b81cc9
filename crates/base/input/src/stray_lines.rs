//! Finds the unindented lines that are not part of a document, such as a shell prompt or a command's error.

use serde_json::Value;

use super::error::{Cause, TAB};
use super::yaml::whitespace_problem;

/// The keys with which kubectl, Helm and shells start an error message.
const ERROR_KEYS: [&[u8]; 5] = [b"error", b"Error", b"bash", b"sh", b"zsh"];

/// Returns an error unless the unindented line can be part of a document.
pub(super) fn check_line(line: &[u8]) -> Option<Cause> {
    if line.starts_with(b"\t") {
        return Some(Cause::Malformed(TAB.to_owned()));
    }
    if line.contains(&0) {
        return Some(Cause::Nul);
    }

    let starts_with_syntax = line
        .first()
        .is_none_or(|first| b" \"'#-?&!*%{[".contains(first));
    if starts_with_syntax {
        return None;
    }

    let is_entry = line.ends_with(b":") || memchr::memmem::find(line, b": ").is_some();
    let key = line.split(|byte| *byte == b':').next().unwrap_or_default();
    if is_entry && !is_message(key.trim_ascii_end()) {
        return None;
    }
    if is_entry && ERROR_KEYS.contains(&key) {
        // The rest of the message can quote a secret.
        return Some(Cause::Failure(format!("{}: …", key.escape_ascii())));
    }

    let problem = whitespace_problem(&String::from_utf8_lossy(line));
    Some(problem.map_or(Cause::StrayLine, |problem| {
        Cause::Malformed(problem.to_owned())
    }))
}

/// Returns whether the key starts a message. Many messages are valid YAML, so the parser would not report that an export
/// has failed.
fn is_message(key: &[u8]) -> bool {
    key.contains(&b' ') || key == b"Warning" || ERROR_KEYS.contains(&key)
}

/// Returns whether the parser has read a message, such as `error: forbidden`, as an entry of this object.
pub(super) fn has_stray_key(object: &Value) -> bool {
    let mut entries = object.as_object().into_iter().flatten();
    entries.any(|(key, _)| is_message(key.as_bytes()))
}
