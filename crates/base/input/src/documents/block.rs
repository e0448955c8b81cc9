//! Splits block-style YAML documents into objects, using only indentation.

use std::ops::Range;

use memchr::memmem;

use super::collector::{Collector, ListReader};
use super::{CLOSING_LINE, LOG_START};
use crate::decode::type_of;
use crate::error::{Cause, LineError};
use crate::kinds::TypeMeta;
use crate::stray_lines;
use crate::text::Text;
use crate::value::Syntax;

/// Reads the document that starts on the current line.
pub(super) fn document(text: &mut Text<'_>, collector: &mut Collector) -> Result<(), LineError> {
    let indent = indentation(text)?;
    if is_item(text.rest(), indent) {
        let mut list = ListReader::new(collector, Syntax::Block, text.line(), &TypeMeta::default());
        let result = items(text, indent, &mut list, false);
        return list.end_with(result, &TypeMeta::default());
    }

    let mut offset = 0;
    let opening_key = first_key(text.rest());
    while offset == 0 || continues_document(text, collector, offset, opening_key)? {
        let end = text.line_end(offset)?;
        let line = text.rest()[offset..end].trim_ascii_end();
        let entry = line.get(indent..).unwrap_or_default();
        if let Some(cause) = stray_lines::check_line(entry) {
            return Err(LineError::at(text.line_at(offset), cause));
        }
        if entry == b"items:" {
            return list(text, collector, indent, offset..end);
        }
        offset = block_end(text, end, indent + 1, true)?;
    }

    collector.file.may_be_truncated = !matches!(text.rest()[..offset].last(), Some(b'\n' | b'\r'));
    collector.read_single(&text.rest()[..offset], Syntax::Block, text.line())?;
    text.advance(offset);
    Ok(())
}

/// Returns the number of spaces at the current position.
fn indentation(text: &mut Text<'_>) -> Result<usize, Cause> {
    let mut indent = 0;
    while text.byte(indent)? == Some(b' ') {
        indent += 1;
    }
    Ok(indent)
}

/// Returns whether the line at `offset` belongs to the current document.
fn continues_document(
    text: &mut Text<'_>,
    collector: &Collector,
    offset: usize,
    opening_key: Option<&[u8]>,
) -> Result<bool, Cause> {
    if !is_end(text, offset, opening_key)? {
        return Ok(true);
    }
    Ok(collector.reads_manifests() && is_duplicate_line(text, offset, opening_key)?)
}

/// Reads a document that has an `items:` line. It is a list, unless an earlier `kind` shows that it is one object.
fn list(
    text: &mut Text<'_>,
    collector: &mut Collector,
    indent: usize,
    items_line: Range<usize>,
) -> Result<(), LineError> {
    let line = text.line();
    let opening_key = first_key(text.rest());
    let mut type_meta = part_type(&text.rest()[..items_line.start], line)?;

    if !type_meta.may_be_list() {
        let document_len = document_end(text)?;
        collector.read_single(&text.rest()[..document_len], Syntax::Block, line)?;
        text.advance(document_len);
        return Ok(());
    }

    text.advance(items_line.end);
    let mut list = ListReader::new(collector, Syntax::Block, line, &type_meta);
    let result = list_after_items_key(text, &mut list, indent, opening_key, &mut type_meta);
    list.end_with(result, &type_meta)
}

/// Reads the items of a list and the entries after them, which complete `type_meta`.
fn list_after_items_key(
    text: &mut Text<'_>,
    list: &mut ListReader<'_>,
    indent: usize,
    opening_key: Option<&[u8]>,
    type_meta: &mut TypeMeta,
) -> Result<(), LineError> {
    skip_comments(text)?;
    let column = indentation(text)?;
    if column >= indent && is_item(text.rest(), column) {
        items(text, column, list, type_meta.is_truncated_list())?;
    }

    let (end, stray_line) = trailing_entries_end(text, indent, opening_key)?;
    let trailing_type = part_type(&text.rest()[..end], text.line())?;
    if type_meta.api_version.is_empty() {
        type_meta.api_version = trailing_type.api_version;
    }
    if type_meta.kind.is_empty() {
        type_meta.kind = trailing_type.kind;
    }

    if type_meta.is_truncated_list() {
        let cause = stray_line.unwrap_or(Cause::Truncated("a list"));
        return Err(LineError::at(text.line_at(end), cause));
    }
    text.advance(end);

    // `next_section` skips a dump's closing line and `null`. Any other stray line can continue a value of the last
    // item, so the error belongs to this document.
    let is_next_section = text.rest().starts_with(CLOSING_LINE) || text.rest().starts_with(b"null");
    if !is_next_section && let Some(cause) = stray_line {
        return Err(LineError::at(text.line(), cause));
    }
    Ok(())
}

