//! Builds a JSON value from the YAML parser's events.
//!
//! The parser's own conversion is lossy: it reads the label value `1.10` as 1.1, and the commit `84e5123`, which kubectl
//! does not quote, as infinity. It is also slower.

use std::collections::HashMap;

use serde_json::{Map, Number, Value};
use serde_saphyr::granit_parser::{Event, Options, Parser, ScalarStyle, StrInput};

use super::{syntax_error, too_deep};
use crate::error::{Flaw, Malformed};
use crate::limits::{MAX_DEPTH, MAX_OBJECT_BYTES, MAX_VALUES};

/// The key whose maps provide defaults for the other keys.
const MERGE_KEY: &str = "<<";

/// What a top-level key means if it occurs twice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RepeatedField {
    /// The last value applies, as for `kubectl apply`.
    Replaces,
    /// Two objects were probably joined.
    IsError,
}

/// Parses one document. An alias is an error, because its anchor can be outside the text and arbitrarily large.
pub(crate) fn to_value(text: &str, repeated_field: RepeatedField) -> Result<Value, Malformed> {
    let mut composer = Composer::new(text, repeated_field);
    let value = match composer.start()? {
        Event::StreamEnd => Value::Null,
        event => composer.value(event, 0)?,
    };
    composer.finish()?;
    Ok(value)
}

pub(super) struct Composer<'a> {
    text: &'a str,
    parser: Parser<'a, StrInput<'a>>,
    repeated_field: RepeatedField,
    /// The line of the latest event.
    line: u64,
    /// The current object so far, with its aliases expanded.
    object: Size,
    /// `None` if aliases are errors.
    anchors: Option<HashMap<usize, (Value, Size)>>,
    /// The sum of all anchored values.
    anchored: Size,
}

#[derive(Clone, Copy, Default)]
struct Size {
    values: usize,
    bytes: usize,
}

impl Size {
    /// Returns whether the sum is within the limits of one object.
    fn add(&mut self, other: Self) -> bool {
        self.values += other.values;
        self.bytes += other.bytes;
        self.values <= MAX_VALUES && self.bytes <= MAX_OBJECT_BYTES
    }
}

impl<'a> Composer<'a> {
    pub(super) fn new(text: &'a str, repeated_field: RepeatedField) -> Self {
        let mut options = Options::default();
        options.set_emit_comments(false);
        options.emit_unresolved_aliases = true;
        Self {
            text,
            parser: Parser::new_from_str_with_options(text, options),
            repeated_field,
            line: 1,
            object: Size::default(),
            anchors: None,
            anchored: Size::default(),
        }
    }

    pub(super) fn with_aliases(self) -> Self {
        Self {
            anchors: Some(HashMap::new()),
            ..self
        }
    }

