//! Splits input into YAML documents and JSON values, and skips container logs between them.

mod block;
mod collector;
mod flow;

use memchr::memmem;

pub(crate) use self::collector::Collector;
use self::collector::ListReader;
use super::decode::type_of;
use super::error::{Cause, LineError};
use super::full_yaml::{self, Part};
use super::kinds::TypeMeta;
use super::stray_lines;
use super::syntax::Syntax;
use super::text::Text;

/// The line that `kubectl cluster-info dump` writes before a container log in single-file output
/// (`pkg/cmd/clusterinfo/clusterinfo_dump.go` in kubectl). The same line with `END` follows the log.
const LOG_START: &[u8] = b"==== START logs for container ";

/// Reads all documents in `text`.
pub(super) fn read(text: &mut Text<'_>, gathering: &mut Collector) -> Result<(), LineError> {
    while let Some(begin) = next_section(text)? {
        match begin {
            Section::Document(syntax) => read_document(text, gathering, syntax)?,
            Section::Log => skip_log(text)?,
        }
    }
    Ok(())
}

/// The next section of the input.
enum Section {
    Document(Syntax),
    Log,
}

/// Advances to the first brace or first line of the next document or log.
fn next_section(text: &mut Text<'_>) -> Result<Option<Section>, LineError> {
    loop {
        let mut at = 0;
        while text.byte(at)?.is_some_and(|byte| byte.is_ascii_whitespace()) {
            at += 1;
        }
        if let Some(b'{' | b'[') = text.byte(at)? {
            text.advance(at);
            return Ok(Some(Section::Document(Syntax::Flow)));
        }
        let begin = text.rest()[..at].iter().rposition(|byte| *byte == b'\n').map_or(0, |line_feed| line_feed + 1);
        text.advance(begin);
        let at = at - begin;
        let Some(first) = text.byte(at)? else { return Ok(None) };
        if first == 0 {
            return Err(LineError::at(text.line(), Cause::Nul));
        }
        let end = text.line_end(at).map_err(|cause| LineError::at(text.line(), cause))?;
        let line = text.rest()[at..end].trim_ascii_end();
        if line.starts_with(LOG_START) {
            return Ok(Some(Section::Log));
        }
        let is_mark = block::is_document_marker(&text.rest()[..end]);
        let behind = line.get(3..).unwrap_or_default().trim_ascii_start();
        if is_mark && !behind.is_empty() && !behind.starts_with(b"#") {
            // A document can start on the same line as its `---` marker.
            let behind = end - at - behind.len();
            text.advance(at + behind.min(end - at));
        } else if is_mark || line.starts_with(b"#") || line.starts_with(b"%") {
            text.advance(end);
        } else if let Some(cause) = stray_lines::check_line(line) {
            return Err(LineError::at(text.line(), cause));
        } else {
            return Ok(Some(Section::Document(Syntax::Block)));
        }
    }
}

/// Reads a document item by item. Falls back to the full parser if items cannot be parsed separately, as with aliases.
fn read_document(text: &mut Text<'_>, gathering: &mut Collector, syntax: Syntax) -> Result<(), LineError> {
    text.set_checkpoint();
    let (length, manifests, objects) = (gathering.store.len(), gathering.manifests.len(), gathering.objects);
    let read = match syntax {
        Syntax::Flow => flow::document(text, gathering),
        Syntax::Block => block::document(text, gathering),
    };
    let Err(trouble) = read else { return Ok(()) };
    let may_be_whole = match trouble.cause {
        Cause::Malformed(_) => true,
        // The scanner misreads a brace or quote inside an unquoted scalar.
        Cause::Truncated(_) => syntax == Syntax::Flow,
        _ => false,
    };
    if !may_be_whole || !text.rewind() {
        return Err(trouble);
    }
    gathering.store.truncate(length);
    gathering.manifests.truncate(manifests);
    gathering.objects = objects;
    match read_with_full_parser(text, gathering, syntax) {
        Err(LineError { cause: Cause::Malformed(message), .. }) if message != full_yaml::EXPANSION_TOO_LARGE => {
            Err(trouble)
        }
        Err(LineError { cause: Cause::ObjectTooLarge, .. }) => Err(trouble),
        result => result,
    }
}

/// Reads an entire document with the full YAML parser.
fn read_with_full_parser(text: &mut Text<'_>, gathering: &mut Collector, syntax: Syntax) -> Result<(), LineError> {
    let (line, end) = (text.line(), block::document_end(text)?);
    let document = std::str::from_utf8(&text.rest()[..end]).map_err(|_| LineError::at(line, Cause::Encoding))?;
    let mut list = ListReader::new(gathering, Syntax::Flow, line, &TypeMeta::default());
    let mut rest = None;
    let mut trouble = None;
    let read = full_yaml::document(document, &mut |part| match part {
        Part::Item(json) => list.item(json.as_bytes(), line).map_err(|error| trouble = Some(error)).is_ok(),
        Part::Rest { json, has_items } => {
            rest = Some((json.to_owned(), has_items));
            true
        }
    });
    if let Some(trouble) = trouble {
        return Err(trouble);
    }
    read.map_err(|wrong| LineError::at(line + wrong.line - 1, Cause::Malformed(wrong.message)))?;
    if let Some((json, has_items)) = rest {
        let type_ = type_of(&json, Syntax::Flow).unwrap_or_default();
        if has_items && syntax == Syntax::Block && type_.is_truncated_list() {
            return Err(LineError::at(line, Cause::Truncated("a list")));
        }
        if has_items || type_.kind.ends_with("List") {
            list.end(&type_)?;
        } else {
            gathering.read_single(json.as_bytes(), Syntax::Flow, line)?;
        }
    }
    text.advance(end);
    Ok(())
}

/// Skips a container log and its end marker. The log's last line may lack a line feed.
fn skip_log(text: &mut Text<'_>) -> Result<(), LineError> {
    let line = text.line();
    let end = text.line_end(0)?;
    let mark = text.rest()[..end].trim_ascii_end().to_vec();
    let mark = [b"==== END", mark.get(b"==== START".len()..).unwrap_or_default()].concat();
    text.advance(end);
    loop {
        if let Some(found) = memmem::find(text.rest(), &mark) {
            text.advance(found + mark.len());
            return Ok(());
        }
        text.advance(text.rest().len().saturating_sub(mark.len()));
        if !text.read_more()? {
            return Err(LineError::at(line, Cause::Truncated("a container log")));
        }
    }
}
