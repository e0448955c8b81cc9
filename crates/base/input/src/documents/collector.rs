//! Accumulates objects, lists and snapshot headers across input files.

use std::any::Any;
use std::collections::BTreeSet;
use std::ops::Range;

use belay_objects::{Kind, ReplicaEncoder};

use crate::batch::{Batch, Decoded, decode_for_storage};
use crate::decode::{Configuration, type_of};
use crate::error::{Cause, LineError};
use crate::header::Header;
use crate::kinds::{ReadAs, TypeMeta};
use crate::limits;
use crate::references::References;
use crate::related::Related;
use crate::shape::infer_kind;
use crate::skipped::{self, Skipped, Unreadable, is_well_formed};
use crate::store::Store;
use crate::text::Text;
use crate::untyped::is_unrelated_data;
use crate::value::Syntax;
use crate::warnings::InputWarning;

const UNSPLITTABLE_LIST: &str =
    "this list is too large to parse unless each item starts on a separate line";

/// An object of a manifest, in the type of the crate that reads it.
type Manifest = Box<dyn Any + Send>;

/// The functions of a [`FromManifest`](crate::parsing::FromManifest) type.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ManifestReader {
    /// Whether every document is read, even one without a `kind`.
    pub(crate) reads_all: bool,
    pub(crate) selects: fn(&TypeMeta) -> bool,
    pub(crate) check_type: fn(&TypeMeta) -> Result<(), Cause>,
    pub(crate) read: fn(&TypeMeta, &str, Syntax, u64) -> Result<Manifest, LineError>,
}

/// Everything that has been read so far.
#[derive(Debug, Default)]
pub(crate) struct Collector {
    pub(crate) store: Store,
    pub(crate) related: Related,
    pub(crate) references: BTreeSet<References>,
    pub(crate) header: Option<Header>,
    pub(crate) configurations: Vec<Configuration>,
    /// The kinds that had an object or a typed list, even an empty one.
    pub(crate) kinds: BTreeSet<Kind>,
    pub(crate) autoscaler_status: Option<String>,
    pub(crate) autoscaler_priorities: Option<String>,
    /// The distinct warnings of the snapshots that were read, up to [`limits::MAX_SNAPSHOT_WARNINGS`].
    pub(crate) warnings: Vec<InputWarning>,
    pub(crate) file: FileState,
    /// The objects that were read, if the input is manifests.
    pub(crate) manifests: Vec<Manifest>,
    /// Set if the input is manifests.
    manifest_reader: Option<ManifestReader>,
    /// The number of lists that enclose the current list.
    list_depth: u8,
    replicas: ReplicaEncoder,
}

/// What is known about the current file.
#[derive(Debug, Default)]
pub(crate) struct FileState {
    /// Number of objects and lists whose kind is stated or inferred, including ignored ones.
    pub(crate) objects: usize,
    pub(crate) skipped: Skipped,
    /// The line of the first document that is neither an object nor unrelated data.
    pub(crate) message_line: Option<u64>,
    /// Whether a YAML object ended without a line feed, which is the only sign that such input is truncated.
    pub(crate) may_be_truncated: bool,
    /// Whether the file has the closing line of `kubectl cluster-info dump`.
    pub(crate) is_cluster_info_dump: bool,
    /// The positions of the manifests that no `---` follows, with the line at which the next document starts.
    pub(crate) missing_separators: Vec<(Range<usize>, u64)>,
    /// Number of documents that could not be parsed as a whole either.
    pub(super) whole_document_failures: u8,
    /// Number of items that were skipped for an alias since the last rollback.
    unresolved_aliases: usize,
}

/// A state of a [`Collector`] to return to.
#[derive(Clone, Copy)]
pub(crate) struct Mark {
    stored: usize,
    related: usize,
    manifests: usize,
    objects: usize,
    skipped: skipped::Mark,
}

impl Collector {
    /// Creates a collector for manifests.
    pub(crate) fn for_manifests(reader: ManifestReader) -> Self {
        Self {
            manifest_reader: Some(reader),
            ..Self::default()
        }
    }