    /// Returns the first event of the next document's value, or the end of the stream.
    pub(super) fn start(&mut self) -> Result<Event<'a>, Malformed> {
        loop {
            match self.next_event()? {
                Event::StreamStart | Event::DocumentStart(..) | Event::DocumentEnd => {}
                event => return Ok(event),
            }
        }
    }

    pub(super) fn finish(&mut self) -> Result<(), Malformed> {
        match self.start()? {
            Event::StreamEnd => Ok(()),
            _ => Err(self.error("found a second document")),
        }
    }

    pub(super) fn next_event(&mut self) -> Result<Event<'a>, Malformed> {
        let (event, span) = match self.parser.next() {
            Some(Ok(parsed)) => parsed,
            Some(Err(error)) => {
                let line = error.marker().line() as u64;
                return Err(syntax_error(self.text, line, &error.info()));
            }
            None => return Ok(Event::StreamEnd),
        };
        self.line = span.start.line() as u64;

        let bytes = match &event {
            Event::Scalar(text, ..) => text.len(),
            _ => 0,
        };
        if !self.object.add(Size { values: 1, bytes }) {
            return Err(self.error(&format!("object has more than {MAX_VALUES} values")));
        }
        Ok(event)
    }

    /// Reads the next item of a list as an object with its own limits.
    pub(super) fn item(&mut self) -> Result<Option<Value>, Malformed> {
        let outer = std::mem::take(&mut self.object);
        let item = match self.next_event()? {
            Event::SequenceEnd => None,
            event => Some(self.value(event, 0)?),
        };
        self.object = outer;
        Ok(item)
    }

    /// Reads the value that starts with `event`.
    pub(super) fn value(&mut self, event: Event<'a>, depth: usize) -> Result<Value, Malformed> {
        let before = self.object;
        let (value, anchor) = match event {
            Event::Scalar(text, ScalarStyle::Plain, anchor, None) => {
                (resolve(text.into_owned()), anchor)
            }
            Event::Scalar(text, _, anchor, _) => (Value::String(text.into_owned()), anchor),
            Event::Alias(anchor) => return self.expand(anchor, depth),
            _ if depth == MAX_DEPTH => return Err(too_deep(self.line)),
            Event::SequenceStart(_, anchor, _) => (self.list(depth)?, anchor),
            Event::MappingStart(_, anchor, _) => (self.map(depth)?, anchor),
            _ => return Err(self.flaw(Flaw::Alias)),
        };

        // The parser numbers the anchors from 1.
        if anchor > 0
            && let Some(anchors) = &mut self.anchors
        {
            let size = Size {
                values: self.object.values - before.values + 1,
                bytes: self.object.bytes - before.bytes + value.as_str().map_or(0, str::len),
            };
            if !self.anchored.add(size) {
                return Err(self.flaw(Flaw::ExpansionTooLarge));
            }
            anchors.insert(anchor, (value.clone(), size));
        }
        Ok(value)
    }

    fn expand(&mut self, anchor: usize, depth: usize) -> Result<Value, Malformed> {
        let anchors = self.anchors.as_ref();
        let Some((value, size)) = anchors.and_then(|anchors| anchors.get(&anchor)) else {
            return Err(self.flaw(Flaw::Alias));
        };
        if !self.object.add(*size) {
            return Err(self.flaw(Flaw::ExpansionTooLarge));
        }
        if depth + depth_of(value) > MAX_DEPTH {
            return Err(too_deep(self.line));
        }
        Ok(value.clone())
    }

    fn list(&mut self, depth: usize) -> Result<Value, Malformed> {
        let mut items = Vec::new();
        loop {
            match self.next_event()? {
                Event::SequenceEnd => return Ok(Value::Array(items)),
                event => items.push(self.value(event, depth + 1)?),
            }
        }
    }

    fn map(&mut self, depth: usize) -> Result<Value, Malformed> {
        let mut entries = Map::new();
        let mut merged = Vec::new();
        while let Some(key) = self.key()? {
            if depth == 0 {
                self.check_field(&entries, &key)?;
            }

            let event = self.next_event()?;
            match self.value(event, depth + 1)? {
                Value::Array(maps) if key == MERGE_KEY => merged.extend(maps),
                map if key == MERGE_KEY => merged.push(map),
                value => drop(entries.insert(key, value)),
            }
        }

        for map in merged {
            let Value::Object(defaults) = map else {
                return Err(self.error("the value of `<<` is not a map"));
            };
            for (key, value) in defaults {
                entries.entry(key).or_insert(value);
            }
        }
        Ok(Value::Object(entries))
    }

    /// Returns the next key of a map, or `None` at its end.
    pub(super) fn key(&mut self) -> Result<Option<String>, Malformed> {
        match self.next_event()? {
            Event::MappingEnd => Ok(None),
            Event::Scalar(key, ..) => Ok(Some(key.into_owned())),
            _ => Err(self.error("a key is not a string, as in a template's `{{ … }}`")),
        }
    }

    /// Applies [`RepeatedField`] to a top-level key.
    pub(super) fn check_field(
        &self,
        fields: &Map<String, Value>,
        key: &str,
    ) -> Result<(), Malformed> {
        if self.repeated_field == RepeatedField::IsError && fields.contains_key(key) {
            return Err(self.error("duplicate field, so a `---` or a `- ` may be missing"));
        }
        Ok(())
    }

    pub(super) fn error(&self, message: &str) -> Malformed {
        Malformed::new(self.line, message)
    }

    fn flaw(&self, flaw: Flaw) -> Malformed {
        Malformed {
            line: self.line,
            flaw,
        }
    }
}

fn depth_of(value: &Value) -> usize {
    let deepest = match value {
        Value::Array(items) => items.iter().map(depth_of).max(),
        Value::Object(entries) => entries.values().map(depth_of).max(),
        _ => return 0,
    };
    1 + deepest.unwrap_or(0)
}

/// Returns the value of an unquoted scalar. A number remains a string unless JSON prints it the same way, so no text is
/// lost. A field that needs a number or a boolean converts the string.
fn resolve(text: String) -> Value {
    match text.as_str() {
        "" | "~" | "null" | "Null" | "NULL" => return Value::Null,
        "true" => return Value::Bool(true),
        "false" => return Value::Bool(false),
        _ => {}
    }

    if text.starts_with(|first: char| first.is_ascii_digit() || first == '-')
        && let Ok(number) = text.parse::<Number>()
        && number.to_string() == text
    {
        return Value::Number(number);
    }
    Value::String(text)
}
