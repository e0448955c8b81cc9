//! Splits input into YAML documents and JSON values, and skips container logs between them.

mod block;
mod collector;
mod flow;
mod json_lines;

use memchr::memmem;

pub(crate) use self::collector::{Collector, FileState, ManifestReader};
use self::collector::{ListReader, Mark};
use super::decode::type_of;
use super::error::{Cause, LineError};
use super::kinds::TypeMeta;
use super::text::Text;
use super::value::Syntax;
use super::yaml::{self, RepeatedField, Rest};
use super::{archive, binary, limits, stray_lines};

/// The line that `kubectl cluster-info dump` writes before a container log in single-file output
/// (`pkg/cmd/clusterinfo/clusterinfo_dump.go` in kubectl). The same line with `END` follows the log.
const LOG_START: &[u8] = b"==== START logs for container ";

/// The start of the line that older versions of `kubectl cluster-info dump` write after the dump.
const CLOSING_LINE: &[u8] = b"Cluster info dumped to ";

/// Reads one file, and returns `false` if it is empty. Resets [`Collector::file`] first.
pub(super) fn read_file(mut text: Text<'_>, collector: &mut Collector) -> Result<bool, LineError> {
    collector.file = FileState::default();

    let is_short = text.byte(archive::SIGNATURE_BYTES)?.is_none();
    let is_empty = is_short && has_only_separators(text.rest());
    if let Some(cause) = binary::detect_binary(text.rest()) {
        return Err(cause.into());
    }

    read(&mut text, collector)?;
    Ok(!is_empty)
}

fn has_only_separators(text: &[u8]) -> bool {
    text.split(u8::is_ascii_whitespace)
        .all(|word| matches!(word, b"" | b"---"))
}

/// Reads all documents in `text`. After an error that the collector skips, continues with the next document.
fn read(text: &mut Text<'_>, collector: &mut Collector) -> Result<(), LineError> {
    loop {
        json_lines::read(text, collector)?;

        let section = next_section(text, collector);
        let first_line = text.line();
        let consumed = text.consumed();

        let result = match section {
            Ok(None) => return Ok(()),
            Ok(Some(Section::Document(syntax))) => {
                let first_manifest = collector.manifests.len();
                let result = read_document(text, collector, syntax);
                if result.is_ok() {
                    note_missing_separator(text, collector, first_manifest);
                }
                result
            }
            Ok(Some(Section::Log)) => skip_log(text),
            Err(error) => Err(error),
        };

        let error = match result {
            Err(error) => error,
            // A section that consumes nothing, such as a final `-`, would be read forever.
            Ok(()) if text.consumed() == consumed => {
                LineError::at(first_line, Cause::Truncated("a document"))
            }
            Ok(()) => continue,
        };
        let resume_line = error.line.unwrap_or_default().max(first_line + 1);
        collector.skip(error.into())?;
        skip_to_document(text, resume_line)?;
    }
}

/// Records a missing `---` if another document starts directly after the one that was just read, whose manifests start
/// at position `first`. kubectl would ignore those manifests.
fn note_missing_separator(text: &Text<'_>, collector: &mut Collector, first: usize) {
    if collector.reads_all_manifests() && block::first_key(text.rest()).is_some() {
        let positions = first..collector.manifests.len();
        collector
            .file
            .missing_separators
            .push((positions, text.line()));
    }
}

/// Advances to the first line from `min_line` that can start a document, a list item or a log.
fn skip_to_document(text: &mut Text<'_>, min_line: u64) -> Result<(), Cause> {
    const STARTS: [&[u8]; 7] = [
        b"{",
        b"[",
        b"---",
        b"- ",
        b"apiVersion:",
        b"kind:",
        LOG_START,
    ];

    loop {
        let end = text.line_end(0)?;
        if end == 0 {
            return Ok(());
        }
        if text.line() >= min_line && STARTS.iter().any(|start| text.rest().starts_with(start)) {
            return Ok(());
        }
        text.advance(end);
    }
}

