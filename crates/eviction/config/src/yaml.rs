//! Rewords the YAML parser's errors so that they use no Rust or serde terms.

use std::borrow::Cow;

use belay_messages::wording::without_value;
use serde::de::DeserializeOwned;
use serde_path_to_error::{Deserializer, Track};
use serde_saphyr::{Error, MessageFormatter, UserMessageFormatter};

/// Parses one document. The error has the key and the line, if they are known.
pub(super) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    let mut track = Track::new();
    let result = serde_saphyr::with_deserializer_from_str(text, |parser| {
        T::deserialize(Deserializer::new(parser, &mut track))
    });

    result.map_err(|error| {
        let path = track.path().to_string();
        match path.trim_end_matches(['.', '?']) {
            "" => describe(&error),
            key => format!("{key}: {}", describe(&error)),
        }
    })
}

/// Formats the error with its line number. It omits the text of the file, which can contain a secret.
pub(super) fn describe(error: &Error) -> String {
    let mut cause = error;
    while let Error::AliasError { error, .. } | Error::WithSnippet { error, .. } = cause {
        cause = error;
    }

    let line = error
        .location()
        .map(|location| format!("line {}: ", location.line()))
        .unwrap_or_default();
    line + &without_value(&PlainFormatter.format_message(cause))
}

struct PlainFormatter;

impl MessageFormatter for PlainFormatter {
    fn format_message<'a>(&self, error: &'a Error) -> Cow<'a, str> {
        match error {
            Error::InvalidScalar { ty, .. } if ty.starts_with('u') => {
                "expected a whole number, 0 or greater".into()
            }
            Error::InvalidScalar { ty, .. } if ty.starts_with('i') => {
                "expected a whole number".into()
            }
            Error::InvalidScalar { ty, .. } if ty.starts_with("bool") => {
                "expected true or false".into()
            }
            Error::Unexpected {
                expected: "sequence start",
                ..
            } => "expected a list, such as [a, b]".into(),
            Error::Unexpected {
                expected: "mapping start",
                ..
            } => "expected a map, such as {key: value}".into(),
            Error::Unexpected {
                expected: "string scalar",
                ..
            } => "expected a string".into(),
            Error::DuplicateMappingKey { key: Some(key), .. } => {
                format!("duplicate key {key}: remove one").into()
            }
            Error::MultipleDocuments { .. } => {
                "found a second YAML document (---); only one is allowed".into()
            }
            Error::NullIntoString { .. } => {
                "this key has no value: set a value or remove the key".into()
            }
            Error::ExternallyTaggedEnumExpectedScalarOrMapping { .. }
            | Error::ExpectedStringKeyForExternallyTaggedEnum { .. } => {
                "expected a single value".into()
            }
            Error::NonFiniteFloat { .. } => "expected a finite number".into(),
            Error::Eof { .. } => "the file is empty or truncated".into(),
            Error::SerdeMissingField { field, .. } => {
                format!("missing required key {field}").into()
            }
            Error::SerdeUnknownField {
                field, expected, ..
            } => format!(
                "unknown key {field}{}; valid keys are {}",
                wrong_file_hint(field, expected),
                expected.join(", ")
            )
            .into(),
            Error::SerdeUnknownVariant { expected, .. } => {
                format!("invalid value; valid values are {}", expected.join(", ")).into()
            }
            _ => UserMessageFormatter.format_message(error),
        }
    }
}

/// Returns a hint if an unknown top-level key shows that the file is a ConfigMap or Helm values.
fn wrong_file_hint(key: &str, expected: &[&str]) -> &'static str {
    let is_top_level = expected.contains(&"webhookConfigurations");
    if !is_top_level {
        return "";
    }

    match key {
        "apiVersion" | "kind" | "data" | "metadata" => {
            " (this looks like a Kubernetes manifest; pass only the content under config.yaml in Belay's ConfigMap)"
        }
        "nameOverride" | "image" | "logLevel" | "admission" | "webhook" | "controller" | "crds"
        | "rbac" => {
            " (this looks like Helm values; check them with helm template, which renders config.yaml from them)"
        }
        _ => "",
    }
}
