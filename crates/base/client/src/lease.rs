//! Leader election with a Lease.
//!
//! As in client-go (`tools/leaderelection`), a Lease has expired when *this* process has observed it unchanged for its
//! duration. The crate `kube-lease-manager` compares another node's `renewTime` with the local wall clock, which lets a
//! replica with a fast clock take over from a healthy leader.
//!
//! [`decide`] is pure, and [`run`] is the loop around it. A leader that has not renewed for `renew_deadline` stops
//! writing before another replica can acquire the Lease.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use kube::api::PostParams;
use kube::{Api, Client};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::clock::Clock;
use crate::connection;

/// The timing of leader election.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Time without a renewal after which another replica can acquire the Lease.
    pub lease_duration: Duration,
    /// Time without a successful renewal after which the leader stops writing. Less than `lease_duration`.
    pub renew_deadline: Duration,
    /// Interval between attempts to acquire or renew the Lease.
    pub retry_period: Duration,
}

/// The leadership state of this process, which is checked before each write.
#[derive(Debug)]
pub struct Leadership {
    started: Instant,
    /// Uptime in milliseconds until which this process can write. 0 if it is not the leader.
    until: AtomicU64,
    changes: watch::Sender<bool>,
}

impl Default for Leadership {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            until: AtomicU64::new(0),
            changes: watch::Sender::new(false),
        }
    }
}

impl Leadership {
    /// Returns whether this process is the leader and its renew deadline has not passed.
    pub fn is_leader(&self) -> bool {
        self.uptime_millis() < self.until.load(Ordering::Acquire)
    }

    /// Subscribes to leadership changes.
    pub fn changes(&self) -> watch::Receiver<bool> {
        self.changes.subscribe()
    }

    fn uptime_millis(&self) -> u64 {
        saturating_millis(self.started.elapsed())
    }

    /// Extends leadership until `span` after `since`, which must be a time *before* the renewal request was sent.
    fn extend(&self, since: Instant, span: Duration) {
        // Leadership that lapsed before the renewal is announced as new, because subscribers have dropped work since.
        let had_lapsed = !self.is_leader();
        let until = since.duration_since(self.started) + span;
        self.until
            .store(saturating_millis(until), Ordering::Release);

        self.changes.send_if_modified(|leading| {
            let was_announced = std::mem::replace(leading, true);
            !was_announced || had_lapsed
        });
    }

    /// Ends leadership. Returns true if subscribers considered this process the leader until now.
    fn step_down(&self) -> bool {
        self.until.store(0, Ordering::Release);
        self.changes
            .send_if_modified(|leading| std::mem::replace(leading, false))
    }
}

fn saturating_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(any(test, feature = "testing"))]
impl Leadership {
    /// Acquires leadership for longer than any test runs.
    pub fn win(&self) {
        self.extend(Instant::now(), Duration::from_hours(1));
    }

    /// Lets the renew deadline pass.
    pub fn expire(&self) {
        self.extend(Instant::now(), Duration::ZERO);
    }

    /// Ends leadership.
    pub fn lose(&self) {
        self.step_down();
    }
}

/// A Lease as this process has observed it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedLease {
    /// `spec.holderIdentity`. Empty if the Lease has no holder.
    pub holder: String,
    /// `spec.leaseDurationSeconds` as a duration.
    pub duration: Duration,
    /// How long this process has observed the Lease unchanged.
    pub unchanged_for: Duration,
}

/// The next action for a Lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseAction {
    /// The Lease has no holder or has expired.
    Acquire,
    /// This process holds the Lease.
    Renew,
    /// Another replica holds the Lease.
    Yield,
}

/// Returns the next action for an existing Lease.
pub fn decide(lease: &ObservedLease, identity: &str) -> LeaseAction {
    if lease.holder == identity {
        LeaseAction::Renew
    } else if lease.holder.is_empty() || lease.unchanged_for >= lease.duration {
        LeaseAction::Acquire
    } else {
        LeaseAction::Yield
    }
}

/// Runs leader election until `stop`, then gives up the Lease so that the next leader does not have to wait.
pub async fn run(
    client: Client,
    namespace: String,
    name: String,
    identity: String,
    timing: Timing,
    leadership: Arc<Leadership>,
    stop: CancellationToken,
) {
    let mut elector = Elector {
        api: Api::namespaced(client, &namespace),
        namespace,
        name,
        identity,
        timing,
        leadership,
        observed: None,
        last_error: None,
    };

    while !stop.is_cancelled() {
        elector.tick().await;
        tokio::select! {
            () = tokio::time::sleep(timing.retry_period) => {}
            () = stop.cancelled() => {}
        }
    }

    // Limit how long an unresponsive API server can delay shutdown. The Lease expires anyway.
    let _ = tokio::time::timeout(timing.retry_period, elector.give_up()).await;
}

struct Elector {
    api: Api<Lease>,
    namespace: String,
    name: String,
    identity: String,
    timing: Timing,
    leadership: Arc<Leadership>,
    /// The Lease's latest resourceVersion, and when it was first observed.
    observed: Option<(String, Instant)>,
    last_error: Option<String>,
}