/// The next section of the input.
enum Section {
    Document(Syntax),
    Log,
}

/// Advances to the start of the next document or log. Returns `None` at the end of the input.
fn next_section(
    text: &mut Text<'_>,
    collector: &mut Collector,
) -> Result<Option<Section>, LineError> {
    loop {
        let mut offset = 0;
        while text
            .byte(offset)?
            .is_some_and(|byte| byte.is_ascii_whitespace())
        {
            offset += 1;
        }
        if let Some(b'{' | b'[') = text.byte(offset)? {
            text.advance(offset);
            return Ok(Some(Section::Document(Syntax::Flow)));
        }

        let line_start = text.rest()[..offset]
            .iter()
            .rposition(|byte| *byte == b'\n')
            .map_or(0, |line_feed| line_feed + 1);
        text.advance(line_start);
        let indent = offset - line_start;
        let Some(first) = text.byte(indent)? else {
            return Ok(None);
        };
        if first == 0 {
            return Err(LineError::at(text.line(), Cause::Nul));
        }

        let end = text
            .line_end(indent)
            .map_err(|cause| LineError::at(text.line(), cause))?;
        let line = text.rest()[indent..end].trim_ascii_end();
        if line.starts_with(LOG_START) {
            return Ok(Some(Section::Log));
        }

        let is_marker = block::is_document_marker(&text.rest()[..end]);
        let after_marker = line.get(3..).unwrap_or_default().trim_ascii_start();
        let has_content_after_marker =
            is_marker && !after_marker.is_empty() && !after_marker.starts_with(b"#");
        if has_content_after_marker {
            // A document can start on the same line as its `---` marker.
            let content_offset = line.len() - after_marker.len();
            text.advance(indent + content_offset);
        } else if is_marker || line.starts_with(b"#") || line.starts_with(b"%") || line == b"null" {
            text.advance(end);
        } else if line.starts_with(CLOSING_LINE) {
            collector.file.is_cluster_info_dump = true;
            text.advance(end);
        } else if let Some(cause) = stray_lines::check_line(line) {
            return Err(LineError::at(text.line(), cause));
        } else {
            return Ok(Some(Section::Document(Syntax::Block)));
        }
    }
}

/// Reads a document item by item. If items cannot be parsed separately, as with aliases, parses it as a whole,
/// unless the document is too large or that has failed too often in this file.
fn read_document(
    text: &mut Text<'_>,
    collector: &mut Collector,
    syntax: Syntax,
) -> Result<(), LineError> {
    let read_by_item = match syntax {
        Syntax::Flow => flow::document,
        Syntax::Block => block::document,
    };

    text.set_checkpoint();
    let mark = collector.mark();
    let result = read_by_item(text, collector);

    let whole_document_may_succeed = match &result {
        Ok(()) => collector.has_syntax_error_since(mark),
        Err(error) => whole_document_may_accept(&error.cause, syntax),
    };
    let may_retry = collector.file.whole_document_failures < limits::MAX_WHOLE_DOCUMENT_FAILURES;
    if !whole_document_may_succeed || !may_retry {
        return result;
    }

    // Many aliases stop the reading by item before it has reached the size limit.
    let has_stopped_at_alias = matches!(&result, Err(error) if matches!(error.cause, Cause::Alias));
    let is_too_large = !text.rewind()
        || (has_stopped_at_alias && block::document_end(text)? > limits::MAX_DOCUMENT_BYTES);
    if is_too_large {
        return explain_unresolved_alias(result, collector, mark);
    }
    collector.roll_back(mark);
    match read_whole_document(text, collector, syntax) {
        Err(error) if is_whole_document_failure(&error.cause) => {
            // Reading by item keeps the intact items, and its errors are more precise.
            collector.file.whole_document_failures =
                collector.file.whole_document_failures.saturating_add(1);
            collector.roll_back(mark);
            read_by_item(text, collector)
        }
        result => result,
    }
}

