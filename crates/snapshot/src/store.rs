//! Objects while input is read, each as short as a snapshot has it: as values, 150,000 pods would take some times as much.

use std::cmp::Ordering;
use std::fmt;

use belay_simulate::objects::{Kind, Object};
use serde::de::DeserializeSeed as _;

use super::error::Cause;
use super::limits;

/// Objects that were read, in any order and perhaps several times.
#[derive(Debug, Default)]
pub(super) struct Store {
    entries: Vec<Entry>,
    bytes: usize,
}

/// What stands between a namespace and a name: less than what either has, so that both together sort as one after the other.
const BETWEEN: char = '\0';

/// Bytes that are more than most objects need.
const ROOM: usize = 4096;

/// An object.
#[derive(Debug)]
pub(super) struct Entry {
    kind: Kind,
    /// When it was created, in seconds.
    created: Option<i64>,
    /// `resourceVersion`, which can be compared for one object.
    version: Option<u64>,
    /// The object as JSON, so long, then its namespace and its name.
    text: Box<str>,
    json: usize,
}

impl Entry {
    pub(super) fn of(object: &Object) -> Result<Self, Cause> {
        let metadata = object.metadata();
        if metadata.name.is_empty() {
            return Err(Cause::Malformed(format!(
                "this {} has no name, as those of a cluster have",
                object.kind().name()
            )));
        }
        let mut json = Vec::with_capacity(ROOM);
        let written = serde_json::to_writer(&mut json, object).map_err(|error| error.to_string());
        let json = written.and_then(|()| String::from_utf8(json).map_err(|error| error.to_string()));
        let entry = Self::new(object.kind(), json.map_err(Cause::Malformed)?, &metadata.namespace, &metadata.name);
        let created = metadata.creation_timestamp.map(jiff::Timestamp::as_second);
        Ok(Self { created, version: metadata.resource_version.parse().ok(), ..entry })
    }

    /// An object of this name, as JSON.
    pub(super) fn new(kind: Kind, mut text: String, namespace: &str, name: &str) -> Self {
        let json = text.len();
        text.push_str(namespace);
        text.push(BETWEEN);
        text.push_str(name);
        // A copy, since what is cut short may keep its room.
        Self { kind, created: None, version: None, text: Box::from(text.as_str()), json }
    }

    /// Its kind.
    pub(super) fn kind(&self) -> Kind {
        self.kind
    }

    fn name(&self) -> &str {
        self.text.get(self.json..).unwrap_or_default()
    }

    fn json(&self) -> &str {
        self.text.get(..self.json).unwrap_or_default()
    }

    /// By kind, namespace and name.
    fn place(&self) -> (Kind, &str) {
        (self.kind, self.name())
    }

    /// Whether this or another state of the object is the newer one, as far as they tell.
    fn age(&self, other: &Self) -> Ordering {
        let compare =
            |mine: Option<u64>, other: Option<u64>| mine.zip(other).map_or(Ordering::Equal, |(a, b)| a.cmp(&b));
        let created = self.created.zip(other.created).map_or(Ordering::Equal, |(a, b)| a.cmp(&b));
        created.then_with(|| compare(self.version, other.version))
    }
}

/// Objects that were there in two states of which neither says that it is the newer one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contradiction {
    /// How many.
    pub objects: usize,
    /// The first, like `Pod shop/web-1`.
    pub first: String,
}

impl fmt::Display for Contradiction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { objects, first } = self;
        match objects {
            1 => write!(f, "{first} is there in two states; what was read last counts"),
            _ => write!(f, "{objects} objects are there in two states, {first} among them; what was read last counts"),
        }
    }
}

impl Store {
    /// How many there are, for [`Store::truncate`].
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Forgets what came later.
    pub(super) fn truncate(&mut self, length: usize) {
        self.bytes -= self.entries.drain(length.min(self.entries.len())..).map(|entry| entry.text.len()).sum::<usize>();
    }

    pub(super) fn add(&mut self, entry: Entry) -> Result<(), Cause> {
        self.bytes += entry.text.len();
        self.entries.push(entry);
        if self.bytes > limits::KEPT { Err(Cause::TooMany) } else { Ok(()) }
    }

    /// Puts them in order and keeps the newest state of each; where none says that it is, the one read last.
    pub(super) fn settle(&mut self) -> Option<Contradiction> {
        self.entries.sort_by(|one, other| one.place().cmp(&other.place()));
        let mut contradiction: Option<Contradiction> = None;
        self.entries.dedup_by(|later, kept| {
            if later.place() != kept.place() {
                return false;
            }
            let age = later.age(kept);
            if age == Ordering::Equal && later.json() != kept.json() {
                let name = kept.name().trim_start_matches(BETWEEN).replace(BETWEEN, "/");
                let first = || format!("{} {name}", kept.kind.name());
                contradiction.get_or_insert_with(|| Contradiction { objects: 0, first: first() }).objects += 1;
            }
            if age != Ordering::Less {
                std::mem::swap(later, kept);
            }
            true
        });
        contradiction
    }

    /// Their kinds, and what is kept of them as JSON.
    pub(super) fn lines(&self) -> impl Iterator<Item = (Kind, &str)> {
        self.entries.iter().map(|entry| (entry.kind, entry.json()))
    }

    /// The same, forgetting each.
    pub(super) fn into_lines(self) -> impl Iterator<Item = (Kind, String)> {
        self.entries.into_iter().map(|entry| (entry.kind, entry.json().to_owned()))
    }

    /// Gives them one by one, and forgets each.
    pub(super) fn into_each(self) -> impl Iterator<Item = Result<Object, serde_json::Error>> {
        self.entries.into_iter().map(|entry| object(&entry))
    }
}

fn object(entry: &Entry) -> Result<Object, serde_json::Error> {
    entry.kind.deserialize(&mut serde_json::Deserializer::from_str(entry.json()))
}
