//! Watches that survive a restart of the API server.
//!
//! kube's `watcher` retries forever, but does not re-list if the server responds with 410 Gone to the *start* of a
//! watch. It also reports objects deleted during an outage only by omitting them from the next list. [`changes`] wraps
//! it: a watch that cannot start triggers a new list, and omitted objects are reported as [`Change::Gone`].

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use futures::stream::{BoxStream, Stream, StreamExt as _};
use kube::runtime::watcher::{self, Event};
use kube::{Api, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;

/// Initial backoff. It is short because tests restart the API server and must reconnect quickly.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);

/// Maximum backoff. Outages in tests last only seconds.
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Number of consecutive failures, of any kind, after which the watch re-lists.
const FAILURES_BEFORE_RELIST: u32 = 8;

/// The identity of an object. The UID distinguishes a recreated object from its predecessor.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Key {
    /// Empty for objects without a namespace.
    pub namespace: String,
    pub name: String,
    pub uid: String,
}

impl Key {
    pub fn from_object<K: Resource>(object: &K) -> Self {
        Self {
            namespace: object.namespace().unwrap_or_default(),
            name: object.name_any(),
            uid: object.uid().unwrap_or_default(),
        }
    }
}

/// A change to a watched set of objects.
#[derive(Debug)]
pub enum Change<K> {
    /// The object exists in this state.
    Applied(K),
    /// The object was deleted.
    Gone(Key),
    /// A complete list has been delivered.
    Synced,
}

/// Streams all changes to the objects of `api` that match `config`. The stream never ends or fails.
pub fn changes<K>(api: Api<K>, config: watcher::Config) -> impl Stream<Item = Change<K>> + Send
where
    K: Resource + Clone + DeserializeOwned + Debug + Send + 'static,
{
    let watch = Watch {
        source: Source::new(api, config),
        known: KnownObjects::default(),
        pending: Vec::new(),
    };
    futures::stream::unfold(watch, |mut watch| async move {
        let change = watch.next().await;
        Some((change, watch))
    })
}

/// Streams raw watcher events, for callers that must distinguish a list from later changes. Never ends or fails.
pub fn events<K>(api: Api<K>, config: watcher::Config) -> impl Stream<Item = Event<K>> + Send
where
    K: Resource + Clone + DeserializeOwned + Debug + Send + 'static,
{
    futures::stream::unfold(Source::new(api, config), |mut source| async move {
        let event = source.next().await;
        Some((event, source))
    })
}

/// kube's watcher, restarted in the cases where it would not re-list.
struct Source<K: Resource + Clone + DeserializeOwned + Debug + Send + 'static> {
    api: Api<K>,
    config: watcher::Config,
    events: Option<BoxStream<'static, watcher::Result<Event<K>>>>,
    failures: u32,
}

struct Watch<K: Resource + Clone + DeserializeOwned + Debug + Send + 'static> {
    source: Source<K>,
    known: KnownObjects,
    /// Changes to deliver before the next event is read, in reverse order.
    pending: Vec<Change<K>>,
}

impl<K: Resource + Clone + DeserializeOwned + Debug + Send + 'static> Source<K> {
    fn new(api: Api<K>, config: watcher::Config) -> Self {
        Self {
            api,
            config,
            events: None,
            failures: 0,
        }
    }

    async fn next(&mut self) -> Event<K> {
        loop {
            let events = self.events.get_or_insert_with(|| {
                watcher::watcher(self.api.clone(), self.config.clone()).boxed()
            });
            match events.next().await {
                Some(Ok(event)) => {
                    self.failures = 0;
                    return event;
                }
                Some(Err(error)) => {
                    tracing::debug!(%error, "watch failed, trying again");
                    self.failures += 1;
                    if is_expired_resource_version(&error)
                        || self.failures.is_multiple_of(FAILURES_BEFORE_RELIST)
                    {
                        self.events = None;
                    }
                    tokio::time::sleep(backoff(self.failures)).await;
                }
                None => self.events = None,
            }
        }
    }
}

impl<K: Resource + Clone + DeserializeOwned + Debug + Send + 'static> Watch<K> {
    async fn next(&mut self) -> Change<K> {
        loop {
            if let Some(change) = self.pending.pop() {
                return change;
            }
            let event = self.source.next().await;
            self.apply(event);
        }
    }

    fn apply(&mut self, event: Event<K>) {
        match event {
            Event::Apply(object) | Event::InitApply(object) => {
                let replaced = self.known.observe(Key::from_object(&object));
                self.pending.push(Change::Applied(object));
                self.pending.extend(replaced.map(Change::Gone));
            }
            Event::Delete(object) => {
                let key = Key::from_object(&object);
                self.known.forget(&key);
                self.pending.push(Change::Gone(key));
            }
            Event::Init => self.known.begin_list(),
            Event::InitDone => {
                self.pending.push(Change::Synced);
                self.pending
                    .extend(self.known.end_list().into_iter().map(Change::Gone));
            }
        }
    }
}

fn is_expired_resource_version(error: &watcher::Error) -> bool {
    matches!(error, watcher::Error::WatchStartFailed(kube::Error::Api(status)) if status.code == 410)
}

fn backoff(failures: u32) -> Duration {
    INITIAL_BACKOFF
        .saturating_mul(1 << failures.saturating_sub(1).min(10))
        .min(MAX_BACKOFF)
}

/// The objects delivered so far, used to detect deletions that the watch missed.
#[derive(Debug, Default)]
struct KnownObjects {
    /// By namespace and name: the UID, and the number of the last list that included the object.
    objects: HashMap<(String, String), (String, u64)>,
    list_number: u64,
}

impl KnownObjects {
    fn begin_list(&mut self) {
        self.list_number += 1;
    }

    /// Records an object. If a known object has the same name but another UID, it was deleted, and its key is returned.
    fn observe(&mut self, key: Key) -> Option<Key> {
        let list_number = self.list_number;
        match self.objects.entry((key.namespace, key.name)) {
            Entry::Occupied(mut entry) => {
                let (uid, _) = entry.insert((key.uid.clone(), list_number));
                let (namespace, name) = entry.key().clone();
                (uid != key.uid).then_some(Key {
                    namespace,
                    name,
                    uid,
                })
            }
            Entry::Vacant(entry) => {
                entry.insert((key.uid, list_number));
                None
            }
        }
    }

    fn forget(&mut self, key: &Key) {
        let name = (key.namespace.clone(), key.name.clone());
        if self
            .objects
            .get(&name)
            .is_some_and(|(uid, _)| *uid == key.uid)
        {
            self.objects.remove(&name);
        }
    }

    /// Removes and returns the objects that the finished list omitted.
    fn end_list(&mut self) -> Vec<Key> {
        let list_number = self.list_number;
        self.objects
            .extract_if(|_, (_, seen)| *seen != list_number)
            .map(|((namespace, name), (uid, _))| Key {
                namespace,
                name,
                uid,
            })
            .collect()
    }
}

#[cfg(test)]
mod tests;