/// Returns the end offset of the entries after a list's items. If a stray line ends the list, also returns its error.
fn trailing_entries_end(
    text: &mut Text<'_>,
    indent: usize,
    opening_key: Option<&[u8]>,
) -> Result<(usize, Option<Cause>), LineError> {
    let mut offset = 0;
    while !is_end(text, offset, opening_key)? {
        let end = text.line_end(offset)?;
        let line = &text.rest()[offset..end];
        if line.trim_ascii() == b"items:" {
            return Err(LineError::at(text.line_at(offset), Cause::SecondList));
        }
        if let Some(cause) = stray_lines::check_line(line.trim_ascii_end()) {
            return Ok((offset, Some(cause)));
        }
        offset = block_end(text, end, indent + 1, true)?;
    }
    Ok((offset, None))
}

/// Returns the `apiVersion` and `kind` in a part of a document.
fn part_type(text: &[u8], line: u64) -> Result<TypeMeta, LineError> {
    if text.trim_ascii().is_empty() {
        return Ok(TypeMeta::default());
    }

    let text = std::str::from_utf8(text).map_err(|_| LineError::at(line, Cause::Encoding))?;
    type_of(text, Syntax::Block).map_err(|error| error.into_line_error(line))
}

/// Reads the list items whose dashes are in `column`. If `expects_more` is set, the list's `kind` has not been read
/// yet, so input that ends with an item is truncated.
fn items(
    text: &mut Text<'_>,
    column: usize,
    list: &mut ListReader<'_>,
    expects_more: bool,
) -> Result<(), LineError> {
    let mut item = Vec::new();
    while text.byte(column + 1)?.is_some() && is_item(text.rest(), column) {
        let line = text.line();
        let end = text
            .line_end(0)
            .and_then(|line_end| block_end(text, line_end, column + 1, false))
            .map_err(|cause| LineError::at(line, cause))?;
        if expects_more {
            ensure_item_is_complete(text, end, column)?;
        } else if !text.rest()[..end].ends_with(b"\n") {
            list.note_missing_line_feed();
        }

        // Without its dash, the item is a standalone document.
        item.clear();
        item.extend_from_slice(&text.rest()[..end]);
        if let Some(dash) = item.get_mut(column) {
            *dash = b' ';
        }

        list.item(&item, line)?;
        text.advance(end);
    }
    Ok(())
}

/// Fails if a log or a stray line follows the item that ends at `end`, or if the input ends with that item or in the
/// first word after it.
fn ensure_item_is_complete(
    text: &mut Text<'_>,
    end: usize,
    column: usize,
) -> Result<(), LineError> {
    let next_end = text.line_end(end)?;
    let next = &text.rest()[end..next_end];
    if is_item(next, column) && next.len() > column + 1 {
        return Ok(());
    }

    let is_cut = !next.ends_with(b"\n")
        && next
            .trim_ascii()
            .iter()
            .all(|byte| byte.is_ascii_alphanumeric() || *byte == b'-');
    if is_cut || next.starts_with(LOG_START) {
        let line = text.line();
        // Skip the item, so that reading does not resume at its dash.
        text.advance(end);
        return Err(LineError::at(line, Cause::Truncated("a list item")));
    }

    match stray_lines::check_line(next.trim_ascii_end()) {
        Some(cause) => Err(LineError::at(text.line_at(end), cause)),
        None => Ok(()),
    }
}

/// Advances past blank lines and comments.
fn skip_comments(text: &mut Text<'_>) -> Result<(), Cause> {
    loop {
        let end = text.line_end(0)?;
        let line = text.rest()[..end].trim_ascii();
        let is_blank_or_comment = line.is_empty() || line.starts_with(b"#");
        if end == 0 || !is_blank_or_comment {
            return Ok(());
        }
        text.advance(end);
    }
}