    pub(super) fn reads_manifests(&self) -> bool {
        self.manifest_reader.is_some()
    }

    /// Returns whether the input is the manifests of a forecast.
    pub(super) fn reads_all_manifests(&self) -> bool {
        self.manifest_reader.is_some_and(|reader| reader.reads_all)
    }

    pub(super) fn read_as(&self, type_meta: &TypeMeta) -> ReadAs {
        match self.manifest_reader {
            Some(reader) => match type_meta.read_as() {
                read_as @ (ReadAs::List | ReadAs::Status) => read_as,
                _ if reader.reads_all => ReadAs::Manifest,
                ReadAs::ConfigMap { .. } | ReadAs::Header => ReadAs::Other,
                _ if (reader.selects)(type_meta) => ReadAs::Manifest,
                _ => ReadAs::Other,
            },
            None if self.related.is_enabled => type_meta.read_with_related_as(),
            None => type_meta.read_as(),
        }
    }

    pub(crate) fn mark(&self) -> Mark {
        Mark {
            stored: self.store.len(),
            related: self.related.store.len(),
            manifests: self.manifests.len(),
            objects: self.file.objects,
            skipped: self.file.skipped.mark(),
        }
    }

    /// Forgets the objects and errors that were added after `mark`.
    pub(crate) fn roll_back(&mut self, mark: Mark) {
        self.store.truncate(mark.stored);
        self.related.store.truncate(mark.related);
        self.manifests.truncate(mark.manifests);
        self.file.objects = mark.objects;
        self.file.skipped.roll_back(mark.skipped);
        self.file.unresolved_aliases = 0;
    }

    pub(super) fn has_syntax_error_since(&self, mark: Mark) -> bool {
        self.file.skipped.has_syntax_error_since(mark.skipped)
    }

    pub(super) fn errors_since(&self, mark: Mark) -> impl Iterator<Item = &LineError> {
        self.file.skipped.errors_since(mark.skipped)
    }

    /// Records text that is skipped. Returns its error if reading must stop instead.
    pub(super) fn skip(&mut self, unreadable: Unreadable) -> Result<(), LineError> {
        let cause = &unreadable.error.cause;
        if matches!(cause, Cause::Alias) {
            self.file.unresolved_aliases += 1;
        }

        let has_many_aliases = self.file.unresolved_aliases > limits::MAX_UNRESOLVED_ALIASES;
        if self.reads_manifests() || !cause.is_recoverable() || has_many_aliases {
            return Err(unreadable.error);
        }
        self.file.skipped.add(unreadable);
        Ok(())
    }

    /// Returns an object's type. In a cluster dump, well-formed text that is not an object has an empty type.
    fn type_of(&self, text: &str, syntax: Syntax, line: u64) -> Result<TypeMeta, LineError> {
        match type_of(text, syntax) {
            Err(_) if !self.reads_manifests() && is_well_formed(text) => Ok(TypeMeta::default()),
            result => result.map_err(|error| error.into_line_error(line)),
        }
    }

    /// Returns how to read an object without a `kind`. In a cluster dump, its fields must show the kind. In manifests,
    /// it is read only if every document is.
    fn infer(&self, text: &str, syntax: Syntax) -> Option<ReadAs> {
        match self.manifest_reader {
            Some(reader) => reader.reads_all.then_some(ReadAs::Manifest),
            None => infer_kind(text, syntax).map(|kind| ReadAs::Object(kind, None)),
        }
    }

    /// Reads a document that is one object.
    pub(crate) fn read_single(
        &mut self,
        text: &[u8],
        syntax: Syntax,
        line: u64,
    ) -> Result<(), LineError> {
        let text = utf8(text, line)?;
        let type_meta = self.type_of(text, syntax, line)?;
        if let Some(reader) = self.manifest_reader {
            check_manifest_type(reader, &type_meta).map_err(|cause| LineError::at(line, cause))?;
        }

        match self.read_as(&type_meta) {
            ReadAs::Manifest => self.add_manifest(&type_meta, text, syntax, line),
            _ if type_meta.kind.is_empty() => self.add_untyped(text, syntax, line),
            // The list may have items in a form that the splitter did not recognize.
            ReadAs::List => Err(LineError::at(
                line,
                Cause::Malformed(UNSPLITTABLE_LIST.to_owned()),
            )),
            read_as => self.add_typed(text, syntax, read_as, line),
        }
    }

