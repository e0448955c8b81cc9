//! Chooses the parser for the text of one object.

use belay_objects::{Kind, Object};
use serde::de::DeserializeSeed;
use serde_json::error::Category;

use crate::error::Malformed;
use crate::{full_yaml, plain};

/// The syntax of an object's text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// JSON or flow-style YAML.
    Flow,
    /// Block-style YAML.
    Block,
}

/// Parses with the fast YAML or JSON parser, and falls back to the full YAML parser.
pub fn read<'de, S: DeserializeSeed<'de> + Copy>(
    text: &'de str,
    syntax: Syntax,
    seed: S,
) -> Result<S::Value, Malformed> {
    read_with(text, syntax, seed, || {
        seed.deserialize(&mut serde_json::Deserializer::from_str(text))
    })
}

/// Like [`read`], but reuses the JSON deserializers that `belay-objects` has compiled.
pub(super) fn read_object(text: &str, syntax: Syntax, kind: Kind) -> Result<Object, Malformed> {
    read_with(text, syntax, kind, || kind.read_json(text))
}

pub(super) fn read_with<'de, S: DeserializeSeed<'de> + Copy>(
    text: &'de str,
    syntax: Syntax,
    seed: S,
    read_json: impl FnOnce() -> serde_json::Result<S::Value>,
) -> Result<S::Value, Malformed> {
    if syntax == Syntax::Block {
        return plain::read(text, seed).or_else(|_| full_yaml::read_erased(text, seed));
    }
    read_json().or_else(|error| {
        let json_error = || {
            let message = error.to_string();
            let message = message
                .rsplit_once(" at line ")
                .map_or(message.as_str(), |(message, _)| message);
            Malformed::new(error.line().max(1) as u64, message)
        };
        // After a JSON syntax error, try flow-style YAML, which `kubectl get -o kyaml` writes.
        if error.classify() == Category::Data {
            Err(json_error())
        } else {
            full_yaml::read_erased(text, seed).map_err(|_| json_error())
        }
    })
}
