//! What the steps of one node need: the cluster, the output, and the reasons to stop.
//!
//! A step stops only where it waits. It never abandons a write, which could otherwise take effect after the pods were returned.

#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use belay_cluster::apply::ApplyError;
use belay_cluster::clock::Clock;
use belay_core::wording::list_at_most;
use belay_forecast::{WorkloadId, duration};
use jiff::{SignedDuration, Timestamp};
use kube::Client;
use thiserror::Error;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::cache::Cache;
use crate::claim;
use crate::event::{Event, EventKind, Wait};
use crate::options::Options;
use crate::recovery::{Awaited, Recovery};
use crate::reporter::Reporter;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long 401 and 403 responses are retried. A restarted API server sends them until it has read the RBAC objects
/// (kubernetes/kubernetes#121635).
const DENIALS_TOLERATED_FOR: Duration = Duration::from_mins(1);

/// Why a run did not end well.
#[derive(Debug, Error)]
pub enum Stop {
    #[error("interrupted")]
    Interrupted,
    /// A new finding appeared. After the first write, the run reports it as [`Self::Failed`].
    #[error("{0}")]
    Refused(String),
    /// The first write was not possible.
    #[error("{0}")]
    NotStarted(String),
    #[error("{0}")]
    TimedOut(String),
    #[error("{0}")]
    Failed(String),
}

impl From<ApplyError> for Stop {
    fn from(error: ApplyError) -> Self {
        Self::Failed(error.for_user())
    }
}

/// The user's requests to stop.
#[derive(Clone, Default)]
pub struct Signals {
    /// The run stops, and returns its pods.
    pub interrupted: CancellationToken,
    /// The run also stops trying to return its pods.
    pub aborted: CancellationToken,
}

/// The first and the latest of consecutive 401 and 403 responses.
#[derive(Default)]
struct AuthFailures(Cell<Option<(Instant, Instant)>>);

impl AuthFailures {
    /// Records a denial, and returns whether it is retried. After a pause, a denial has another cause.
    fn tolerates(&self, now: Instant) -> bool {
        let current = self
            .0
            .get()
            .filter(|(_, latest)| now - *latest < DENIALS_TOLERATED_FOR / 4);
        let first = current.map_or(now, |(first, _)| first);
        self.0.set(Some((first, now)));
        now - first < DENIALS_TOLERATED_FOR
    }
}

/// What all nodes of a run share.
pub(crate) struct Shared<'a> {
    options: &'a Options,
    reporter: &'a Reporter,
    cache: Cache,
    recovery: Recovery,
    /// How far the API server's clock is ahead. Decisions compare the time with timestamps from the cluster.
    pub(crate) skew: Cell<SignedDuration>,
    /// The Jobs that have lost a running pod.
    pub(crate) jobs: RefCell<BTreeSet<WorkloadId>>,
    pub(crate) signals: Signals,
    /// Canceled if the run has stopped. A running `--exec` is then not interrupted.
    pub(crate) halted: CancellationToken,
    auth_failures: AuthFailures,
}

impl<'a> Shared<'a> {
    pub(crate) fn new(options: &'a Options, reporter: &'a Reporter, signals: Signals) -> Self {
        Self {
            options,
            reporter,
            cache: Cache::start(options),
            recovery: Recovery::default(),
            skew: Cell::default(),
            jobs: RefCell::default(),
            halted: signals.interrupted.child_token(),
            signals,
            auth_failures: AuthFailures::default(),
        }
    }
}

#[derive(Clone)]
pub(crate) struct Session<'a> {
    pub(crate) shared: &'a Shared<'a>,
    pub(crate) options: &'a Options,
    pub(crate) client: &'a Client,
    pub(crate) reporter: &'a Reporter,
    pub(crate) cache: &'a Cache,
    pub(crate) recovery: &'a Recovery,
    pub(crate) node: String,
    /// Ends the session's waits.
    pub(crate) interrupted: CancellationToken,
    /// Canceled if another run has claimed the node.
    pub(crate) lost: CancellationToken,
    deadline: Option<Instant>,
    /// What the session last waited for.
    pub(crate) waits: Vec<Wait>,
}

impl<'a> Session<'a> {
    pub(crate) fn new(shared: &'a Shared<'a>) -> Self {
        Self {
            shared,
            options: shared.options,
            client: &shared.options.client,
            reporter: shared.reporter,
            cache: &shared.cache,
            recovery: &shared.recovery,
            node: String::new(),
            interrupted: shared.halted.clone(),
            lost: CancellationToken::new(),
            deadline: None,
            waits: Vec::new(),
        }
    }