    /// Adds a document without a `kind` if its fields show the kind. Otherwise it is unrelated data or a message.
    fn add_untyped(&mut self, text: &str, syntax: Syntax, line: u64) -> Result<(), LineError> {
        if let Some(read_as) = self.infer(text, syntax) {
            return self.add_object(text, syntax, read_as, line);
        }

        if !is_unrelated_data(text) {
            self.file.message_line.get_or_insert(line);
        }
        Ok(())
    }

    /// Adds a document with a `kind`. YAML that ends without a line feed is reported as truncated if it has no
    /// `metadata` or is malformed.
    fn add_typed(
        &mut self,
        text: &str,
        syntax: Syntax,
        read_as: ReadAs,
        line: u64,
    ) -> Result<(), LineError> {
        let skipped_before = self.file.skipped.object_count;
        self.add_object(text, syntax, read_as, line)?;
        let was_skipped = self.file.skipped.object_count != skipped_before;

        // An object of an ignored kind was not parsed.
        let needs_validation =
            self.file.may_be_truncated && syntax == Syntax::Block && !was_skipped;
        if !needs_validation {
            return Ok(());
        }

        let is_complete = text.contains("metadata") && is_well_formed(text);
        if !is_complete {
            self.skip(LineError::at(line, Cause::Truncated("a document")).into())?;
        }
        Ok(())
    }

    fn add_object(
        &mut self,
        text: &str,
        syntax: Syntax,
        read_as: ReadAs,
        line: u64,
    ) -> Result<(), LineError> {
        self.file.objects += 1;
        match decode_for_storage(text, syntax, read_as, line, &mut self.replicas) {
            Some(decoded) => self.add(decoded),
            None => Ok(()),
        }
    }

    fn add_manifest(
        &mut self,
        type_meta: &TypeMeta,
        text: &str,
        syntax: Syntax,
        line: u64,
    ) -> Result<(), LineError> {
        if !type_meta.kind.is_empty() {
            self.file.objects += 1;
        }

        if text.len() > limits::MAX_MANIFEST_BYTES {
            return Err(LineError::at(line, Cause::ManifestTooLarge));
        }
        if self.manifests.len() >= limits::MAX_MANIFEST_OBJECTS {
            return Err(Cause::TooManyManifests.into());
        }

        if let Some(reader) = self.manifest_reader {
            let manifest = (reader.read)(type_meta, text, syntax, line)?;
            self.manifests.push(manifest);
        }
        Ok(())
    }

    /// Decodes, adds and removes the objects of a batch.
    pub(super) fn add_batch(&mut self, batch: &mut Batch) -> Result<(), LineError> {
        batch
            .read()
            .into_iter()
            .try_for_each(|decoded| self.add(decoded))
    }

    pub(crate) fn add(&mut self, decoded: Decoded) -> Result<(), LineError> {
        match decoded {
            Decoded::Object(entry, references) => {
                if let Some(references) = references {
                    self.references.insert(*references);
                }
                self.kinds.insert(entry.kind());
                self.store.add(entry)?;
            }
            Decoded::Related(entry) => {
                self.related.mark_read(entry.kind());
                self.related.store.add(entry)?;
            }
            Decoded::ConfigMap(config_map) => self.related.add_config_map(config_map),
            Decoded::Configuration(configuration) => {
                if !self.configurations.contains(&configuration) {
                    self.configurations.push(configuration);
                }
            }
            Decoded::AutoscalerStatus(status) => self.autoscaler_status = Some(status),
            Decoded::AutoscalerPriorities(text) => self.autoscaler_priorities = Some(text),
            Decoded::Unreadable(unreadable) => self.skip(*unreadable)?,
            Decoded::Header(header) => self.add_header(*header),
        }
        Ok(())
    }

