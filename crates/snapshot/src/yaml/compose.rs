//! Builds a JSON value from the YAML parser's events.
//!
//! The parser's own conversion is lossy: it reads the label value `1.10` as 1.1, and the commit `84e5123`, which kubectl
//! does not quote, as infinity. It is also slower.

use serde_json::{Map, Number, Value};
use serde_saphyr::granit_parser::{Event, Options, Parser, ScalarStyle, StrInput};

use super::{syntax_error, too_deep};
use crate::error::{Flaw, Malformed};
use crate::limits::{MAX_DEPTH, MAX_VALUES};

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
    let mut options = Options::default();
    options.set_emit_comments(false);
    options.emit_unresolved_aliases = true;
    let mut composer = Composer {
        text,
        parser: Parser::new_from_str_with_options(text, options),
        repeated_field,
        line: 1,
        events: 0,
    };

    let mut document = None;
    loop {
        match composer.next_event()? {
            Event::StreamStart | Event::DocumentStart(..) | Event::DocumentEnd => {}
            Event::StreamEnd => return Ok(document.unwrap_or_default()),
            _ if document.is_some() => return Err(composer.error("found a second document")),
            event => document = Some(composer.value(event, 0)?),
        }
    }
}

struct Composer<'a> {
    text: &'a str,
    parser: Parser<'a, StrInput<'a>>,
    repeated_field: RepeatedField,
    /// The line of the latest event.
    line: u64,
    events: usize,
}

impl<'a> Composer<'a> {
    fn next_event(&mut self) -> Result<Event<'a>, Malformed> {
        self.events += 1;
        if self.events > MAX_VALUES {
            return Err(self.error(&format!("object has more than {MAX_VALUES} values")));
        }

        match self.parser.next() {
            Some(Ok((event, span))) => {
                self.line = span.start.line() as u64;
                Ok(event)
            }
            Some(Err(error)) => {
                let line = error.marker().line() as u64;
                Err(syntax_error(self.text, line, &error.info()))
            }
            None => Ok(Event::StreamEnd),
        }
    }

    /// Reads the value that starts with `event`.
    fn value(&mut self, event: Event<'a>, depth: usize) -> Result<Value, Malformed> {
        match event {
            Event::Scalar(text, ScalarStyle::Plain, _, None) => Ok(resolve(text.into_owned())),
            Event::Scalar(text, ..) => Ok(Value::String(text.into_owned())),
            _ if depth == MAX_DEPTH => Err(too_deep(self.line)),
            Event::SequenceStart(..) => self.list(depth),
            Event::MappingStart(..) => self.map(depth),
            _ => Err(self.alias()),
        }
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
        let has_unique_keys = depth == 0 && self.repeated_field == RepeatedField::IsError;
        let mut entries = Map::new();
        loop {
            let key = match self.next_event()? {
                Event::MappingEnd => return Ok(Value::Object(entries)),
                // A merge key needs the same treatment as the alias that usually follows it.
                Event::Scalar(key, ScalarStyle::Plain, ..) if key == "<<" => {
                    return Err(self.alias());
                }
                Event::Scalar(key, ..) => key.into_owned(),
                Event::Alias(_) | Event::UnresolvedAlias(_) => return Err(self.alias()),
                _ => return Err(self.error("a key is not a string, as in a template's `{{ … }}`")),
            };
            if has_unique_keys && entries.contains_key(&key) {
                return Err(self.error("duplicate field, so a `---` or a `- ` may be missing"));
            }

            let event = self.next_event()?;
            entries.insert(key, self.value(event, depth + 1)?);
        }
    }

    fn error(&self, message: &str) -> Malformed {
        Malformed::new(self.line, message)
    }

    fn alias(&self) -> Malformed {
        Malformed {
            line: self.line,
            flaw: Flaw::Alias,
        }
    }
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
