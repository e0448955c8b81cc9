//! Decodes list items in parallel. Their text is buffered while the list is read, and decoded when the batch is full.

use std::num::NonZero;
use std::panic::resume_unwind;
use std::thread;

use belay_objects::{ConfigMapAddresses, RelatedKind, ReplicaEncoder};

use super::decode::{decode, with_integers};
use super::error::LineError;
use super::kinds::ReadAs;
use super::references::References;
use super::skipped::Unreadable;
use super::store::Entry;
use super::syntax::Syntax;
use super::{Configuration, Header};

/// Batch size in bytes. A batch below one eighth of this uses one thread, because starting more would take longer.
const BATCH_BYTES: usize = 8 << 20;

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
        let cores = if self.text.len() < BATCH_BYTES / 8 {
            1
        } else {
            thread::available_parallelism().map_or(1, NonZero::get)
        };
        let text = self.text.as_str();
        let mut parts = self.items.chunks(self.items.len().div_ceil(cores).max(1));
        let first = parts.next().unwrap_or_default();
        let result = thread::scope(|scope| {
            let workers: Vec<_> = parts
                .map(|part| {
                    (
                        part,
                        thread::Builder::new().spawn_scoped(scope, || read_part(text, part)),
                    )
                })
                .collect();
            let mut decoded = read_part(text, first);
            for (part, spawned) in workers {
                decoded.extend(match spawned {
                    Ok(handle) => handle.join().unwrap_or_else(|panic| resume_unwind(panic)),
                    // The thread could not be spawned.
                    Err(_) => read_part(text, part),
                });
            }
            decoded
        });
        self.text.clear();
        self.items.clear();
        result
    }
}

fn read_part(text: &str, items: &[Item]) -> Vec<Decoded> {
    let mut replicas = ReplicaEncoder::default();
    let decode_item = |item: &Item| {
        let text = text.get(item.start..item.end).unwrap_or_default();
        decode_for_storage(text, item.syntax, item.read_as, item.line, &mut replicas)
    };
    let (mut all, mut latest): (Vec<_>, _) = (items.iter().filter_map(decode_item).collect(), None);
    // Replicas are adjacent and have the same references, so one copy is enough.
    for decoded in &mut all {
        if let Decoded::Object(_, references @ Some(_)) = decoded {
            if *references == latest {
                *references = None;
            } else {
                latest.clone_from(references);
            }
        }
    }
    all
}

/// Decodes an object into its stored form. Returns `None` if the object is ignored.
pub(super) fn decode_for_storage(
    text: &str,
    syntax: Syntax,
    read_as: ReadAs,
    line: u64,
    replicas: &mut ReplicaEncoder,
) -> Option<Decoded> {
    try_decode(text, syntax, read_as, line, replicas).unwrap_or_else(|error| {
        Some(Decoded::Unreadable(Box::new(Unreadable::object(
            text, syntax, read_as, error,
        ))))
    })
}

fn try_decode(
    text: &str,
    syntax: Syntax,
    read_as: ReadAs,
    line: u64,
    replicas: &mut ReplicaEncoder,
) -> Result<Option<Decoded>, LineError> {
    use super::decode::Parsed::{
        AutoscalerPriorities, AutoscalerStatus, ConfigMap, Configuration, Header, Object, Related,
    };
    let parsed = decode(text, syntax, read_as)
        .or_else(|error| {
            with_integers(text)
                .and_then(|json| decode(&json, Syntax::Flow, read_as).ok())
                .ok_or(error)
        })
        .map_err(|(relative_line, cause)| LineError::at(line + relative_line - 1, cause))?;
    Ok(match parsed {
        Some(Object(object)) => {
            let references = References::of(&object).map(Box::new);
            let entry =
                Entry::from_object(object, replicas).map_err(|cause| LineError::at(line, cause))?;
            Some(Decoded::Object(entry, references))
        }
        Some(Related(entry)) => Some(Decoded::Related(entry)),
        Some(ConfigMap(config_map)) => Some(Decoded::ConfigMap(config_map)),
        Some(Configuration(configuration)) => Some(Decoded::Configuration(configuration)),
        Some(AutoscalerStatus(status)) => Some(Decoded::AutoscalerStatus(status)),
        Some(AutoscalerPriorities(text)) => Some(Decoded::AutoscalerPriorities(text)),
        Some(Header(header)) => Some(Decoded::Header(Box::new(header))),
        None => None,
    })
}
