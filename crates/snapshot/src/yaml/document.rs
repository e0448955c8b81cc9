//! Converts an entire document to JSON, one list item at a time, and expands its aliases.

use std::fmt;

use serde::de::{DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde::{Deserializer, Serialize};

use super::{parser_options, to_malformed};
use crate::error::{Flaw, Malformed};
use crate::limits::{self, EXPANSION_TOO_LARGE};

/// Maximum size of a document in bytes, after aliases are expanded.
const MAX_EXPANDED_BYTES: usize = 8 * limits::MAX_DOCUMENT_BYTES;

/// Parses an entire document and calls `on_part` with each list item as JSON, then with the rest of the document.
/// Parsing stops if `on_part` returns `false`.
pub(crate) fn document(
    text: &str,
    on_part: &mut dyn FnMut(Part<'_>) -> bool,
) -> Result<(), Malformed> {
    let mut is_too_large = false;
    let visitor = DocumentVisitor {
        on_part,
        remaining_bytes: MAX_EXPANDED_BYTES,
        is_too_large: &mut is_too_large,
    };
    let result = serde_saphyr::with_deserializer_from_str_with_options(
        text,
        parser_options(usize::MAX),
        |deserializer| visitor.deserialize(deserializer),
    );

    result.map_err(|error| {
        let mut malformed = to_malformed(&error, text);
        if is_too_large {
            malformed.flaw = Flaw::ExpansionTooLarge;
        }
        malformed
    })
}

/// A part of a document, as JSON.
pub(crate) enum Part<'a> {
    /// An item of its list.
    Item(&'a str),
    /// Everything except the list items.
    Rest { json: &'a str, has_items: bool },
}

/// A visitor that passes the parts of a document to `on_part`.
struct DocumentVisitor<'a> {
    on_part: &'a mut dyn FnMut(Part<'_>) -> bool,
    remaining_bytes: usize,
    /// Set if a size limit stopped the parser, because serde's errors only have a message.
    is_too_large: &'a mut bool,
}

impl DocumentVisitor<'_> {
    fn emit<E: serde::de::Error>(&mut self, part: Part<'_>) -> Result<(), E> {
        if (self.on_part)(part) {
            Ok(())
        } else {
            Err(E::custom(""))
        }
    }

    /// Records whether `json` exceeds the size limit of one object.
    fn record_size(&mut self, json: &str) {
        *self.is_too_large = json.len() > limits::MAX_OBJECT_BYTES;
    }

    /// Subtracts the size of `json` from the expansion limit.
    fn charge<E: serde::de::Error>(&mut self, json: &str) -> Result<(), E> {
        *self.is_too_large = json.len() > self.remaining_bytes;
        if *self.is_too_large {
            return Err(E::custom(EXPANSION_TOO_LARGE));
        }
        self.remaining_bytes -= json.len();
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for DocumentVisitor<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for DocumentVisitor<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    /// Reads a top-level sequence as a list without `apiVersion` and `kind`.
    fn visit_seq<A: SeqAccess<'de>>(mut self, items: A) -> Result<(), A::Error> {
        ItemsVisitor(&mut self).visit_seq(items)?;
        self.emit(Part::Rest {
            json: "{}",
            has_items: true,
        })
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<(), A::Error> {
        let mut json = String::from("{");
        let mut has_items = false;
        while let Some(key) = map.next_key::<String>()? {
            if key == "items" {
                has_items = true;
                map.next_value_seed(ItemsVisitor(&mut self))?;
                continue;
            }

            if json.len() > 1 {
                json.push(',');
            }
            push(&mut json, &key).inspect_err(|_| self.record_size(&json))?;
            json.push(':');
            map.next_value_seed(JsonWriter(&mut json))
                .inspect_err(|_| self.record_size(&json))?;
        }
        json.push('}');

        self.charge(&json)?;
        self.emit(Part::Rest {
            json: &json,
            has_items,
        })
    }
}

/// A visitor that emits each item of a list.
struct ItemsVisitor<'a, 'b>(&'a mut DocumentVisitor<'b>);

impl<'de> DeserializeSeed<'de> for ItemsVisitor<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ItemsVisitor<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of objects")
    }

    /// Treats `null` as an empty list.
    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let mut json = String::new();
        while items
            .next_element_seed(JsonWriter(&mut json))
            .inspect_err(|_| self.0.record_size(&json))?
            .is_some()
        {
            self.0.charge(&json)?;
            self.0.emit(Part::Item(&json))?;
            json.clear();
        }
        Ok(())
    }
}

/// A visitor that writes any value as JSON.
struct JsonWriter<'a>(&'a mut String);

/// Appends a scalar to `json`. Fails if the result exceeds the size limit of one object.
fn push<E: serde::de::Error>(
    json: &mut String,
    value: &(impl Serialize + ?Sized),
) -> Result<(), E> {
    json.push_str(&serde_json::to_string(value).map_err(E::custom)?);
    if json.len() > limits::MAX_OBJECT_BYTES {
        Err(E::custom(EXPANSION_TOO_LARGE))
    } else {
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for JsonWriter<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for JsonWriter<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E: serde::de::Error>(self) -> Result<(), E> {
        push(self.0, &())
    }

    fn visit_bool<E: serde::de::Error>(self, value: bool) -> Result<(), E> {
        push(self.0, &value)
    }

    fn visit_i64<E: serde::de::Error>(self, value: i64) -> Result<(), E> {
        push(self.0, &value)
    }

    fn visit_u64<E: serde::de::Error>(self, value: u64) -> Result<(), E> {
        push(self.0, &value)
    }

    fn visit_f64<E: serde::de::Error>(self, value: f64) -> Result<(), E> {
        push(self.0, &value)
    }

    fn visit_str<E: serde::de::Error>(self, value: &str) -> Result<(), E> {
        push(self.0, value)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        self.0.push('[');
        let start = self.0.len();

        loop {
            let before_comma = self.0.len();
            if before_comma > start {
                self.0.push(',');
            }
            if items.next_element_seed(JsonWriter(self.0))?.is_none() {
                self.0.truncate(before_comma);
                break;
            }
        }

        self.0.push(']');
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        self.0.push('{');
        let start = self.0.len();
        while let Some(key) = map.next_key::<String>()? {
            if self.0.len() > start {
                self.0.push(',');
            }
            push(self.0, &key)?;
            self.0.push(':');
            map.next_value_seed(JsonWriter(self.0))?;
        }
        self.0.push('}');
        Ok(())
    }
}
