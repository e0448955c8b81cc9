//! What the steps of a run share: the cluster, the output, and the reasons to stop.
//!
//! A step stops only where it waits. It never abandons a write, which could otherwise take effect after the pods were returned.

use std::time::Duration;

use belay_cluster::apply::ApplyError;
use belay_cluster::clock::Clock;
use belay_core::wording::list_at_most;
use belay_forecast::duration;
use jiff::{SignedDuration, Timestamp};
use kube::Client;
use thiserror::Error;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::cache::Cache;
use crate::claim;
use crate::event::{Event, EventKind, Wait};
use crate::options::Options;
use crate::reporter::Reporter;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Why a run did not drain every node.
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

pub(crate) struct Session<'a> {
    pub(crate) options: &'a Options,
    pub(crate) client: &'a Client,
    pub(crate) reporter: &'a mut Reporter,
    pub(crate) cache: Cache,
    /// The current node.
    pub(crate) node: String,
    pub(crate) interrupted: CancellationToken,
    /// Canceled if another run has claimed the current node.
    pub(crate) lost: CancellationToken,
    /// How far the API server's clock is ahead. Decisions compare the time with timestamps from the cluster.
    pub(crate) skew: SignedDuration,
    deadline: Option<Instant>,
    /// What the run last waited for.
    pub(crate) waits: Vec<Wait>,
}

impl<'a> Session<'a> {
    pub(crate) fn new(options: &'a Options, reporter: &'a mut Reporter, interrupted: CancellationToken) -> Self {
        let (node, lost, skew, deadline, waits) = <_>::default();
        Self {
            options,
            client: &options.client,
            reporter,
            cache: Cache::start(options),
            node,
            interrupted,
            lost,
            skew,
            deadline,
            waits,
        }
    }

    pub(crate) fn now(&self) -> Timestamp {
        Clock::wall().saturating_add(self.skew).unwrap_or(Timestamp::MAX)
    }

    /// Limits the following steps. 0 removes the limit.
    pub(crate) fn set_timeout(&mut self, seconds: u64) {
        self.deadline = Instant::now().checked_add(Duration::from_secs(seconds)).filter(|_| seconds > 0);
        self.waits.clear();
    }

    /// Reports an event of the current node.
    pub(crate) fn emit(&mut self, kind: EventKind, pod: Option<String>) {
        self.reporter.emit(&Event { pod, ..Event::new(kind, Some(&self.node)) });
    }

    pub(crate) fn warn(&mut self, message: String) {
        self.reporter.emit(&Event::new(EventKind::Warning, Some(&self.node)).with(message));
    }

    /// Awaits `work`, unless the run must stop first.
    async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Result<T, Stop> {
        let expired = tokio::time::sleep_until(self.deadline.unwrap_or_else(Instant::now));
        tokio::select! {
            biased;
            () = self.interrupted.cancelled() => Err(Stop::Interrupted),
            () = self.lost.cancelled() => Err(Stop::Failed(claim::taken(&self.node))),
            () = expired, if self.deadline.is_some() => {
                let (limit, waits) = (duration(self.options.query.timeout_seconds), list_at_most(&self.waits, 3));
                Err(Stop::TimedOut(format!("node {} exceeded --timeout ({limit}): {waits}", self.node)))
            }
            result = work => Ok(result),
        }
    }

    /// Fails if the run must stop.
    pub(crate) async fn check(&self) -> Result<(), Stop> {
        self.unless_stopped(async {}).await
    }

    /// Awaits work that can use the terminal, and that writes nothing to the cluster itself.
    pub(crate) async fn attend<T>(&mut self, state: &str, work: impl Future<Output = T>) -> Result<T, Stop> {
        self.reporter.view.hide();
        self.waits = Wait::only(state);
        self.unless_stopped(Box::pin(work)).await
    }

    /// Shows what the run is waiting for, and waits until the next poll.
    pub(crate) async fn pause(&mut self, waits: Vec<Wait>) -> Result<(), Stop> {
        self.pause_for(POLL_INTERVAL, waits).await
    }

    pub(crate) async fn pause_for(&mut self, time: Duration, waits: Vec<Wait>) -> Result<(), Stop> {
        self.reporter.waiting(&self.node, &waits);
        self.waits = waits;
        self.unless_stopped(tokio::time::sleep(time)).await
    }

    /// Repeats a request while the API server is unavailable or reports a conflict, and shows the error meanwhile.
    pub(crate) async fn retry<T>(
        &mut self,
        request: impl AsyncFn(&Client, &str) -> Result<T, ApplyError>,
    ) -> Result<T, Stop> {
        self.check().await?;
        loop {
            match Box::pin(request(self.client, &self.node)).await {
                Err(error) if is_transient(&error) => self.pause(Wait::only(error.to_string())).await?,
                result => return Ok(result?),
            }
        }
    }

    pub(crate) async fn await_cache(&mut self) -> Result<(), Stop> {
        while let Some(problem) = self.cache.problem() {
            self.pause(Wait::only(problem)).await?;
        }
        Ok(())
    }
}

pub(crate) fn is_transient(error: &ApplyError) -> bool {
    error.is_benign() || matches!(error, ApplyError::Unreachable { .. })
}