/// Returns whether an error from reading by item can occur in a valid document.
fn whole_document_may_accept(cause: &Cause, syntax: Syntax) -> bool {
    match cause {
        Cause::Malformed(_) | Cause::Alias | Cause::ExpansionTooLarge => true,
        // The scanner misreads a brace or quote inside an unquoted scalar.
        Cause::Truncated(_) => syntax == Syntax::Flow,
        // kubectl accepts a value in quotes or brackets that continues on an unindented line, which can have any text.
        Cause::StrayLine | Cause::Failure(_) => syntax == Syntax::Block,
        _ => false,
    }
}

/// Returns whether an error means that the document cannot be parsed as a whole either.
fn is_whole_document_failure(cause: &Cause) -> bool {
    matches!(
        cause,
        Cause::Malformed(_)
            | Cause::Alias
            | Cause::Truncated(_)
            | Cause::Encoding
            | Cause::ObjectTooLarge
            | Cause::StrayLine
    )
}

/// Returns the result for a document that is too large to be parsed as a whole. If it has an alias, its size is the error.
fn explain_unresolved_alias(
    result: Result<(), LineError>,
    collector: &Collector,
    mark: Mark,
) -> Result<(), LineError> {
    let alias = collector
        .errors_since(mark)
        .chain(result.as_ref().err())
        .find(|error| matches!(error.cause, Cause::Alias));
    match alias {
        Some(error) => Err(LineError {
            line: error.line,
            cause: Cause::DocumentTooLarge,
        }),
        None => result,
    }
}

/// Reads a document as a whole, with its aliases.
fn read_whole_document(
    text: &mut Text<'_>,
    collector: &mut Collector,
    syntax: Syntax,
) -> Result<(), LineError> {
    let line = text.line();
    let end = block::document_end(text)?;
    let document = std::str::from_utf8(&text.rest()[..end])
        .map_err(|_| LineError::at(line, Cause::Encoding))?;

    let repeated_field = if collector.reads_manifests() {
        RepeatedField::Replaces
    } else {
        RepeatedField::IsError
    };
    let mut list = ListReader::new(collector, Syntax::Flow, line, &TypeMeta::default());
    let Rest { fields, has_items } = yaml::document(document, line, repeated_field, &mut |json| {
        list.item(json.as_bytes(), line)
    })?;
    if syntax == Syntax::Block && stray_lines::has_stray_key(&fields) {
        return Err(LineError::at(line, Cause::StrayLine));
    }

    let json = fields.to_string();
    let type_meta = type_of(&json, Syntax::Flow).unwrap_or_default();
    if has_items && syntax == Syntax::Block && type_meta.is_truncated_list() {
        return Err(LineError::at(line, Cause::Truncated("a list")));
    }
    if has_items || type_meta.kind.ends_with("List") {
        list.end(&type_meta)?;
    } else {
        collector.read_single(json.as_bytes(), Syntax::Flow, line)?;
    }

    text.advance(end);
    Ok(())
}

/// Skips a container log and its end marker. The log's last line may lack a line feed.
fn skip_log(text: &mut Text<'_>) -> Result<(), LineError> {
    let line = text.line();
    let end = text.line_end(0)?;
    let start_marker = text.rest()[..end].trim_ascii_end().to_vec();
    let after_start = start_marker.get(b"==== START".len()..).unwrap_or_default();
    let end_marker = [b"==== END", after_start].concat();
    text.advance(end);

    loop {
        if let Some(offset) = memmem::find(text.rest(), &end_marker) {
            text.advance(offset + end_marker.len());
            return Ok(());
        }

        // The end marker can continue in the next chunk.
        text.advance(text.rest().len().saturating_sub(end_marker.len()));
        if !text.read_more()? {
            text.advance(text.rest().len());
            return Err(LineError::at(line, Cause::Truncated("a container log")));
        }
    }
}
