//! Splits JSON and flow-style YAML into objects, by finding where each value ends.

mod scan;

use memchr::memmem;

use self::scan::Scan;
use super::collector::{Collector, ListReader};
use crate::error::{Cause, LineError};
use crate::kinds::TypeMeta;
use crate::text::Text;
use crate::value::Syntax;

/// Maximum number of bytes to search for the end of an object by its indentation.
const MAX_INDENT_SEARCH: usize = 4 << 20;

const NULL: &[u8] = b"null";

/// Reads the value at the current position.
pub(super) fn document(text: &mut Text<'_>, collector: &mut Collector) -> Result<(), LineError> {
    if text.byte(0)? != Some(b'[') {
        return object(text, collector);
    }

    let mut list = ListReader::new(collector, Syntax::Flow, text.line(), &TypeMeta::default());
    let result = items(text, &mut list);
    list.end_with(result, &TypeMeta::default())
}

/// Reads an object, or a list if it has `items` and no earlier `kind` shows that it is one object.
fn object(text: &mut Text<'_>, collector: &mut Collector) -> Result<(), LineError> {
    let mut type_meta = TypeMeta::default();
    let mut offset = 1;
    while let Some((key, value_start)) = entry(text, offset)? {
        if key == "items" && type_meta.may_be_list() && starts_items(text, value_start)? {
            return list(text, collector, value_start, type_meta);
        }
        offset = value_end(text, value_start)?;
        record_type_field(&mut type_meta, key, &text.rest()[value_start..offset]);
    }

    let length = object_end(text, offset)?;
    collector.read_single(&text.rest()[..length], Syntax::Flow, text.line())?;
    text.advance(length);
    Ok(())
}

/// Returns whether the value at `offset` is an array or `null`. `kubectl cluster-info dump` writes `null` for no items.
fn starts_items(text: &mut Text<'_>, offset: usize) -> Result<bool, Cause> {
    let is_null =
        text.byte(offset + NULL.len())?.is_some() && text.rest()[offset..].starts_with(NULL);
    Ok(is_null || text.byte(offset)? == Some(b'['))
}

/// Reads a list whose items start at `items_start`. `type_meta` is from the entries before them.
fn list(
    text: &mut Text<'_>,
    collector: &mut Collector,
    items_start: usize,
    mut type_meta: TypeMeta,
) -> Result<(), LineError> {
    let mut list = ListReader::new(collector, Syntax::Flow, text.line(), &type_meta);
    text.advance(items_start);

    let items_result = if text.rest().starts_with(NULL) {
        text.advance(NULL.len());
        Ok(())
    } else {
        items(text, &mut list)
    };
    let result = items_result.and_then(|()| entries_after_items(text, &mut type_meta));
    list.end_with(result, &type_meta)
}

/// Reads the rest of a list after its items, including the closing brace.
fn entries_after_items(text: &mut Text<'_>, type_meta: &mut TypeMeta) -> Result<(), LineError> {
    let mut offset = 0;
    while let Some((key, value_offset)) = entry(text, offset)? {
        offset = value_end(text, value_offset)?;
        record_type_field(type_meta, key, &text.rest()[value_offset..offset]);
    }

    let length = object_end(text, offset)?;
    text.advance(length);
    Ok(())
}

/// Reads the items of a list, including the brackets.
fn items(text: &mut Text<'_>, list: &mut ListReader<'_>) -> Result<(), LineError> {
    text.advance(1);

    let mut is_indented = true;
    loop {
        let start = skip_whitespace(text, 0, b",")?;
        let indent = text.rest()[..start]
            .iter()
            .rev()
            .take_while(|byte| **byte == b' ')
            .count();
        text.advance(start);

        match text.byte(0)? {
            Some(b']') => {
                text.advance(1);
                return Ok(());
            }
            None => return Err(truncated_error(text, 0)),
            Some(_) => {}
        }

        // After one item whose indentation does not show its end, only brackets are counted.
        let end = if is_indented && let Some(end) = indented_end(text, indent)? {
            end
        } else {
            is_indented = false;
            value_end(text, 0)?
        };
        list.item(&text.rest()[..end], text.line())?;
        text.advance(end);
    }
}

