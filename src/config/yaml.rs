//! The YAML parser's errors, in the words of somebody who writes YAML.

use std::borrow::Cow;

use serde_saphyr::{Error, MessageFormatter, UserMessageFormatter};

/// What is wrong, with the lines around it.
pub(super) fn describe(error: &Error) -> String {
    error.render_with_formatter(&Plain)
}

struct Plain;

impl MessageFormatter for Plain {
    fn format_message<'a>(&self, error: &'a Error) -> Cow<'a, str> {
        match error {
            Error::InvalidScalar { ty, .. } if ty.starts_with('u') => "expected a whole number, not below 0".into(),
            Error::InvalidScalar { ty, .. } if ty.starts_with('i') => "expected a whole number".into(),
            Error::InvalidScalar { ty, .. } if ty.starts_with("bool") => "expected true or false".into(),
            Error::Unexpected { expected: "sequence start", .. } => "expected a list, like [a, b]".into(),
            Error::Unexpected { expected: "mapping start", .. } => {
                "expected keys with values, like {key: value}".into()
            }
            Error::Unexpected { expected: "string scalar", .. } => "expected a text".into(),
            Error::DuplicateMappingKey { key: Some(key), .. } => format!("the key {key} stands twice: keep one").into(),
            Error::MultipleDocuments { .. } => "a second document begins (---); a configuration is one".into(),
            _ => UserMessageFormatter.format_message(error),
        }
    }
}
