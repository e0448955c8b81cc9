//! Splits manifests into objects, and passes the text of each to the caller's type.
//!
//! Manifests are split like cluster dumps. Each file provides objects, has a reason why it provides none, or is an error.

mod harmless;
mod revisions;
mod template;
mod unread;

use std::any::Any;
use std::path::PathBuf;

use belay_messages::Warning;

pub use self::harmless::is_harmless_kind;
use self::revisions::Counterparts;
pub use self::unread::UnreadFile;
use crate::documents::{Collector, ManifestReader, read_file};
use crate::error::{Cause, LineError, ReadError};
use crate::kinds::TypeMeta;
use crate::source::{Ignore, InputFile, Source, unsupported};
use crate::stream::open_text;
use crate::text::Text;
use crate::value::Syntax;
use crate::warnings::Findings;

/// An object of a manifest.
pub trait FromManifest: Any + Send + Sized {
    /// Returns whether objects of this type are read for [`Purpose::Fit`].
    fn selects(type_meta: &TypeMeta) -> bool;

    /// Rejects a document whose type is probably a mistake.
    fn check_type(type_meta: &TypeMeta) -> Result<(), Cause>;

    /// Reads an object that starts at `line`.
    fn read(type_meta: &TypeMeta, text: &str, syntax: Syntax, line: u64)
    -> Result<Self, LineError>;

    fn set_file(&mut self, name: String);

    /// Records that another object starts at `line`, without `---` after this one.
    fn set_missing_separator(&mut self, line: u64);
}

/// Why manifests are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Only the selected kinds are read.
    Fit,
    /// Every document is read.
    Forecast,
    /// Like `Forecast`, but input that is empty or recognized as unrendered is not an error, because the check decides
    /// the exit code.
    Check,
}

/// The objects of all sources.
pub struct ManifestFiles<M> {
    pub sources: Vec<ManifestSource<M>>,
    /// The warnings about the skipped entries of directories.
    pub warnings: Vec<Warning>,
}

/// The objects of a file, a directory or standard input.
pub struct ManifestSource<M> {
    pub name: String,
    pub objects: Vec<M>,
    /// The files that provide no objects.
    pub unread_files: Vec<(String, UnreadFile)>,
    /// The files that belong to a chart or a kustomization, so that they are input of a render and not its result.
    pub packaged_files: Vec<String>,
    /// The errors of the files that are [`UnreadFile::UnchangedInvalid`].
    pub unchanged_errors: Vec<ReadError>,
}

impl<M: FromManifest> ManifestSource<M> {
    /// Creates the result for a source's `files` and `skipped` entries, without any objects yet.
    fn new(source: &Source, files: &[InputFile], skipped: &[PathBuf]) -> Self {
        let directory = source.directory();
        Self {
            name: source.name(),
            objects: Vec::new(),
            unread_files: skipped
                .iter()
                .map(|path| (path.display().to_string(), UnreadFile::from_skipped(path)))
                .collect(),
            packaged_files: files
                .iter()
                .filter(|file| unread::is_packaged(file, directory))
                .map(InputFile::name)
                .collect(),
            unchanged_errors: Vec::new(),
        }
    }

    /// Adds the objects of the source's `files` to `collector`, and records why the other files provide none. Fails at
    /// the first file that is invalid for `purpose`, unless `counterparts` has that file with the same content.
    fn read_files(
        &mut self,
        files: &[InputFile],
        counterparts: Option<&Counterparts<'_>>,
        purpose: Purpose,
        collector: &mut Collector,
    ) -> Result<(), ReadError> {
        for file in files {
            let unread = match read_objects::<M>(file, purpose, collector) {
                Ok(Some(UnreadFile::Kustomization)) if harmless::only_lists(file, files) => {
                    Some(UnreadFile::Irrelevant)
                }
                Ok(unread) => unread,
                Err(error) if counterparts.is_some_and(|other| other.is_unchanged(file)) => {
                    self.unchanged_errors.push(error.in_file(&file.name()));
                    Some(UnreadFile::from_unchanged_invalid(file))
                }
                Err(error) => return Err(error.in_file(&file.name())),
            };

            if let Some(unread) = unread {
                self.unread_files.push((file.name(), unread));
            }
        }
        Ok(())
    }
}

impl<M: FromManifest> ManifestFiles<M> {
    /// Reads all sources. `other_revision` is the sources of `--base` if these are of `-f`, and the reverse.
    ///
    /// # Errors
    /// Fails if standard input is given twice, if a source cannot be read, or if a file is invalid, unless that file
    /// was found in a directory and is identical in `other_revision`. Except with [`Purpose::Check`], input that has no
    /// objects, contains an error message or is recognized as unrendered can also be an error.
    pub fn read(
        sources: &[Source],
        other_revision: &[Source],
        ignore: &mut Ignore,
        purpose: Purpose,
    ) -> Result<Self, ReadError> {
        Source::ensure_stdin_once(sources)?;

        let mut collector = collector::<M>(purpose);
        let mut findings = Findings::default();
        let mut results = Vec::new();
        for (index, source) in sources.iter().enumerate() {
            let counterparts = Counterparts::new(index, sources, other_revision);
            if let Some(counterparts) = &counterparts {
                counterparts.copy_exclusions(ignore);
            }

            let mut skipped = Vec::new();
            let files = match source.files(ignore, &mut skipped) {
                Err(ReadError {
                    cause: Cause::NoFile,
                    ..
                }) if purpose == Purpose::Check => Vec::new(),
                result => result?,
            };
            unsupported::report(&skipped, &mut findings);

            let mut result = ManifestSource::<M>::new(source, &files, &skipped);
            let before = collector.manifests.len();
            result.read_files(&files, counterparts.as_ref(), purpose, &mut collector)?;
            let object_count = collector.manifests.len() - before;
            results.push((object_count, result));
        }

        // The collector has the objects of all sources, in the order of the sources.
        let mut objects = into_objects(collector);
        let sources = results.into_iter().map(|(count, source)| ManifestSource {
            objects: objects.by_ref().take(count).collect(),
            ..source
        });
        let warnings = findings.into_warnings().map(|warning| warning.to_warning());

        Ok(Self {
            sources: sources.collect(),
            warnings: warnings.collect(),
        })
    }

