//! Rewords the YAML parser's errors so that they use no Rust or serde terms.

use std::borrow::Cow;

use serde_saphyr::{Error, MessageFormatter, UserMessageFormatter};

/// Formats the error with the surrounding lines of the file.
pub(super) fn describe(error: &Error) -> String {
    error.render_with_formatter(&PlainFormatter)
}

struct PlainFormatter;

impl MessageFormatter for PlainFormatter {
    fn format_message<'a>(&self, error: &'a Error) -> Cow<'a, str> {
        match error {
            Error::InvalidScalar { ty, .. } if ty.starts_with('u') => "expected a whole number, 0 or greater".into(),
            Error::InvalidScalar { ty, .. } if ty.starts_with('i') => "expected a whole number".into(),
            Error::InvalidScalar { ty, .. } if ty.starts_with("bool") => "expected true or false".into(),
            Error::Unexpected { expected: "sequence start", .. } => "expected a list, such as [a, b]".into(),
            Error::Unexpected { expected: "mapping start", .. } => "expected a map, such as {key: value}".into(),
            Error::Unexpected { expected: "string scalar", .. } => "expected a string".into(),
            Error::DuplicateMappingKey { key: Some(key), .. } => format!("duplicate key {key}: remove one").into(),
            Error::MultipleDocuments { .. } => "found a second YAML document (---); only one is allowed".into(),
            Error::NullIntoString { .. } => "this key has no value: set a value or remove the key".into(),
            Error::ExternallyTaggedEnumExpectedScalarOrMapping { .. }
            | Error::ExpectedStringKeyForExternallyTaggedEnum { .. } => "expected a single value".into(),
            Error::Eof { .. } => "the file is empty or truncated".into(),
            Error::SerdeMissingField { field, .. } => format!("missing required key {field}").into(),
            Error::SerdeUnknownField { field, expected, .. } => format!(
                "unknown key {field}{}; valid keys are {}",
                wrong_file_hint(field, expected),
                expected.join(", ")
            )
            .into(),
            Error::SerdeUnknownVariant { variant, expected, .. } => {
                format!("invalid value {variant:?}; valid values are {}", expected.join(", ")).into()
            }
            _ => UserMessageFormatter.format_message(error),
        }
    }
}

/// Returns a hint if an unknown top-level key shows that the file is a ConfigMap or Helm values.
fn wrong_file_hint(key: &str, expected: &[&str]) -> &'static str {
    match key {
        _ if !expected.contains(&"webhookConfigurations") => "",
        "apiVersion" | "kind" | "data" | "metadata" => {
            " (this looks like a Kubernetes manifest; pass only the content under config.yaml in Belay's ConfigMap)"
        }
        "nameOverride" | "image" | "logLevel" | "admission" | "webhook" | "controller" | "crds" | "rbac" => {
            " (this looks like Helm values; check them with helm template, which renders config.yaml from them)"
        }
        _ => "",
    }
}
