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
            Error::NullIntoString { .. } => "this key has no value: give it one, or leave the key out".into(),
            Error::ExternallyTaggedEnumExpectedScalarOrMapping { .. }
            | Error::ExpectedStringKeyForExternallyTaggedEnum { .. } => "expected one word".into(),
            Error::Eof { .. } => "the file is empty, or ends too early".into(),
            Error::SerdeMissingField { field, .. } => format!("the key {field} is missing").into(),
            Error::SerdeUnknownField { field, expected, .. } => format!(
                "there is no key {field} here{}; there are {}",
                other_file(field, expected),
                expected.join(", ")
            )
            .into(),
            Error::SerdeUnknownVariant { variant, expected, .. } => {
                format!("{variant:?} is none of {}", expected.join(", ")).into()
            }
            _ => UserMessageFormatter.format_message(error),
        }
    }
}

/// What people give instead of the configuration is told by a key at its top.
fn other_file(key: &str, expected: &[&str]) -> &'static str {
    match key {
        _ if !expected.contains(&"webhookConfigurations") => "",
        "apiVersion" | "kind" | "data" | "metadata" => " (of a ConfigMap only what stands under config.yaml is wanted)",
        "nameOverride" | "image" | "logLevel" | "admission" | "webhook" | "controller" | "crds" | "rbac" => {
            " (these look like the chart's values, which helm template checks; the chart makes config.yaml of them)"
        }
        _ => "",
    }
}