    /// Reads the objects from a reader. `name` identifies the input in errors.
    ///
    /// # Errors
    /// Fails if the input does not contain valid objects.
    pub fn read_stream(name: &str, input: impl std::io::Read) -> Result<Vec<M>, ReadError> {
        let mut collector = collector::<M>(Purpose::Fit);
        open_text(input)
            .map_err(LineError::from)
            .and_then(|text| read_text(text, false, &mut collector))
            .map_err(|error| error.in_file(name))?;
        Ok(into_objects(collector).collect())
    }
}

/// The collector stores the objects without their type, so that the code that splits files is not generic.
fn collector<M: FromManifest>(purpose: Purpose) -> Collector {
    Collector::for_manifests(ManifestReader {
        reads_all: purpose != Purpose::Fit,
        selects: M::selects,
        check_type: M::check_type,
        read: |type_meta, text, syntax, line| Ok(Box::new(M::read(type_meta, text, syntax, line)?)),
    })
}

fn into_objects<M: FromManifest>(collector: Collector) -> impl Iterator<Item = M> {
    collector
        .manifests
        .into_iter()
        .filter_map(|object| object.downcast().ok())
        .map(|object| *object)
}

/// Adds the objects of a file to `collector`, or returns why it provides none.
fn read_objects<M: FromManifest>(
    file: &InputFile,
    purpose: Purpose,
    collector: &mut Collector,
) -> Result<Option<UnreadFile>, LineError> {
    let text = file.open()?;
    if purpose != Purpose::Fit
        && let Some(unread) = file.path().and_then(UnreadFile::from_name)
    {
        return Ok(Some(unread));
    }

    let first = collector.manifests.len();
    let has_content = match read_text(text, file.in_directory, collector) {
        Ok(has_content) => has_content,
        // A check keeps the documents without a `kind`, so that it can report them individually.
        Err(LineError {
            cause: Cause::NoKind,
            ..
        }) if purpose == Purpose::Check && collector.manifests.len() > first => true,
        Err(error) => {
            collector.manifests.truncate(first);
            return unread_or_error(file, error, purpose).map(Some);
        }
    };
    set_origins::<M>(file, first, collector);

    if collector.manifests.len() > first {
        Ok(None)
    } else if has_content {
        Ok(Some(UnreadFile::NoDocuments))
    } else {
        Ok(Some(UnreadFile::Empty))
    }
}

/// Returns why a file with an error provides no objects, if a check accepts that. Otherwise returns the error to show.
fn unread_or_error(
    file: &InputFile,
    error: LineError,
    purpose: Purpose,
) -> Result<UnreadFile, LineError> {
    let error = if file.is_helm_template() {
        Cause::HelmTemplate.into()
    } else {
        error
    };

    match UnreadFile::from_error(file, &error.cause) {
        Some(unread) if purpose == Purpose::Check => Ok(unread),
        _ => Err(for_manifest(error, file)),
    }
}

/// Sets the file name and the missing separators of a file's objects, which start at position `first`.
fn set_origins<M: FromManifest>(file: &InputFile, first: usize, collector: &mut Collector) {
    for object in objects_mut::<M>(&mut collector.manifests[first..]) {
        object.set_file(file.name());
    }

    for (positions, line) in std::mem::take(&mut collector.file.missing_separators) {
        let manifests = collector.manifests.get_mut(positions).unwrap_or_default();
        for object in objects_mut::<M>(manifests) {
            object.set_missing_separator(line);
        }
    }
}

fn objects_mut<M: FromManifest>(
    manifests: &mut [Box<dyn Any + Send>],
) -> impl Iterator<Item = &mut M> {
    manifests
        .iter_mut()
        .filter_map(|object| object.downcast_mut())
}

/// Adapts an error whose text is meant for a cluster dump.
fn for_manifest(error: LineError, file: &InputFile) -> LineError {
    let cause = match error.cause {
        // The error message of a tool that renders manifests can quote a secret.
        Cause::Failure(_) => Cause::Malformed("input contains an error message instead of objects".to_owned()),
        // A file in a directory is usually edited, and not exported.
        Cause::StrayLine if file.in_directory => Cause::InvalidManifest(
            "this line is not part of an object, so it may be indented wrongly or remain from a merge conflict".to_owned(),
        ),
        cause => cause,
    };
    LineError { cause, ..error }
}

/// Reads one file, and returns `false` if it is empty. A file that the user specified must contain objects, but a file
/// in a directory need not.
fn read_text(
    text: Text<'_>,
    in_directory: bool,
    collector: &mut Collector,
) -> Result<bool, LineError> {
    let has_content = read_file(text, collector)?;
    if in_directory || collector.file.objects > 0 {
        return Ok(has_content);
    }

    let cause = if has_content {
        Cause::NoKind
    } else {
        Cause::Empty
    };
    Err(cause.into())
}