fn record_type_field(type_meta: &mut TypeMeta, key: &str, value: &[u8]) {
    let value = || String::from_utf8_lossy(value).trim_matches('"').to_owned();
    match key {
        "apiVersion" => type_meta.api_version = value(),
        "kind" => type_meta.kind = value(),
        _ => {}
    }
}

/// Returns the key and value offset of the next entry after `offset`, or `None` at the end of the object. A key
/// that does not help to recognize a list is returned as an empty string.
fn entry(text: &mut Text<'_>, offset: usize) -> Result<Option<(&'static str, usize)>, LineError> {
    let key_start = skip_whitespace(text, offset, b",")?;
    match text.byte(key_start)? {
        None => return Err(truncated_error(text, key_start)),
        Some(b'}') => return Ok(None),
        Some(_) => {}
    }

    let key_end = value_end(text, key_start)?;
    let key = known_key(&text.rest()[key_start..key_end]);

    let colon = skip_whitespace(text, key_end, b"")?;
    match text.byte(colon)? {
        None => Err(truncated_error(text, colon)),
        Some(b':') => {
            let value_start = skip_whitespace(text, colon + 1, b"")?;
            Ok(Some((key, value_start)))
        }
        Some(_) => {
            let message = "invalid JSON or YAML: expected `:` after a key";
            Err(LineError::at(
                text.line_at(colon),
                Cause::Malformed(message.to_owned()),
            ))
        }
    }
}

/// Returns the key without its quotes if it helps to recognize a list, and otherwise an empty string.
fn known_key(text: &[u8]) -> &'static str {
    let ([b'"', key @ .., b'"'] | key) = text;
    match key {
        b"apiVersion" => "apiVersion",
        b"kind" => "kind",
        b"items" => "items",
        _ => "",
    }
}

/// Returns the offset after an object's closing brace.
fn object_end(text: &mut Text<'_>, offset: usize) -> Result<usize, LineError> {
    let closing_brace = skip_whitespace(text, offset, b",")?;
    Ok(closing_brace + 1)
}

fn truncated_error(text: &Text<'_>, offset: usize) -> LineError {
    LineError::at(text.line_at(offset), Cause::Truncated("an object"))
}

/// Returns the first offset from `offset` whose byte is neither whitespace nor in `also_skip`.
fn skip_whitespace(
    text: &mut Text<'_>,
    mut offset: usize,
    also_skip: &[u8],
) -> Result<usize, Cause> {
    while text
        .byte(offset)?
        .is_some_and(|byte| byte.is_ascii_whitespace() || also_skip.contains(&byte))
    {
        offset += 1;
    }
    Ok(offset)
}

/// Finds the end of a pretty-printed object: the first closing brace with the same indentation as the opening line.
/// This is much faster than counting braces, and most large inputs are pretty-printed. If the indentation is
/// misleading, the result is not a valid object and the parser rejects it.
fn indented_end(text: &mut Text<'_>, indent: usize) -> Result<Option<usize>, Cause> {
    let opening = [b"{\n".as_slice(), &vec![b' '; indent + 1]].concat();
    text.byte(opening.len())?;
    if !text.rest().starts_with(&opening) {
        return Ok(None);
    }

    let closing = [b"\n".as_slice(), &vec![b' '; indent], b"}"].concat();
    let finder = memmem::Finder::new(&closing);
    let mut searched = 0;
    while searched < MAX_INDENT_SEARCH {
        if let Some(position) = finder.find(&text.rest()[searched..]) {
            return Ok(Some(searched + position + closing.len()));
        }

        // The closing line can continue in the next chunk.
        searched = text.rest().len().saturating_sub(closing.len());
        if !text.read_more()? {
            break;
        }
    }
    Ok(None)
}

/// Returns the end offset of the value that starts at `offset`.
pub(super) fn value_end(text: &mut Text<'_>, offset: usize) -> Result<usize, LineError> {
    let mut scan = Scan::new(offset);
    while !scan.run(text.rest()) {
        let has_more = text
            .read_more()
            .map_err(|cause| LineError::at(text.line_at(offset), cause))?;
        if !has_more {
            return if scan.is_in_word() {
                Ok(scan.offset)
            } else {
                Err(truncated_error(text, scan.offset))
            };
        }
    }
    Ok(scan.offset)
}
