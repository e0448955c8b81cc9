//! Accumulates objects, lists and snapshot headers across input files.

use std::collections::BTreeSet;

use belay_simulate::objects::Kind;

use crate::batch::{Batch, Decoded, decode_for_storage};
use crate::decode::{Configuration, type_of};
use crate::error::{Cause, LineError};
use crate::header::Header;
use crate::kinds::{ReadAs, TypeMeta};
use crate::limits;
use crate::store::Store;
use crate::syntax::Syntax;
use crate::text::Text;
use crate::workload::Manifest;

const UNSPLITTABLE_LIST: &str = "this list is too large to parse unless each item starts on a separate line";

/// Everything that has been read so far.
#[derive(Debug, Default)]
pub(crate) struct Collector {
    pub(crate) store: Store,
    pub(crate) header: Option<Header>,
    pub(crate) configurations: Vec<Configuration>,
    /// The kinds that had an object or a typed list, even an empty one.
    pub(crate) kinds: BTreeSet<Kind>,
    /// Number of objects with a `kind`, including ignored ones.
    pub(crate) objects: usize,
    /// Whether a YAML object ended without a line feed, which is the only sign that such input is truncated.
    pub(crate) may_be_truncated: bool,
    /// The objects that were read, if the input is manifests.
    pub(crate) manifests: Vec<Manifest>,
    reads_manifests: bool,
    /// The current nesting depth of lists.
    list_depth: u8,
}

impl Collector {
    /// Creates a collector for manifests.
    pub(crate) fn for_manifests() -> Self {
        Self { reads_manifests: true, ..Self::default() }
    }

    fn read_as(&self, type_: &TypeMeta) -> ReadAs {
        if self.reads_manifests { type_.read_in_manifest_as() } else { type_.read_as() }
    }

    /// Reads a document that is one object.
    pub(crate) fn read_single(&mut self, text: &[u8], syntax: Syntax, line: u64) -> Result<(), LineError> {
        let text = utf8(text, line)?;
        let type_ = type_of(text, syntax);
        let type_ = type_.map_err(|wrong| LineError::at(line + wrong.line - 1, Cause::Malformed(wrong.message)))?;
        match self.read_as(&type_) {
            _ if type_.kind.is_empty() => Ok(()),
            ReadAs::Other if self.reads_manifests => match type_.likely_intended() {
                Some(meant) => Err(LineError::at(line, Cause::Malformed(format!("unknown {type_}; use {meant}")))),
                None => self.object(text, syntax, ReadAs::Other, line),
            },
            // The list may have items in a form that the splitter did not recognize.
            ReadAs::List => Err(LineError::at(line, Cause::Malformed(UNSPLITTABLE_LIST.to_owned()))),
            read_as => self.object(text, syntax, read_as, line),
        }
    }

    fn object(&mut self, text: &str, syntax: Syntax, read_as: ReadAs, line: u64) -> Result<(), LineError> {
        self.objects += 1;
        decode_for_storage(text, syntax, read_as, line)?.map_or(Ok(()), |kept| self.add(kept))
    }

    pub(crate) fn add(&mut self, kept: Decoded) -> Result<(), LineError> {
        match kept {
            Decoded::Object(entry) => {
                self.kinds.insert(entry.kind());
                self.store.add(entry)?;
            }
            Decoded::Manifest(_) if self.manifests.len() >= limits::MAX_MANIFEST_OBJECTS => {
                return Err(Cause::TooManyManifests.into());
            }
            Decoded::Manifest(manifest) => self.manifests.push(manifest),
            Decoded::Configuration(configuration) => {
                if !self.configurations.contains(&configuration) {
                    self.configurations.push(configuration);
                }
            }
            Decoded::Header(header) => {
                if self.header.as_ref().is_none_or(|other| other.taken_at <= header.taken_at) {
                    self.header = Some(header);
                }
            }
        }
        Ok(())
    }

