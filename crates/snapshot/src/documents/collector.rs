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

    fn read_as(&self, type_meta: &TypeMeta) -> ReadAs {
        if self.reads_manifests { type_meta.read_in_manifest_as() } else { type_meta.read_as() }
    }

    /// Reads a document that is one object.
    pub(crate) fn read_single(&mut self, text: &[u8], syntax: Syntax, line: u64) -> Result<(), LineError> {
        let text = utf8(text, line)?;
        let type_ = type_of(text, syntax);
        let type_ = type_.map_err(|error| LineError::at(line + error.line - 1, Cause::Malformed(error.message)))?;
        match self.read_as(&type_) {
            _ if type_.kind.is_empty() => Ok(()),
            ReadAs::Other if self.reads_manifests => match type_.likely_intended() {
                Some(intended) => {
                    Err(LineError::at(line, Cause::Malformed(format!("unknown {type_}; use {intended}"))))
                }
                None => self.object(text, syntax, ReadAs::Other, line),
            },
            // The list may have items in a form that the splitter did not recognize.
            ReadAs::List => Err(LineError::at(line, Cause::Malformed(UNSPLITTABLE_LIST.to_owned()))),
            read_as => self.object(text, syntax, read_as, line),
        }
    }

    fn object(&mut self, text: &str, syntax: Syntax, read_as: ReadAs, line: u64) -> Result<(), LineError> {
        self.objects += 1;
        decode_for_storage(text, syntax, read_as, line)?.map_or(Ok(()), |decoded| self.add(decoded))
    }

    pub(crate) fn add(&mut self, decoded: Decoded) -> Result<(), LineError> {
        match decoded {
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
    fn record_list_kind(&mut self, type_meta: &TypeMeta) {
        if let Some(ReadAs::Object(kind, _)) = type_meta.items().map(|items| items.read_as()) {
            self.kinds.insert(kind);
        }
    }
}

/// A reader that receives a list's items one at a time.
pub(super) struct ListReader<'a> {
    collector: &'a mut Collector,
    syntax: Syntax,
    line: u64,
    /// How to read the items, if the list's `kind` specifies it.
    items: Option<ReadAs>,
    batch: Batch,
    /// Items without a `kind`, buffered until the list's `kind` is known.
    untyped: Vec<(u64, Box<str>)>,
    untyped_bytes: usize,
}

impl<'a> ListReader<'a> {
    pub(super) fn new(collector: &'a mut Collector, syntax: Syntax, line: u64, type_meta: &TypeMeta) -> Self {
        let items = type_meta.items().map(|items| collector.read_as(&items));
        Self { collector, syntax, line, items, batch: Batch::default(), untyped: Vec::new(), untyped_bytes: 0 }
    }

    /// Reads an item, either immediately or in a later batch.
    pub(super) fn item(&mut self, text: &[u8], line: u64) -> Result<(), LineError> {
        if let Some(read_as) = self.items {
            return self.add(text, read_as, line);
        }
        let item_text = utf8(text, line)?;
        let parsed_type = type_of(item_text, self.syntax);
        let type_meta =
            parsed_type.map_err(|error| LineError::at(line + error.line - 1, Cause::Malformed(error.message)))?;
        if type_meta.kind.is_empty() {
            self.untyped_bytes += text.len();
            if self.untyped_bytes > limits::MAX_UNTYPED_ITEM_BYTES {
                return Err(LineError::at(self.line, Cause::KindLast));
            }
            self.untyped.push((line, item_text.into()));
            return Ok(());
        }
        match self.collector.read_as(&type_meta) {
            ReadAs::List => self.list(text, line),
            read_as => self.add(text, read_as, line),
        }
    }

    fn add(&mut self, text: &[u8], read_as: ReadAs, line: u64) -> Result<(), LineError> {
        self.collector.objects += 1;
        if !matches!(read_as, ReadAs::Other) {
            self.batch.add(utf8(text, line)?, self.syntax, read_as, line);
        }
        if self.batch.is_full() { self.flush() } else { Ok(()) }
    }

    /// Decodes the pending batch.
    fn flush(&mut self) -> Result<(), LineError> {
        self.batch.read()?.into_iter().try_for_each(|decoded| self.collector.add(decoded))
    }

    /// Reads a nested list.
    fn list(&mut self, text: &[u8], line: u64) -> Result<(), LineError> {
        if self.collector.list_depth == limits::MAX_LIST_DEPTH {
            return Err(LineError::at(line, Cause::Nested));
        }
        self.collector.list_depth += 1;
        let result = super::read(&mut Text::new(text).with_first_line(line), self.collector);
        self.collector.list_depth -= 1;
        result
    }

    /// Finishes the list. `type_meta` is its final type, which can be empty.
    pub(super) fn end(mut self, type_meta: &TypeMeta) -> Result<(), LineError> {
        self.collector.record_list_kind(type_meta);
        if !type_meta.kind.is_empty() {
            self.collector.objects += 1;
        }
        if let Some(read_as) = type_meta.items().map(|items| self.collector.read_as(&items)) {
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
