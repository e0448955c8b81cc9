//! A field whose text is useful, but whose form must not make its object unreadable.

use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// The text of a scalar, or nothing for any other value.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct LenientText(pub(crate) Option<String>);

impl<'de> Deserialize<'de> for LenientText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = match Value::deserialize(deserializer)? {
            Value::String(text) => Some(text),
            scalar @ (Value::Bool(_) | Value::Number(_)) => Some(scalar.to_string()),
            Value::Null | Value::Array(_) | Value::Object(_) => None,
        };
        Ok(Self(text))
    }
}