impl Elector {
    /// Makes one attempt to acquire or renew the Lease, and updates the leadership state.
    async fn tick(&mut self) {
        let was_leading = self.leadership.is_leader();
        let sent_at = Instant::now();
        let outcome =
            tokio::time::timeout(self.timing.renew_deadline, self.try_acquire_or_renew()).await;

        match outcome {
            Ok(Ok(true)) => {
                self.leadership.extend(sent_at, self.timing.renew_deadline);
                if !was_leading {
                    tracing::info!(lease = %self.name, identity = %self.identity, "became the leader");
                }
                self.last_error = None;
            }
            Ok(Ok(false)) => {
                if self.leadership.step_down() {
                    tracing::warn!(
                        lease = %self.name,
                        identity = %self.identity,
                        "lost leadership: another replica holds the Lease"
                    );
                }
                self.last_error = None;
            }
            Ok(Err(error)) => self.record_error(describe(&error, &self.namespace, &self.name)),
            Err(_) => self.record_error("the request to the API server timed out".to_owned()),
        }

        // A leader that fails to renew continues until its deadline, which `is_leader` checks. The deadline can pass
        // between two ticks, and `was_leading` would then miss the loss.
        if !self.leadership.is_leader() && self.leadership.step_down() {
            tracing::warn!(
                lease = %self.name,
                identity = %self.identity,
                "lost leadership: failed to renew the Lease in time; if this repeats, check the API server's latency \
                 and the controller's CPU throttling"
            );
        }
    }

    /// Logs an error, unless it repeats the previous one.
    fn record_error(&mut self, message: String) {
        if self.last_error.as_ref() != Some(&message) {
            tracing::warn!(
                lease = %self.name,
                error = %message,
                "leader election failed; retrying (if this repeats, check the RBAC permissions on Leases and the API \
                 server)"
            );
        }
        self.last_error = Some(message);
    }

    /// Tries once to acquire or renew the Lease. Returns whether this process holds it afterwards.
    async fn try_acquire_or_renew(&mut self) -> kube::Result<bool> {
        let Some(mut lease) = self.api.get_opt(&self.name).await? else {
            return self.create().await;
        };

        let observed = self.observe(&lease);
        let action = decide(&observed, &self.identity);
        if action == LeaseAction::Yield {
            return Ok(false);
        }

        self.set_holder(&mut lease, action == LeaseAction::Acquire);
        let written = self
            .api
            .replace(&self.name, &PostParams::default(), &lease)
            .await;
        won_race(written)
    }

    /// Creates the Lease with this process as its holder. Returns false if another replica created it first.
    async fn create(&self) -> kube::Result<bool> {
        let mut lease = Lease::default();
        lease.metadata.name = Some(self.name.clone());
        self.set_holder(&mut lease, true);

        let written = self.api.create(&PostParams::default(), &lease).await;
        won_race(written)
    }

    fn observe(&mut self, lease: &Lease) -> ObservedLease {
        let version = lease.metadata.resource_version.clone().unwrap_or_default();
        let since = match &self.observed {
            Some((known, since)) if *known == version => *since,
            _ => Instant::now(),
        };
        self.observed = Some((version, since));

        let spec = lease.spec.as_ref();
        let seconds = spec
            .and_then(|spec| spec.lease_duration_seconds)
            .unwrap_or_default();
        ObservedLease {
            holder: spec
                .and_then(|spec| spec.holder_identity.clone())
                .unwrap_or_default(),
            duration: Duration::from_secs(u64::try_from(seconds).unwrap_or_default()),
            unchanged_for: since.elapsed(),
        }
    }

    fn set_holder(&self, lease: &mut Lease, acquired: bool) {
        let now = MicroTime(Clock::wall());
        let spec = lease.spec.get_or_insert_with(LeaseSpec::default);
        if acquired {
            spec.acquire_time = Some(now.clone());
            let transitions = spec
                .lease_transitions
                .map_or(0, |count| count.saturating_add(1));
            spec.lease_transitions = Some(transitions);
        }

        spec.holder_identity = Some(self.identity.clone());
        spec.lease_duration_seconds = i32::try_from(self.timing.lease_duration.as_secs()).ok();
        spec.renew_time = Some(now);
    }

    /// Ends leadership. If this process was the leader and the Lease still names it, tries to clear the holder.
    async fn give_up(&mut self) {
        let was_leader = self.leadership.is_leader();
        self.leadership.step_down();
        if !was_leader {
            return;
        }

        let Ok(Some(mut lease)) = self.api.get_opt(&self.name).await else {
            return;
        };
        let Some(spec) = &mut lease.spec else {
            return;
        };
        if spec.holder_identity.as_ref() != Some(&self.identity) {
            return;
        }

        spec.holder_identity = None;
        spec.renew_time = Some(MicroTime(Clock::wall()));
        let written = self
            .api
            .replace(&self.name, &PostParams::default(), &lease)
            .await;
        match written {
            Ok(_) => tracing::info!(lease = %self.name, "gave up leadership"),
            Err(error) => {
                tracing::warn!(lease = %self.name, %error, "failed to give up the Lease; it will expire automatically");
            }
        }
    }
}

/// Returns whether a write made this process the holder of the Lease.
fn won_race(written: kube::Result<Lease>) -> kube::Result<bool> {
    match written {
        Ok(_) => Ok(true),
        // Another replica wrote the Lease first.
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(false),
        Err(error) => Err(error),
    }
}

fn describe(error: &kube::Error, namespace: &str, name: &str) -> String {
    match error {
        kube::Error::Api(status) if status.code == 403 => {
            format!(
                "missing permission for Lease {namespace}/{name}: {}; grant it in the chart's Role",
                status.message
            )
        }
        other => connection::describe(other),
    }
}

#[cfg(test)]
mod tests;
