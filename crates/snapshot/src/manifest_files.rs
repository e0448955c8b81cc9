//! Splits manifests into objects, and passes the text of each to the caller's type.
//!
//! Manifests are split like cluster dumps. Nothing in them is skipped, because the user can correct them.

use std::any::Any;

use belay_plan_types::Warning;

use crate::documents::{Collector, ManifestReader, read_file};
use crate::error::{Cause, LineError, ReadError};
use crate::kinds::TypeMeta;
use crate::source::Source;
use crate::stream::open_text;
use crate::syntax::Syntax;
use crate::text::Text;
use crate::warnings::Findings;

/// An object of a manifest.
pub trait FromManifest: Any + Send + Sized {
    /// Returns whether objects of this type are read. `with_related` is the argument of [`ManifestFiles::read`].
    fn selects(type_meta: &TypeMeta, with_related: bool) -> bool;

    /// Rejects a document whose type is probably a mistake.
    fn check_type(type_meta: &TypeMeta) -> Result<(), Cause>;

    /// Reads an object that starts at `line`.
    fn read(type_meta: &TypeMeta, text: &str, syntax: Syntax, line: u64) -> Result<Self, LineError>;

    fn set_file(&mut self, name: String);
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
}

impl<M: FromManifest> ManifestFiles<M> {
    /// Reads all sources. `with_related` also selects the kinds that only a forecast reads.
    ///
    /// # Errors
    /// Fails if a source cannot be read or does not contain valid objects.
    pub fn read(sources: &[Source], with_related: bool) -> Result<Self, ReadError> {
        Source::ensure_stdin_once(sources)?;
        let (mut collector, mut findings) = (collector::<M>(with_related), Findings::default());
        let mut counts = Vec::new();
        for source in sources {
            let before = collector.manifests.len();
            for file in source.files(&mut findings)? {
                let first = collector.manifests.len();
                let text = file.open().map_err(LineError::from);
                let result = text.and_then(|text| read_text(text, file.in_directory, &mut collector));
                let explain =
                    |error| if file.is_helm_template() { LineError::from(Cause::HelmTemplate) } else { error };
                result.map_err(|error| explain(error).in_file(&file.name()))?;
                for object in collector.manifests.iter_mut().skip(first).filter_map(|object| object.downcast_mut::<M>())
                {
                    object.set_file(file.name());
                }
            }
            counts.push(collector.manifests.len() - before);
        }
        let mut objects = into_objects(collector);
        let sources = sources.iter().zip(counts).map(|(source, count)| ManifestSource {
            name: source.name(),
            objects: objects.by_ref().take(count).collect(),
        });
        Ok(Self {
            sources: sources.collect(),
            warnings: findings.into_warnings().map(|one| one.to_warning()).collect(),
        })
    }

    /// Reads the objects from a reader. `name` identifies the input in errors.
    ///
    /// # Errors
    /// Fails if the input does not contain valid objects.
    pub fn read_stream(name: &str, input: impl std::io::Read) -> Result<Vec<M>, ReadError> {
        let mut collector = collector::<M>(false);
        let opened = open_text(input).map_err(LineError::from);
        opened.and_then(|text| read_text(text, false, &mut collector)).map_err(|error| error.in_file(name))?;
        Ok(into_objects(collector).collect())
    }
}

/// The collector stores the objects without their type, so that the code that splits files is not generic.
fn collector<M: FromManifest>(with_related: bool) -> Collector {
    Collector::for_manifests(ManifestReader {
        with_related,
        selects: M::selects,
        check_type: M::check_type,
        read: |type_meta, text, syntax, line| Ok(Box::new(M::read(type_meta, text, syntax, line)?)),
    })
}

fn into_objects<M: FromManifest>(collector: Collector) -> impl Iterator<Item = M> {
    collector.manifests.into_iter().filter_map(|object| object.downcast().ok()).map(|object| *object)
}

/// Reads one file. A file in a directory can be empty or contain any well-formed text, but a file that the user
/// specified must contain objects.
fn read_text(text: Text<'_>, in_directory: bool, collector: &mut Collector) -> Result<(), LineError> {
    let has_content = read_file(text, collector)?;
    if in_directory || collector.file.objects > 0 {
        return Ok(());
    }
    Err(if has_content { Cause::NoKind } else { Cause::Empty }.into())
}
