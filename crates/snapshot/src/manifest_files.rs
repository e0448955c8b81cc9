//! Splits manifests into objects, and passes the text of each to the caller's type.
//!
//! Manifests are split like cluster dumps. Each file provides objects, has a reason why it provides none, or is an error.

mod harmless;
mod unread;

use std::any::Any;

use belay_plan_types::Warning;

pub use self::unread::UnreadFile;
use crate::documents::{Collector, ManifestReader, read_file};
use crate::error::{Cause, LineError, ReadError};
use crate::kinds::TypeMeta;
use crate::source::{Ignore, InputFile, Source, unsupported};
use crate::stream::open_text;
use crate::syntax::Syntax;
use crate::text::Text;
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
}

/// Why manifests are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Only the selected kinds are read.
    Fit,
    /// Every document is read.
    Forecast,
    /// Like `Forecast`, but empty and unrendered input is never an error, because the check decides the exit code.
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
}

impl<M: FromManifest> ManifestFiles<M> {
    /// Reads all sources.
    ///
    /// # Errors
    /// Fails if a source cannot be read or does not contain valid objects.
    pub fn read(
        sources: &[Source],
        ignore: &mut Ignore,
        purpose: Purpose,
    ) -> Result<Self, ReadError> {
        Source::ensure_stdin_once(sources)?;
        let (mut collector, mut findings) = (collector::<M>(purpose), Findings::default());
        let mut results = Vec::new();
        for source in sources {
            let (before, mut skipped) = (collector.manifests.len(), Vec::new());
            let files = match source.files(ignore, &mut skipped) {
                Err(ReadError {
                    cause: Cause::NoFile,
                    ..
                }) if purpose == Purpose::Check => Vec::new(),
                result => result?,
            };
            unsupported::report(&skipped, &mut findings);
            let mut unread: Vec<_> = skipped
                .iter()
                .map(|path| (path.display().to_string(), UnreadFile::from_skipped(path)))
                .collect();
            for file in &files {
                let why = match read_objects::<M>(file, purpose, &mut collector)
                    .map_err(|error| error.in_file(&file.name()))?
                {
                    Some(UnreadFile::Kustomization) if harmless::only_lists(file, &files) => {
                        Some(UnreadFile::Irrelevant)
                    }
                    why => why,
                };
                unread.extend(why.map(|why| (file.name(), why)));
            }
            results.push((collector.manifests.len() - before, unread));
        }
        let mut objects = into_objects(collector);
        let sources = sources
            .iter()
            .zip(results)
            .map(|(source, (count, unread_files))| ManifestSource {
                name: source.name(),
                objects: objects.by_ref().take(count).collect(),
                unread_files,
            });
        Ok(Self {
            sources: sources.collect(),
            warnings: findings
                .into_warnings()
                .map(|one| one.to_warning())
                .collect(),
        })
    }

    /// Reads the objects from a reader. `name` identifies the input in errors.
    ///
    /// # Errors
    /// Fails if the input does not contain valid objects.
    pub fn read_stream(name: &str, input: impl std::io::Read) -> Result<Vec<M>, ReadError> {
        let mut collector = collector::<M>(Purpose::Fit);
        let opened = open_text(input).map_err(LineError::from);
        opened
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
    if let Some(why) = file
        .path()
        .and_then(UnreadFile::from_name)
        .filter(|_| purpose != Purpose::Fit)
    {
        return Ok(Some(why));
    }
    let first = collector.manifests.len();
    let has_content = match read_text(text, file.in_directory, collector) {
        Ok(has_content) => has_content,
        Err(error) => {
            collector.manifests.truncate(first);
            let error = if file.is_helm_template() {
                Cause::HelmTemplate.into()
            } else {
                error
            };
            return UnreadFile::from_error(file, &error.cause)
                .filter(|_| purpose == Purpose::Check)
                .map(Some)
                .ok_or_else(|| without_quote(error));
        }
    };
    for object in collector
        .manifests
        .iter_mut()
        .skip(first)
        .filter_map(|object| object.downcast_mut::<M>())
    {
        object.set_file(file.name());
    }
    Ok(
        (collector.manifests.len() == first).then_some(if has_content {
            UnreadFile::NoDocuments
        } else {
            UnreadFile::Empty
        }),
    )
}

/// The error message of a tool that renders manifests can quote a secret.
fn without_quote(mut error: LineError) -> LineError {
    if let Cause::Failure(_) = error.cause {
        error.cause =
            Cause::Malformed("input contains an error message instead of objects".to_owned());
    }
    error
}

/// Reads one file, and returns `false` if it is empty.
/// A file in a directory can be empty or contain any well-formed text, but a file that the user
/// specified must contain objects.
fn read_text(
    text: Text<'_>,
    in_directory: bool,
    collector: &mut Collector,
) -> Result<bool, LineError> {
    let has_content = read_file(text, collector)?;
    if in_directory || collector.file.objects > 0 {
        return Ok(has_content);
    }
    Err(if has_content {
        Cause::NoKind
    } else {
        Cause::Empty
    }
    .into())
}
