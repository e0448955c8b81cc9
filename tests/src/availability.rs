//! Tracks how many pods of a workload are available over time. It uses a watch, because polling could miss a gap
//! between one pod's deletion and its replacement.
//!
//! A watch delivers every change in the order it was written, so the lowest observed count is the true minimum. A pod
//! is available while it is Ready and not terminating, which matches the ReplicaSet if `minReadySeconds` is 0.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::runtime::watcher::{self, Event};
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;

use crate::watching::events;
use crate::world::{Namespace, PodInfo, eventually};

/// Timeout for the watch to start.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A running count of available pods. Counting stops when it is dropped.
pub struct Availability {
    history: Arc<Mutex<History>>,
    _watch: AbortOnDropHandle<()>,
}

impl Availability {
    /// Starts counting the pods whose `app` label has this value.
    ///
    /// # Errors
    /// If the watch does not start.
    pub async fn watch(ns: &Namespace, app: &str) -> anyhow::Result<Self> {
        let story = Arc::new(Mutex::new(History::new()));
        let pods: Api<Pod> = ns.api();
        let config = watcher::Config::default().labels(&format!("app={app}"));
        let teller = story.clone();
        let watch = ns.cluster().runtime().spawn(async move {
            let mut events = std::pin::pin!(events(pods, config));
            while let Some(event) = events.next().await {
                teller.lock().apply(event);
            }
        });
        let availability = Self { history: story, _watch: AbortOnDropHandle::new(watch) };
        eventually("a watch of the pods", START_TIMEOUT, async || {
            availability.history.lock().least.map(drop).context("the initial list has not finished")
        })
        .await?;
        Ok(availability)
    }

    /// Returns the lowest number of available pods since the watch started.
    pub fn min_available(&self) -> usize {
        self.history.lock().least.unwrap_or_default()
    }

    /// Returns the highest number of pods that existed at the same time, excluding terminating pods.
    pub fn max_non_terminating(&self) -> usize {
        self.history.lock().most
    }

    /// # Errors
    /// If fewer than `count` pods were available at any time. The error includes the timeline.
    pub fn ensure_never_fewer_than(&self, count: usize) -> anyhow::Result<()> {
        let story = self.history.lock();
        let least = story.least.unwrap_or_default();
        ensure!(least >= count, "only {least} pods were available at some moment, not {count}:\n{}", story.timeline);
        Ok(())
    }
}

struct History {
    started: Instant,
    pods: BTreeMap<String, PodInfo>,
    /// Whether a list is in progress. Listed pods do not arrive in chronological order.
    listing: bool,
    least: Option<usize>,
    most: usize,
    /// One line for each change of the count.
    timeline: String,
    last: Option<usize>,
}

impl History {
    fn new() -> Self {
        Self {
            started: Instant::now(),
            pods: BTreeMap::new(),
            listing: true,
            least: None,
            most: 0,
            timeline: String::new(),
            last: None,
        }
    }

    fn apply(&mut self, event: Event<Pod>) {
        let about = match event {
            Event::Init => {
                (self.listing, self.pods) = (true, BTreeMap::new());
                String::new()
            }
            Event::InitDone => {
                self.listing = false;
                "as listed".to_owned()
            }
            Event::Apply(pod) | Event::InitApply(pod) => {
                let pod = PodInfo::from(pod);
                let state = match (pod.terminating, pod.ready) {
                    (true, _) => "terminating",
                    (false, true) => "ready",
                    (false, false) => "not ready",
                };
                let about = format!("{} on {} is {state}", pod.name, pod.node);
                self.pods.insert(pod.uid.clone(), pod);
                about
            }
            Event::Delete(pod) => {
                let pod = PodInfo::from(pod);
                self.pods.remove(&pod.uid);
                format!("{} is gone", pod.name)
            }
        };
        if !self.listing {
            self.count(&about);
        }
    }

    fn count(&mut self, about: &str) {
        let staying = self.pods.values().filter(|pod| !pod.terminating);
        self.most = self.most.max(staying.clone().count());
        let available = staying.filter(|pod| pod.ready).count();
        self.least = Some(self.least.map_or(available, |least| least.min(available)));
        if self.last != Some(available) {
            let after = self.started.elapsed().as_secs_f64();
            let _ = writeln!(self.timeline, "  {after:6.2} s: {available} available ({about})");
            self.last = Some(available);
        }
    }
}

#[cfg(test)]
mod tests;
