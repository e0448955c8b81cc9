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
        let history = Arc::new(Mutex::new(History::new()));
        let pods: Api<Pod> = ns.api();
        let config = watcher::Config::default().labels(&format!("app={app}"));
        let shared_history = history.clone();
        let watch = ns.cluster().runtime().spawn(async move {
            let mut events = std::pin::pin!(events(pods, config));
            while let Some(event) = events.next().await {
                shared_history.lock().apply(event);
            }
        });
        let availability = Self {
            history,
            _watch: AbortOnDropHandle::new(watch),
        };
        eventually("a watch of the pods", START_TIMEOUT, async || {
            availability
                .history
                .lock()
                .min_available
                .map(drop)
                .context("the initial list has not finished")
        })
        .await?;
        Ok(availability)
    }

    /// Returns the lowest number of available pods since the watch started.
    pub fn min_available(&self) -> usize {
        self.history.lock().min_available.unwrap_or_default()
    }

    /// Returns the number of pods that are available now.
    pub fn available(&self) -> usize {
        self.history.lock().last_available.unwrap_or_default()
    }

    /// Returns the total time during which no pod was available.
    pub fn outage(&self) -> Duration {
        self.history.lock().outage(Instant::now())
    }

    /// Returns one line for each change of the count.
    pub fn timeline(&self) -> String {
        self.history.lock().timeline.clone()
    }

    /// Discards the history, as if the watch had just started.
    pub fn reset(&self) {
        let mut history = self.history.lock();
        *history = History {
            pods: std::mem::take(&mut history.pods),
            listing: history.listing,
            ..History::new()
        };
        if !history.listing {
            history.count("at the start", Instant::now());
        }
    }

    /// Returns the pods that exist now.
    pub fn pods(&self) -> Vec<PodInfo> {
        self.history.lock().pods.values().cloned().collect()
    }

    /// Returns the highest number of pods that existed at the same time, excluding terminating pods.
    pub fn max_non_terminating(&self) -> usize {
        self.history.lock().max_non_terminating
    }

    /// # Errors
    /// If fewer than `count` pods were available at any time. The error includes the timeline.
    pub fn ensure_never_fewer_than(&self, count: usize) -> anyhow::Result<()> {
        let history = self.history.lock();
        let min_available = history.min_available.unwrap_or_default();
        ensure!(
            min_available >= count,
            "only {min_available} pods were available at some moment, not {count}:\n{}",
            history.timeline
        );
        Ok(())
    }
}

struct History {
    started: Instant,
    pods: BTreeMap<String, PodInfo>,
    /// Whether a list is in progress. Listed pods do not arrive in chronological order.
    listing: bool,
    min_available: Option<usize>,
    max_non_terminating: usize,
    /// One line for each change of the count.
    timeline: String,
    last_available: Option<usize>,
    /// The length of the outages that have ended, and the start of the current one.
    past_outages: Duration,
    down_since: Option<Instant>,
}

impl History {
    fn new() -> Self {
        Self {
            started: Instant::now(),
            pods: BTreeMap::new(),
            listing: true,
            min_available: None,
            max_non_terminating: 0,
            timeline: String::new(),
            last_available: None,
            past_outages: Duration::ZERO,
            down_since: None,
        }
    }

    fn apply(&mut self, event: Event<Pod>) {
        let description = match event {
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
                let description = format!("{} on {} is {state}", pod.name, pod.node);
                self.pods.insert(pod.uid.clone(), pod);
                description
            }
            Event::Delete(pod) => {
                let pod = PodInfo::from(pod);
                self.pods.remove(&pod.uid);
                format!("{} is gone", pod.name)
            }
        };
        if !self.listing {
            self.count(&description, Instant::now());
        }
    }

    fn outage(&self, now: Instant) -> Duration {
        self.past_outages + self.down_since.map_or(Duration::ZERO, |since| now - since)
    }

    fn count(&mut self, description: &str, now: Instant) {
        let non_terminating = self.pods.values().filter(|pod| !pod.terminating);
        self.max_non_terminating = self
            .max_non_terminating
            .max(non_terminating.clone().count());
        let available = non_terminating.filter(|pod| pod.ready).count();
        self.min_available = Some(
            self.min_available
                .map_or(available, |min| min.min(available)),
        );
        if self.last_available != Some(available) {
            self.past_outages = self.outage(now);
            self.down_since = (available == 0).then_some(now);
            let elapsed = (now - self.started).as_secs_f64();
            let _ = writeln!(
                self.timeline,
                "  {elapsed:6.2} s: {available} available ({description})"
            );
            self.last_available = Some(available);
        }
    }
}

#[cfg(test)]
mod tests;