    /// Merges what a snapshot's header reports, and keeps the header if it is the newest.
    fn add_header(&mut self, mut header: Header) {
        let forecast = header.forecast.take().map(|forecast| *forecast);
        self.related.add_snapshot(forecast);

        for warning in header.warnings.drain(..) {
            if !self.warnings.contains(&warning)
                && self.warnings.len() < limits::MAX_SNAPSHOT_WARNINGS
            {
                self.warnings.push(warning);
            }
        }

        let is_newest = self
            .header
            .as_ref()
            .is_none_or(|other| other.taken_at <= header.taken_at);
        if is_newest {
            self.header = Some(header);
        }
    }

    /// Records that the list's item kind was read, even if the list is empty.
    fn record_list_kind(&mut self, type_meta: &TypeMeta) {
        match type_meta.items().map(|items| items.read_with_related_as()) {
            Some(ReadAs::Object(kind, _)) => {
                self.kinds.insert(kind);
            }
            Some(ReadAs::Related(kind)) if self.related.is_enabled => self.related.mark_read(kind),
            _ => {}
        }
    }
}

/// Rejects a manifest whose type is probably a mistake.
fn check_manifest_type(reader: ManifestReader, type_meta: &TypeMeta) -> Result<(), Cause> {
    (reader.check_type)(type_meta)?;

    // A version without a group can belong to another file in the directory, such as Helm's Chart.yaml.
    if type_meta.kind.is_empty() && type_meta.api_version.contains('/') {
        let problem = format!(
            "object with apiVersion {:?} has no kind",
            type_meta.api_version
        );
        return Err(Cause::InvalidManifest(problem));
    }
    Ok(())
}

/// A reader that receives a list's items one at a time.
pub(super) struct ListReader<'a> {
    collector: &'a mut Collector,
    syntax: Syntax,
    line: u64,
    /// How to read the items, if the list's `kind` specifies it.
    read_items_as: Option<ReadAs>,
    /// The type of an item without a `kind`, as the list specifies it.
    item_type: TypeMeta,
    batch: Batch,
    /// Items without a `kind`, buffered until the list's `kind` is known.
    untyped: Vec<(u64, Box<str>)>,
    untyped_bytes: usize,
}

impl<'a> ListReader<'a> {
    pub(super) fn new(
        collector: &'a mut Collector,
        syntax: Syntax,
        line: u64,
        type_meta: &TypeMeta,
    ) -> Self {
        Self {
            read_items_as: type_meta.items().map(|items| collector.read_as(&items)),
            item_type: type_meta.items().unwrap_or_default(),
            collector,
            syntax,
            line,
            batch: Batch::default(),
            untyped: Vec::new(),
            untyped_bytes: 0,
        }
    }

    /// Reads an item, either immediately or in a later batch.
    pub(super) fn item(&mut self, text: &[u8], line: u64) -> Result<(), LineError> {
        let item_text = match utf8(text, line) {
            Ok(item_text) => item_text,
            Err(_) if matches!(self.read_items_as, Some(ReadAs::Other)) => "",
            Err(error) => return self.skip_item(error, false),
        };
        if let Some(read_as) = self.read_items_as
            && !self.has_own_kind(item_text, read_as)
        {
            return self.add(item_text, &self.item_type.clone(), read_as, line);
        }

        let type_meta = match self.collector.type_of(item_text, self.syntax, line) {
            Ok(type_meta) => type_meta,
            // A forecast treats an item that is JSON but not an object, such as a number, as unrelated data.
            Err(_)
                if self.collector.reads_all_manifests() && is_json_other_than_object(item_text) =>
            {
                return Ok(());
            }
            Err(error) => return self.skip_item(error, true),
        };
        if type_meta.kind.is_empty() {
            return self.buffer_untyped(item_text, line);
        }

        match self.collector.read_as(&type_meta) {
            ReadAs::List => self.read_nested_list(text, line),
            read_as => self.add(item_text, &type_meta, read_as, line),
        }
    }

