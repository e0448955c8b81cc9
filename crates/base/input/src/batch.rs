//! Decodes objects in parallel. Their text is buffered while the input is split, and decoded when the batch is full.

use std::num::NonZero;
use std::panic::resume_unwind;
use std::thread;

use belay_objects::{ConfigMapAddresses, RelatedKind, ReplicaEncoder};

use super::decode::{Parsed, decode};
use super::error::LineError;
use super::kinds::ReadAs;
use super::references::References;
use super::skipped::Unreadable;
use super::store::Entry;
use super::value::Syntax;
use super::{Configuration, Header};

const BATCH_BYTES: usize = 8 << 20;

/// A smaller batch uses one thread, because starting more would take longer.
const MIN_PARALLEL_BYTES: usize = 64 << 10;

/// A decoded object in its stored form.
#[derive(Debug)]
pub(super) enum Decoded {
    Object(Entry, Option<Box<References>>),
    Related(Entry<RelatedKind>),
    ConfigMap(ConfigMapAddresses),
    Configuration(Configuration),
    AutoscalerStatus(String),
    AutoscalerPriorities(String),
    Header(Box<Header>),
    Unreadable(Box<Unreadable>),
}

/// The text of objects that are waiting to be decoded.
#[derive(Debug, Default)]
pub(super) struct Batch {
    text: String,
    items: Vec<Item>,
}

#[derive(Clone, Copy, Debug)]
struct Item {
    start: usize,
    end: usize,
    syntax: Syntax,
    read_as: ReadAs,
    line: u64,
}

impl Batch {
    pub(super) fn add(&mut self, text: &str, syntax: Syntax, read_as: ReadAs, line: u64) {
        if self.text.is_empty() {
            self.text.reserve(BATCH_BYTES);
        }

        let start = self.text.len();
        self.text.push_str(text);
        self.items.push(Item {
            start,
            end: self.text.len(),
            syntax,
            read_as,
            line,
        });
    }

    pub(super) fn is_full(&self) -> bool {
        self.text.len() >= BATCH_BYTES
    }

    /// Decodes and clears the batch. Returns the objects in input order.
    pub(super) fn read(&mut self) -> Vec<Decoded> {
        let cores = if self.text.len() < MIN_PARALLEL_BYTES {
            1
        } else {
            thread::available_parallelism().map_or(1, NonZero::get)
        };
        let decoded = read_in_parallel(&self.text, &self.items, cores);

        self.text.clear();
        self.items.clear();
        decoded
    }
}

/// Decodes one part of the items on each core. The current thread decodes the first part.
fn read_in_parallel(text: &str, items: &[Item], cores: usize) -> Vec<Decoded> {
    let items_per_part = items.len().div_ceil(cores).max(1);
    let mut parts = items.chunks(items_per_part);
    let first_part = parts.next().unwrap_or_default();

    thread::scope(|scope| {
        let mut workers = Vec::new();
        for part in parts {
            let spawned = thread::Builder::new().spawn_scoped(scope, || read_part(text, part));
            workers.push((part, spawned));
        }

        let mut decoded = read_part(text, first_part);
        for (part, spawned) in workers {
            decoded.extend(match spawned {
                Ok(handle) => handle.join().unwrap_or_else(|panic| resume_unwind(panic)),
                // The thread could not be spawned.
                Err(_) => read_part(text, part),
            });
        }
        decoded
    })
}

fn read_part(text: &str, items: &[Item]) -> Vec<Decoded> {
    let mut replicas = ReplicaEncoder::default();
    let mut decoded: Vec<_> = items
        .iter()
        .filter_map(|item| {
            let text = text.get(item.start..item.end).unwrap_or_default();
            decode_for_storage(text, item.syntax, item.read_as, item.line, &mut replicas)
        })
        .collect();

    remove_repeated_references(&mut decoded);
    decoded
}

/// Replicas are adjacent and have the same references, so one copy is enough.
fn remove_repeated_references(objects: &mut [Decoded]) {
    let mut latest = None;
    for decoded in objects {
        if let Decoded::Object(_, references @ Some(_)) = decoded {
            if *references == latest {
                *references = None;
            } else {
                latest.clone_from(references);
            }
        }
    }
}

/// Decodes an object into its stored form. Returns `None` if the object is ignored.
pub(super) fn decode_for_storage(
    text: &str,
    syntax: Syntax,
    read_as: ReadAs,
    line: u64,
    replicas: &mut ReplicaEncoder,
) -> Option<Decoded> {
    match try_decode(text, syntax, read_as, line, replicas) {
        Ok(decoded) => decoded,
        Err(error) => {
            let unreadable = Unreadable::object(text, syntax, read_as, error);
            Some(Decoded::Unreadable(Box::new(unreadable)))
        }
    }
}

fn try_decode(
    text: &str,
    syntax: Syntax,
    read_as: ReadAs,
    line: u64,
    replicas: &mut ReplicaEncoder,
) -> Result<Option<Decoded>, LineError> {
    let parsed = decode(text, syntax, read_as)
        .map_err(|(relative_line, cause)| LineError::at(line + relative_line - 1, cause))?;
    let Some(parsed) = parsed else {
        return Ok(None);
    };

    let decoded = match parsed {
        Parsed::Object(object) => {
            let references = References::of(&object).map(Box::new);
            let entry =
                Entry::from_object(object, replicas).map_err(|cause| LineError::at(line, cause))?;
            Decoded::Object(entry, references)
        }
        Parsed::Related(entry) => Decoded::Related(entry),
        Parsed::ConfigMap(config_map) => Decoded::ConfigMap(config_map),
        Parsed::Configuration(configuration) => Decoded::Configuration(configuration),
        Parsed::AutoscalerStatus(status) => Decoded::AutoscalerStatus(status),
        Parsed::AutoscalerPriorities(text) => Decoded::AutoscalerPriorities(text),
        Parsed::Header(header) => Decoded::Header(Box::new(header)),
    };
    Ok(Some(decoded))
}
