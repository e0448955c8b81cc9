//! Decides whether a document without a `kind` is unrelated data. Many error messages are valid YAML or JSON.

use serde_json::Value;

use crate::yaml::{self, RepeatedField};

/// Maximum size of an error message. Larger documents are not parsed again.
const MAX_MESSAGE_BYTES: usize = 16 << 10;

/// The keys with which programs and HTTP APIs introduce an error.
const ERROR_KEYS: [&str; 12] = [
    "bash", "code", "detail", "error", "errors", "fatal", "message", "panic", "sh", "usage",
    "warning", "zsh",
];

/// Returns whether the document is data, such as Helm values, and not an error message or the start of an object. A map
/// is data if its keys are identifiers, and it is nested or has no sentence. Another value is data unless it is a
/// sentence. Text that is too large for a message is always data.
pub fn is_unrelated_data(text: &str) -> bool {
    if text.len() > MAX_MESSAGE_BYTES {
        return true;
    }

    let fields = match yaml::to_value(text, RepeatedField::Replaces) {
        Ok(Value::Object(fields)) => fields,
        Ok(value) => return !is_sentence(&value),
        Err(_) => return false,
    };

    let is_nested = fields
        .values()
        .any(|value| value.is_object() || value.is_array());
    let has_only_data_keys = fields.keys().all(|key| is_data_key(key));
    has_only_data_keys && (is_nested || !fields.values().any(is_sentence))
}

/// Returns whether the key is an identifier that introduces neither an object nor an error.
fn is_data_key(key: &str) -> bool {
    !key.contains(' ') && key != "apiVersion" && !ERROR_KEYS.contains(&&*key.to_lowercase())
}

fn is_sentence(value: &Value) -> bool {
    value.as_str().is_some_and(|text| text.contains(' '))
}