    /// Returns whether an item of a typed list states its kind, as in the `ResourceList` of kpt. The API's lists of
    /// cluster objects have only one kind, so their items are not parsed twice.
    fn has_own_kind(&self, text: &str, read_as: ReadAs) -> bool {
        !matches!(read_as, ReadAs::Object(..) | ReadAs::Related(_))
            && type_of(text, self.syntax).is_ok_and(|type_meta| !type_meta.kind.is_empty())
    }

    fn buffer_untyped(&mut self, text: &str, line: u64) -> Result<(), LineError> {
        self.untyped_bytes += text.len();
        if self.untyped_bytes > limits::MAX_UNTYPED_ITEM_BYTES {
            return Err(LineError::at(self.line, Cause::KindLast));
        }
        self.untyped.push((line, text.into()));
        Ok(())
    }

    /// Records that the last item ends without a line feed.
    pub(super) fn note_missing_line_feed(&mut self) {
        self.collector.file.may_be_truncated = true;
    }

    fn skip_item(&mut self, error: LineError, is_syntax_error: bool) -> Result<(), LineError> {
        self.collector.skip(Unreadable {
            object: Some("list item".to_owned()),
            error,
            is_syntax_error,
        })
    }

    fn add(
        &mut self,
        text: &str,
        type_meta: &TypeMeta,
        read_as: ReadAs,
        line: u64,
    ) -> Result<(), LineError> {
        if matches!(read_as, ReadAs::Manifest) {
            return self
                .collector
                .add_manifest(type_meta, text, self.syntax, line);
        }

        self.collector.file.objects += 1;
        if !matches!(read_as, ReadAs::Other) {
            self.batch.add(text, self.syntax, read_as, line);
        }
        if self.batch.is_full() {
            self.collector.add_batch(&mut self.batch)?;
        }
        Ok(())
    }

    fn read_nested_list(&mut self, text: &[u8], line: u64) -> Result<(), LineError> {
        if self.collector.list_depth + 1 == limits::MAX_LIST_DEPTH {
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
            self.collector.file.objects += 1;
        }

        let read_items_as = type_meta
            .items()
            .map(|items| self.collector.read_as(&items));
        let item_type = type_meta.items().unwrap_or_default();
        for (line, text) in std::mem::take(&mut self.untyped) {
            match read_items_as.or_else(|| self.collector.infer(&text, self.syntax)) {
                Some(read_as) => self.add(&text, &item_type, read_as, line)?,
                // Only a `List` must consist of objects. Any other array can be unrelated data.
                None if type_meta.kind == "List" && !self.collector.reads_manifests() => {
                    let cause = Cause::Malformed("item has no `kind`".to_owned());
                    self.skip_item(LineError::at(line, cause), false)?;
                }
                None => {}
            }
        }

        self.collector.add_batch(&mut self.batch)
    }

    /// Finishes a list that was split with `result`. After a recoverable error, the earlier items are kept.
    pub(super) fn end_with(
        self,
        result: Result<(), LineError>,
        type_meta: &TypeMeta,
    ) -> Result<(), LineError> {
        if let Err(error) = &result
            && (self.collector.reads_manifests() || !error.cause.is_recoverable())
        {
            return result;
        }

        self.end(type_meta)?;
        result
    }
}

fn is_json_other_than_object(text: &str) -> bool {
    serde_json::from_str::<serde_json::Value>(text).is_ok_and(|value| !value.is_object())
}

/// Validates text that starts at `line`. An error has the line of the first invalid byte.
fn utf8(text: &[u8], line: u64) -> Result<&str, LineError> {
    std::str::from_utf8(text).map_err(|error| {
        let before = text.get(..error.valid_up_to()).unwrap_or_default();
        let line_feeds = memchr::memchr_iter(b'\n', before).count() as u64;
        LineError::at(line + line_feeds, Cause::Encoding)
    })
}