/// Returns whether the line starts with a list dash in `column`.
fn is_item(line: &[u8], column: usize) -> bool {
    line.get(column) == Some(&b'-')
        && line.get(column + 1).is_none_or(u8::is_ascii_whitespace)
        && line.iter().take(column).all(|byte| *byte == b' ')
}

/// Returns the offset of the first content line from `offset` that is indented by less than `min_indent`. If `is_list`
/// is set, list items one column to the left are still part of the block.
fn block_end(
    text: &mut Text<'_>,
    mut offset: usize,
    min_indent: usize,
    is_list: bool,
) -> Result<usize, Cause> {
    loop {
        // The indentation, a dash and the byte after it must be in the buffer.
        let needed = offset.saturating_add(min_indent).saturating_add(2);
        if text.rest().len() <= needed && text.read_more()? {
            continue;
        }

        let line = text.rest().get(offset..).unwrap_or_default();
        if line.is_empty() || !is_in_block(line, min_indent, is_list) {
            return Ok(offset);
        }
        offset = text.line_end(offset)?;
    }
}

/// Returns whether the first line of `text` is blank, a comment, or part of the block that [`block_end`] describes.
fn is_in_block(text: &[u8], min_indent: usize, is_list: bool) -> bool {
    let Some(column) = text.iter().take(min_indent).position(|byte| *byte != b' ') else {
        return true;
    };
    let is_outer_item = is_list && column + 1 == min_indent && is_item(text, column);
    is_outer_item || matches!(text[column], b'\n' | b'\r' | b'#')
}

/// Returns the document's first key if it is `apiVersion` or `kind`.
pub(super) fn first_key(document: &[u8]) -> Option<&'static [u8]> {
    [&b"apiVersion:"[..], b"kind:"]
        .into_iter()
        .find(|key| document.starts_with(key))
}

/// Returns whether the document ends before the line at `offset`. A repeat of the first key starts a new document,
/// because `>>` and `cat` do not write `---`.
fn is_end(text: &mut Text<'_>, offset: usize, opening_key: Option<&[u8]>) -> Result<bool, Cause> {
    // Fill the buffer for the longest prefix that is compared.
    text.byte(offset + LOG_START.len())?;

    let line = text.rest().get(offset..).unwrap_or_default();
    Ok(line.is_empty()
        || is_document_marker(line)
        || line.starts_with(LOG_START)
        || opening_key.is_some_and(|key| line.starts_with(key)))
}

/// Returns whether the line at `offset` only repeats the document's first line. It starts another object only if the
/// text on each side of it has its own `metadata`.
fn is_duplicate_line(
    text: &mut Text<'_>,
    offset: usize,
    opening_key: Option<&[u8]>,
) -> Result<bool, Cause> {
    let first_line_end = text.line_end(0)?;
    let mut end = text.line_end(offset)?;
    if text.rest()[offset..end].trim_ascii_end() != text.rest()[..first_line_end].trim_ascii_end() {
        return Ok(false);
    }

    while !is_end(text, end, opening_key)? {
        end = text.line_end(end)?;
    }
    Ok(!is_object(&text.rest()[offset..end]) || !is_object(&text.rest()[..offset]))
}

/// Returns whether a part of a document has its own `metadata` or `items`.
fn is_object(part: &[u8]) -> bool {
    memmem::find(part, b"\nmetadata:").is_some() || memmem::find(part, b"\nitems:").is_some()
}

/// Returns whether the line is a document marker (`---` or `...`).
pub(super) fn is_document_marker(line: &[u8]) -> bool {
    (line.starts_with(b"---") || line.starts_with(b"..."))
        && line.get(3).is_none_or(u8::is_ascii_whitespace)
}

/// Returns the end offset of the current document.
pub(super) fn document_end(text: &mut Text<'_>) -> Result<usize, Cause> {
    let mut offset = text.line_end(0)?;
    let opening_key = first_key(text.rest());
    while !is_end(text, offset, opening_key)? {
        offset = text.line_end(offset)?;
    }
    Ok(offset)
}
