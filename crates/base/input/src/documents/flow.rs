//! Splits JSON and flow-style YAML into objects, by finding where each value ends.

mod cursor;
mod scan;

use self::cursor::Cursor;
pub(super) use self::cursor::value_end;
use super::collector::{Collector, ListReader};
use crate::error::{Cause, LineError};
use crate::kinds::TypeMeta;
use crate::text::Text;
use crate::value::Syntax;

const NULL: &[u8] = b"null";

/// A key of an object. Only these three help to recognize a list.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Key {
    ApiVersion,
    Kind,
    Items,
    Other,
}

impl Key {
    fn new(text: &[u8]) -> Self {
        let ([b'"', unquoted @ .., b'"'] | unquoted) = text;
        match unquoted {
            b"apiVersion" => Self::ApiVersion,
            b"kind" => Self::Kind,
            b"items" => Self::Items,
            _ => Self::Other,
        }
    }

    /// Stores this key's value if it is part of the object's type.
    fn record(self, value: &[u8], type_meta: &mut TypeMeta) {
        let value = || String::from_utf8_lossy(value).trim_matches('"').to_owned();
        match self {
            Self::ApiVersion => type_meta.api_version = value(),
            Self::Kind => type_meta.kind = value(),
            Self::Items | Self::Other => {}
        }
    }
}

/// Reads the object or the array at the current position.
pub(super) fn document(text: &mut Text<'_>, collector: &mut Collector) -> Result<(), LineError> {
    let mut cursor = Cursor::new(text);
    if cursor.skip(b'{')? {
        return object(&mut cursor, collector);
    }

    let unknown = TypeMeta::default();
    let mut list = ListReader::new(collector, Syntax::Flow, cursor.first_line(), &unknown);
    let result = items(&mut cursor, &mut list);
    list.end_with(result, &unknown)
}

/// Reads an object, or a list if it has `items` and no earlier `kind` shows that it is one object.
fn object(cursor: &mut Cursor<'_, '_>, collector: &mut Collector) -> Result<(), LineError> {
    let mut type_meta = TypeMeta::default();
    while let Some(key) = next_key(cursor)? {
        if key == Key::Items && type_meta.may_be_list() && is_at_items(cursor)? {
            return list(cursor, collector, type_meta);
        }
        key.record(cursor.skip_value()?, &mut type_meta);
    }

    collector.read_single(cursor.passed(), Syntax::Flow, cursor.first_line())?;
    cursor.consume();
    Ok(())
}

/// Returns whether an array or `null` follows. `kubectl cluster-info dump` writes `null` for no items.
fn is_at_items(cursor: &mut Cursor<'_, '_>) -> Result<bool, Cause> {
    Ok(cursor.is_at(NULL)? || cursor.peek()? == Some(b'['))
}

/// Reads a list from its items to its closing brace. `type_meta` is from the entries before the items.
fn list(
    cursor: &mut Cursor<'_, '_>,
    collector: &mut Collector,
    mut type_meta: TypeMeta,
) -> Result<(), LineError> {
    let mut list = ListReader::new(collector, Syntax::Flow, cursor.first_line(), &type_meta);
    let result =
        items(cursor, &mut list).and_then(|()| entries_after_items(cursor, &mut type_meta));
    list.end_with(result, &type_meta)
}

fn entries_after_items(
    cursor: &mut Cursor<'_, '_>,
    type_meta: &mut TypeMeta,
) -> Result<(), LineError> {
    while let Some(key) = next_key(cursor)? {
        key.record(cursor.skip_value()?, type_meta);
    }
    cursor.consume();
    Ok(())
}

/// Reads an array or `null`. Each item is consumed, so that a list can be larger than the buffer.
fn items(cursor: &mut Cursor<'_, '_>, list: &mut ListReader<'_>) -> Result<(), LineError> {
    if cursor.skip_prefix(NULL)? {
        cursor.consume();
        return Ok(());
    }
    cursor.skip(b'[')?;

    let mut is_indented = true;
    loop {
        cursor.consume();
        cursor.skip_separators()?;
        let before_item = cursor.passed().iter().rev();
        let indent = before_item.take_while(|byte| **byte == b' ').count();
        cursor.consume();

        cursor.expect_more()?;
        if cursor.skip(b']')? {
            cursor.consume();
            return Ok(());
        }

        // After one item whose indentation does not show its end, only brackets are counted.
        is_indented = is_indented && cursor.skip_indented_object(indent)?;
        if !is_indented {
            cursor.skip_value()?;
        }
        list.item(cursor.passed(), cursor.first_line())?;
    }
}

/// Returns the next key of an object, and moves to its value. At the object's end, passes the brace and returns `None`.
fn next_key(cursor: &mut Cursor<'_, '_>) -> Result<Option<Key>, LineError> {
    cursor.skip_separators()?;
    cursor.expect_more()?;
    if cursor.skip(b'}')? {
        return Ok(None);
    }
    let key = Key::new(cursor.skip_value()?);

    cursor.skip_whitespace()?;
    cursor.expect_more()?;
    if !cursor.skip(b':')? {
        let message = "invalid JSON or YAML: expected `:` after a key";
        return Err(cursor.error(Cause::Malformed(message.to_owned())));
    }
    cursor.skip_whitespace()?;
    Ok(Some(key))
}