    /// Returns a session for the writes that must also happen after a stop. Only `seconds` or a second signal ends it.
    pub(crate) fn protected(&self, seconds: u64) -> Self {
        let interrupted = self.shared.signals.aborted.clone();
        let mut session = Self {
            node: self.node.clone(),
            interrupted,
            ..Self::new(self.shared)
        };
        session.set_timeout(seconds);
        session
    }

    pub(crate) fn now(&self) -> Timestamp {
        Clock::wall()
            .saturating_add(self.shared.skew.get())
            .unwrap_or(Timestamp::MAX)
    }

    /// Limits the following steps. 0 removes the limit.
    pub(crate) fn set_timeout(&mut self, seconds: u64) {
        self.deadline = Instant::now()
            .checked_add(Duration::from_secs(seconds))
            .filter(|_| seconds > 0);
        self.waits.clear();
    }

    /// Reports an event of the node.
    pub(crate) fn emit(&self, kind: EventKind, pod: Option<String>) {
        self.reporter.emit(&Event {
            pod,
            ..Event::new(kind, Some(&self.node))
        });
    }

    pub(crate) fn warn(&self, message: String) {
        self.reporter
            .emit(&Event::new(EventKind::Warning, Some(&self.node)).with(message));
    }

    /// Awaits `work`, unless the session must stop first.
    async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Result<T, Stop> {
        let expired = tokio::time::sleep_until(self.deadline.unwrap_or_else(Instant::now));
        tokio::select! {
            biased;
            () = self.interrupted.cancelled() => Err(Stop::Interrupted),
            () = self.lost.cancelled() => Err(Stop::Failed(claim::taken(&self.node))),
            () = expired, if self.deadline.is_some() => Err(self.timed_out(&self.node, &self.waits)),
            result = work => Ok(result),
        }
    }

    pub(crate) fn timed_out(&self, node: &str, waits: &[Wait]) -> Stop {
        let limit = duration(self.options.query.timeout_seconds);
        let cause = if waits.is_empty() {
            String::new()
        } else {
            format!(": {}", list_at_most(waits, 3))
        };
        Stop::TimedOut(format!("node {node} exceeded --timeout ({limit}){cause}"))
    }

    /// Fails if the session must stop.
    pub(crate) async fn check(&self) -> Result<(), Stop> {
        self.unless_stopped(async {}).await
    }

    /// Awaits work that writes nothing to the cluster itself. `state` explains a timeout.
    pub(crate) async fn attend<T>(
        &mut self,
        state: &str,
        work: impl Future<Output = T>,
    ) -> Result<T, Stop> {
        self.waits = Wait::only(state);
        let result = self.unless_stopped(Box::pin(work)).await?;
        self.waits.clear();
        Ok(result)
    }

    /// Shows what the node is waiting for, and waits until the next poll.
    pub(crate) async fn pause(&mut self, waits: Vec<Wait>) -> Result<(), Stop> {
        self.pause_for(POLL_INTERVAL, waits).await
    }

    pub(crate) async fn pause_for(&mut self, time: Duration, waits: Vec<Wait>) -> Result<(), Stop> {
        self.reporter.waiting(&self.node, &waits);
        self.waits = waits;
        self.unless_stopped(tokio::time::sleep(time)).await
    }

    /// Waits until the next poll without any output.
    pub(crate) async fn idle(&self) -> Result<(), Stop> {
        self.unless_stopped(tokio::time::sleep(POLL_INTERVAL)).await
    }

    /// Returns whether a request can succeed later. The permissions were checked before the run.
    pub(crate) fn is_transient(&self, error: &ApplyError) -> bool {
        error.is_benign()
            || matches!(error, ApplyError::Unreachable { .. })
            || (error.is_missing_permission()
                && self.shared.auth_failures.tolerates(Instant::now()))
    }

    /// Repeats a request while its error is transient, and shows the error meanwhile.
    pub(crate) async fn retry<T>(
        &mut self,
        request: impl AsyncFn(&Client, &str) -> Result<T, ApplyError>,
    ) -> Result<T, Stop> {
        self.check().await?;
        let mut is_first = true;
        loop {
            match Box::pin(request(self.client, &self.node)).await {
                // The kubelet also updates its Node, so one conflict is not worth a message.
                Err(ApplyError::Conflict { .. }) if is_first => is_first = false,
                Err(error) if self.is_transient(&error) => {
                    self.pause(Wait::only(error.for_user())).await?;
                }
                result => return Ok(result?),
            }
        }
    }

    /// Returns the workloads that lack pods because of the run.
    pub(crate) fn awaited(&self) -> Vec<Awaited> {
        self.recovery
            .awaited(self.cache, self.options.query.returns_nodes, self.now())
    }

    pub(crate) async fn await_cache(&mut self) -> Result<(), Stop> {
        while let Some(problem) = self.cache.problem() {
            self.pause(Wait::only(problem)).await?;
        }
        Ok(())
    }
}
