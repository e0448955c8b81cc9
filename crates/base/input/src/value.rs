//! Parses JSON or YAML into a value, and deserializes parts of it as leniently as kubectl does.

mod lenient;
mod path;

use std::marker::PhantomData;

use serde::de::{DeserializeOwned, DeserializeSeed};
use serde_json::Value;

pub use self::lenient::{InvalidField, from_value};
pub use self::path::{Path, Step};
use crate::error::Malformed;
use crate::limits::MAX_MANIFEST_BYTES;
use crate::yaml::{self, RepeatedField};

/// The syntax of an object's text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// JSON or flow-style YAML.
    Flow,
    /// Block-style YAML.
    Block,
}

/// Parses one document.
pub fn parse(
    text: &str,
    syntax: Syntax,
    repeated_field: RepeatedField,
) -> Result<Value, Malformed> {
    // Only the YAML parser limits the number of values.
    if syntax == Syntax::Block || text.len() > MAX_MANIFEST_BYTES {
        return yaml::to_value(text, repeated_field);
    }

    let json_error = match serde_json::from_str(text) {
        Ok(value) => return Ok(value),
        Err(error) => error,
    };
    // `kubectl get -o kyaml` writes flow-style YAML, whose keys have no quotes.
    let has_quoted_key = text
        .trim_start_matches(['{', '[', ' ', '\r', '\n'])
        .starts_with('"');
    match yaml::to_value(text, repeated_field) {
        Err(_) if has_quoted_key => Err(Malformed::from(&json_error)),
        result => result,
    }
}

/// Parses and deserializes an object of a dump.
pub(crate) fn read<T: DeserializeOwned>(text: &str, syntax: Syntax) -> Result<T, Malformed> {
    if syntax == Syntax::Flow
        && let Ok(object) = serde_json::from_str(text)
    {
        return Ok(object);
    }
    Document::new(text, syntax)?.read(PhantomData)
}

/// An object of a dump, and the text from which it was parsed.
pub(crate) struct Document<'a> {
    text: &'a str,
    value: Value,
}

impl<'a> Document<'a> {
    pub(crate) fn new(text: &'a str, syntax: Syntax) -> Result<Self, Malformed> {
        let value = parse(text, syntax, RepeatedField::IsError)?;
        Ok(Self { text, value })
    }

    pub(crate) fn read<'de, S: DeserializeSeed<'de> + Copy>(
        &'de self,
        seed: S,
    ) -> Result<S::Value, Malformed> {
        from_value(&self.value, &Path::default(), seed).map_err(|field| field.in_text(self.text))
    }
}