    /// Records that the list's item kind was read, even if the list is empty.
    fn record_list_kind(&mut self, type_: &TypeMeta) {
        if let Some(ReadAs::Object(kind, _)) = type_.items().map(|items| items.read_as()) {
            self.kinds.insert(kind);
        }
    }
}

/// A reader that receives a list's items one at a time.
pub(super) struct ListReader<'a> {
    gathering: &'a mut Collector,
    syntax: Syntax,
    line: u64,
    /// How to read the items, if the list's `kind` specifies it.
    items: Option<ReadAs>,
    batch: Batch,
    /// Items without a `kind`, buffered until the list's `kind` is known.
    untyped: Vec<(u64, Box<str>)>,
    bytes: usize,
}

impl<'a> ListReader<'a> {
    pub(super) fn new(gathering: &'a mut Collector, syntax: Syntax, line: u64, type_: &TypeMeta) -> Self {
        let items = type_.items().map(|items| gathering.read_as(&items));
        Self { gathering, syntax, line, items, batch: Batch::default(), untyped: Vec::new(), bytes: 0 }
    }

    /// Reads an item, either immediately or in a later batch.
    pub(super) fn item(&mut self, text: &[u8], line: u64) -> Result<(), LineError> {
        if let Some(read_as) = self.items {
            return self.add(text, read_as, line);
        }
        let whole = utf8(text, line)?;
        let type_ = type_of(whole, self.syntax);
        let type_ = type_.map_err(|wrong| LineError::at(line + wrong.line - 1, Cause::Malformed(wrong.message)))?;
        if type_.kind.is_empty() {
            self.bytes += text.len();
            if self.bytes > limits::MAX_UNTYPED_ITEM_BYTES {
                return Err(LineError::at(self.line, Cause::KindLast));
            }
            self.untyped.push((line, whole.into()));
            return Ok(());
        }
        match self.gathering.read_as(&type_) {
            ReadAs::List => self.list(text, line),
            read_as => self.add(text, read_as, line),
        }
    }

    fn add(&mut self, text: &[u8], read_as: ReadAs, line: u64) -> Result<(), LineError> {
        self.gathering.objects += 1;
        if !matches!(read_as, ReadAs::Other) {
            self.batch.add(utf8(text, line)?, self.syntax, read_as, line);
        }
        if self.batch.is_full() { self.flush() } else { Ok(()) }
    }

    /// Decodes the pending batch.
    fn flush(&mut self) -> Result<(), LineError> {
        self.batch.read()?.into_iter().try_for_each(|kept| self.gathering.add(kept))
    }

    /// Reads a nested list.
    fn list(&mut self, text: &[u8], line: u64) -> Result<(), LineError> {
        if self.gathering.list_depth == limits::MAX_LIST_DEPTH {
            return Err(LineError::at(line, Cause::Nested));
        }
        self.gathering.list_depth += 1;
        let read = super::read(&mut Text::new(text).with_first_line(line), self.gathering);
        self.gathering.list_depth -= 1;
        read
    }

    /// Finishes the list. `type_meta` is its final type, which can be empty.
    pub(super) fn end(mut self, type_: &TypeMeta) -> Result<(), LineError> {
        self.gathering.record_list_kind(type_);
        if !type_.kind.is_empty() {
            self.gathering.objects += 1;
        }
        if let Some(read_as) = type_.items().map(|items| self.gathering.read_as(&items)) {
            for (line, text) in std::mem::take(&mut self.untyped) {
                self.add(text.as_bytes(), read_as, line)?;
            }
        }
        self.flush()
    }
}

fn utf8(text: &[u8], line: u64) -> Result<&str, LineError> {
    std::str::from_utf8(text).map_err(|error| {
        let before = text.get(..error.valid_up_to()).unwrap_or_default();
        LineError::at(line + memchr::memchr_iter(b'\n', before).count() as u64, Cause::Encoding)
    })
}
