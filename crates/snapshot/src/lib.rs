//! Reads dumps, snapshots, manifests and list responses into the objects that the simulation needs.
//!
//! [`read`] accepts `kubectl` output, cluster dumps and snapshots. It returns each object once, sorted by kind,
//! namespace and name, regardless of file order. Input is streamed one object at a time, so memory use depends on the
//! retained objects and not on the input size.

mod anonymise;
mod batch;
mod decode;
mod documents;
mod error;
mod full_yaml;
mod header;
pub mod instance_types;
pub mod karpenter_metrics;
mod kinds;
mod limits;
mod lists;
mod manifests;
mod plain;
mod source;
mod store;
mod stray_lines;
mod syntax;
#[cfg(test)]
mod tests;
mod text;
mod unread;
mod workload;
mod write;

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use belay_simulate::KarpenterMetrics;
use belay_simulate::objects::{Kind, Object};

pub use self::decode::{Configuration, NOMINATED, PART_OF_LABEL};
pub use self::error::{Cause, ReadError};
pub use self::header::{FORMAT, Header, Unread};
pub use self::lists::{List, Lists};
pub use self::manifests::{Applied, LimitExceeded, Manifests, NewObjects};
pub use self::source::Source;
pub use self::store::VersionConflict;

use self::documents::Collector;
use self::error::LineError;
use self::store::Store;
use self::text::Text;

/// Number of leading bytes used to detect binary input. An archive's signature is within the first 512.
const SNIFF_BYTES: usize = 512;

/// Everything that was read about a cluster, except its objects.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct InputInfo {
    /// The header of the newest snapshot in the input, if any.
    pub header: Option<Header>,
    /// Belay's own configurations.
    pub configurations: Vec<Configuration>,
    /// The kinds that were read, including those with no objects.
    pub kinds: BTreeSet<Kind>,
    /// Objects that appeared in conflicting versions. The version that was read last is used.
    pub conflict: Option<VersionConflict>,
    /// Warnings about individual files.
    pub file_warnings: Vec<String>,
}

impl InputInfo {
    /// Sets Karpenter's metrics, replacing any earlier metrics or read failure.
    pub fn set_karpenter_metrics(&mut self, metrics: KarpenterMetrics) {
        let header = self.header.get_or_insert_with(|| Header::new(None));
        header.unread.retain(|unread| unread.kind != karpenter_metrics::KIND);
        header.karpenter_metrics = Some(metrics);
    }

    /// Returns the warnings to show to the user.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let no_objects = self.kinds.is_empty().then(|| {
            "the input has no Nodes, Pods or other kinds that Belay uses; create a cluster dump with `belay snapshot`"
                .to_owned()
        });
        self.file_warnings.iter().cloned().chain(self.conflict.as_ref().map(ToString::to_string)).chain(no_objects)
    }
}

/// A cluster that was read.
#[derive(Debug, Default)]
pub struct Cluster {
    pub info: InputInfo,
    objects: Store,
}

/// Reads all sources and calls `on_object` with each object.
///
/// # Errors
/// Fails if a source cannot be read or does not contain valid objects.
pub fn read(sources: &[Source], on_object: &mut dyn FnMut(Object)) -> Result<InputInfo, ReadError> {
    let cluster = Cluster::read(sources)?;
    let info = cluster.info.clone();
    cluster.for_each_object(on_object)?;
    Ok(info)
}

/// Reads a small file into a string, in any supported encoding or compression.
///
/// # Errors
/// Fails if the file is not text, is empty, or exceeds the size limit for one object.
pub fn read_to_string(path: &Path) -> Result<String, ReadError> {
    let read_all = || {
        let mut text = Source::Path(path.to_owned()).open()?;
        while text.read_more()? {}
        if text.rest().trim_ascii().is_empty() {
            return Err(Cause::Empty);
        }
        String::from_utf8(text.rest().to_vec()).map_err(|_| Cause::Encoding)
    };
    read_all().map_err(|cause| LineError::from(cause).in_file(&path.display().to_string()))
}

impl Cluster {
    /// Reads the objects of all sources.
    ///
    /// # Errors
    /// Fails if a source cannot be read or does not contain valid objects.
    pub fn read(sources: &[Source]) -> Result<Self, ReadError> {
        let mut collector = Collector::default();
        let mut warnings = Vec::new();
        Source::ensure_stdin_once(sources)?;
        for source in sources {
            for file in source.files()? {
                let text = file.open().map_err(LineError::from);
                let has_content = text.and_then(|text| read_text(text, file.in_directory, &mut collector));
                if !has_content.map_err(|error| error.in_file(&file.name()))? {
                    warnings.push(format!("{} is empty; the command that produced it may have failed", file.name()));
                }
                if std::mem::take(&mut collector.may_be_truncated) {
                    warnings.push(format!("{} does not end with a newline and may be truncated", file.name()));
                }
            }
        }
        let mut cluster = Self::from_collector(collector);
        cluster.info.file_warnings = warnings;
        Ok(cluster)
    }

    /// Reads the objects from a reader. `name` identifies the input in errors.
    ///
    /// # Errors
    /// Fails if the input does not contain valid objects.
    pub fn from_reader(name: &str, text: impl io::Read) -> Result<Self, ReadError> {
        let mut collector = Collector::default();
        let opened = source::open_text(text).map_err(LineError::from);
        let _ = opened.and_then(|text| read_text(text, false, &mut collector)).map_err(|error| error.in_file(name))?;
        Ok(Self::from_collector(collector))
    }

    fn from_collector(mut collector: Collector) -> Self {
        let conflict = collector.store.sort_and_dedup();
        let Collector { store, header, configurations, kinds, .. } = collector;
        Self { info: InputInfo { header, configurations, kinds, conflict, file_warnings: Vec::new() }, objects: store }
    }

    /// Calls `on_object` with each object, sorted by kind, namespace and name.
    ///
    /// # Errors
    /// Fails only if Belay has a bug.
    pub fn for_each_object(self, on_object: &mut dyn FnMut(Object)) -> Result<(), ReadError> {
        for object in self.objects.into_objects() {
            on_object(
                object.map_err(|error| LineError::from(Cause::Malformed(error.to_string())).in_file("the input"))?,
            );
        }
        Ok(())
    }
}

/// Reads one file, and returns `false` if it is empty. A file in a directory can be empty or contain any well-formed
/// text, but a file that the user specified must contain objects.
fn read_text(mut text: Text<'_>, in_directory: bool, collector: &mut Collector) -> Result<bool, LineError> {
    let is_empty = text.byte(SNIFF_BYTES)?.is_none() && text.rest().trim_ascii().is_empty();
    if let Some(cause) = stray_lines::detect_binary(text.rest()) {
        return Err(cause.into());
    }
    collector.objects = 0;
    documents::read(&mut text, collector)?;
    match collector.objects {
        0 if in_directory => Ok(!is_empty),
        0 if is_empty => Err(Cause::Empty.into()),
        0 => Err(Cause::NoKind.into()),
        _ => Ok(true),
    }
}
