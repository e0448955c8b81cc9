//! Reads dumps, snapshots, manifests and list responses into the objects that the simulation needs.
//!
//! [`read`] takes what `kubectl` writes, dumps of whole clusters, and snapshots, and gives the objects that the planner
//! reads, each once, by kind, namespace and name, whatever the order of the files. Text is read object
//! by object, so that what is in memory is what was found, not what was read.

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
pub use self::store::Contradiction;

use self::documents::Collector;
use self::error::LineError;
use self::store::Store;
use self::text::Text;

/// Bytes by which is seen what is no text at all: an archive says so within the first 512.
const BEGIN: usize = 512;

/// What is known of a cluster besides its objects.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Read {
    /// What the newest snapshot says of itself, if there is one.
    pub header: Option<Header>,
    /// Belay's own configurations.
    pub configurations: Vec<Configuration>,
    /// The kinds that were read, also those of which there was no object.
    pub kinds: BTreeSet<Kind>,
    /// Objects that were there in several states, of which the one that was read last counts.
    pub contradiction: Option<Contradiction>,
    /// What is odd about single files, in sentences.
    pub oddities: Vec<String>,
}

impl Read {
    /// These are Karpenter's metrics, whatever was known of them before.
    pub fn set_karpenter_metrics(&mut self, metrics: KarpenterMetrics) {
        let header = self.header.get_or_insert_with(|| Header::new(None));
        header.unread.retain(|unread| unread.kind != karpenter_metrics::KIND);
        header.karpenter_metrics = Some(metrics);
    }

    /// What somebody ought to know who relies on it.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let nothing = self.kinds.is_empty().then(|| "the input has no object of a kind that a plan reads".to_owned());
        self.oddities.iter().cloned().chain(self.contradiction.as_ref().map(ToString::to_string)).chain(nothing)
    }
}

/// A cluster that was read.
#[derive(Debug, Default)]
pub struct Cluster {
    /// What is known of it.
    pub about: Read,
    objects: Store,
}

/// Reads the objects of all sources, and gives each.
///
/// # Errors
/// Where a source is no text with objects.
pub fn read(sources: &[Source], take: &mut dyn FnMut(Object)) -> Result<Read, ReadError> {
    let cluster = Cluster::read(sources)?;
    let about = cluster.about.clone();
    cluster.give(take)?;
    Ok(about)
}

/// A small file as a whole, however it was saved.
///
/// # Errors
/// Where it is no text, or empty, or longer than any object.
pub fn read_to_string(path: &Path) -> Result<String, ReadError> {
    let all = || {
        let mut text = Source::Path(path.to_owned()).open()?;
        while text.more()? {}
        if text.rest().trim_ascii().is_empty() {
            return Err(Cause::Empty);
        }
        String::from_utf8(text.rest().to_vec()).map_err(|_| Cause::Encoding)
    };
    all().map_err(|cause| LineError::from(cause).of(&path.display().to_string()))
}

impl Cluster {
    /// Reads the objects of all sources.
    ///
    /// # Errors
    /// Where a source is no text with objects.
    pub fn read(sources: &[Source]) -> Result<Self, ReadError> {
        let mut gathering = Collector::default();
        let mut oddities = Vec::new();
        Source::ensure_stdin_once(sources)?;
        for source in sources {
            for file in source.files()? {
                let text = file.open().map_err(LineError::from);
                let read = text.and_then(|text| read_text(text, file.is_of_folder, &mut gathering));
                if !read.map_err(|trouble| trouble.of(&file.name()))? {
                    oddities.push(format!("{} is empty; the command that wrote it may have failed", file.name()));
                }
                if std::mem::take(&mut gathering.may_be_cut) {
                    oddities.push(format!("{} ends in the middle of a line; it may have been cut off", file.name()));
                }
            }
        }
        let mut cluster = Self::of(gathering);
        cluster.about.oddities = oddities;
        Ok(cluster)
    }

    /// Reads what one text holds, by whatever name people know it.
    ///
    /// # Errors
    /// Where it holds no objects.
    pub fn of_text(name: &str, text: impl io::Read) -> Result<Self, ReadError> {
        let mut gathering = Collector::default();
        let read = source::unpacked(text).map_err(LineError::from);
        let _ = read.and_then(|text| read_text(text, false, &mut gathering)).map_err(|trouble| trouble.of(name))?;
        Ok(Self::of(gathering))
    }

    fn of(mut gathering: Collector) -> Self {
        let contradiction = gathering.store.settle();
        let Collector { store, header, configurations, kinds, .. } = gathering;
        Self { about: Read { header, configurations, kinds, contradiction, oddities: Vec::new() }, objects: store }
    }

    /// Gives the objects: by kind, then by namespace and name.
    ///
    /// # Errors
    /// Never, unless Belay has a defect.
    pub fn give(self, take: &mut dyn FnMut(Object)) -> Result<(), ReadError> {
        for object in self.objects.into_each() {
            take(object.map_err(|error| LineError::from(Cause::Malformed(error.to_string())).of("what was read"))?);
        }
        Ok(())
    }
}

/// Reads a text. One of a folder may hold anything that is well-formed, or nothing; one that was named holds objects.
/// False where there is no text.
fn read_text(mut text: Text<'_>, is_of_folder: bool, gathering: &mut Collector) -> Result<bool, LineError> {
    let is_empty = text.byte(BEGIN)?.is_none() && text.rest().trim_ascii().is_empty();
    if let Some(cause) = stray_lines::no_text(text.rest()) {
        return Err(cause.into());
    }
    gathering.objects = 0;
    documents::read(&mut text, gathering)?;
    match gathering.objects {
        0 if is_of_folder => Ok(!is_empty),
        0 if is_empty => Err(Cause::Empty.into()),
        0 => Err(Cause::NoKind.into()),
        _ => Ok(true),
    }
}
