//! The lifecycle of one container: running, restarting and stopping.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{Container, Pod};
use kube::{Api, ResourceExt as _};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::pod::States;
use super::status::{Phase, Run, Termination};
use super::{FILE_LOCK, Host, READY_AFTER, WEB_IMAGE, environment, peers, program, web};
use crate::clock;
use crate::network::Network;

/// A kubelet's delay before a container's second restart, and the maximum up to which it then doubles.
const KUBELET_BACKOFF: (Duration, Duration) = (Duration::from_secs(10), Duration::from_mins(5));

/// The default delays, because a kubelet's are too slow for most tests.
const FAST_BACKOFF: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));

/// The time a kubelet allows between SIGTERM and SIGKILL if preStop has used up the grace period.
const MIN_GRACE: Duration = Duration::from_secs(2);

/// The channels through which a pod's task controls its containers.
#[derive(Debug, Clone)]
pub(super) struct Controls {
    /// The end of the grace period, set once the pod is terminating.
    pub(super) stop: watch::Receiver<Option<Instant>>,
    /// Sends SIGKILL to the running containers.
    pub(super) crash: Arc<Notify>,
    /// Requests for containers to exit as if they had finished.
    pub(super) exits: Arc<ExitRequests>,
}

/// Requested exit codes, by container name. Each is used once, so a restarted container keeps running.
#[derive(Debug, Default)]
pub(super) struct ExitRequests {
    pending: Mutex<BTreeMap<String, i32>>,
    changed: Notify,
}

impl ExitRequests {
    pub(super) fn request(&self, containers: impl IntoIterator<Item = String>, exit_code: i32) {
        self.pending.lock().extend(
            containers
                .into_iter()
                .map(|container| (container, exit_code)),
        );
        self.changed.notify_waiters();
    }

    async fn wait_for(&self, container: &str) -> i32 {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            // Subscribe before checking, so that a request made after the check is not missed.
            changed.as_mut().enable();
            let requested = self.pending.lock().remove(container);
            match requested {
                Some(exit_code) => return exit_code,
                None => changed.await,
            }
        }
    }
}

/// The context for running one container of a pod.
pub(super) struct ContainerRunner {
    pub(super) host: Arc<Host>,
    pub(super) pod: Arc<Pod>,
    pub(super) spec: Container,
    pub(super) address: Ipv4Addr,
    index: usize,
    states: Arc<States>,
    controls: Controls,
}

/// Starts a pod's containers. The future completes when all have terminated permanently. Dropping it kills them.
pub(super) fn start_all(
    host: &Arc<Host>,
    pod: &Arc<Pod>,
    address: Ipv4Addr,
    states: &Arc<States>,
    controls: &Controls,
) -> impl Future<Output = ()> + Send + use<> {
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers).cloned();
    let tasks: Vec<AbortOnDropHandle<()>> = containers
        .enumerate()
        .map(|(index, spec)| {
            let runner = ContainerRunner {
                host: host.clone(),
                pod: pod.clone(),
                spec,
                address,
                index,
                states: states.clone(),
                controls: controls.clone(),
            };
            AbortOnDropHandle::new(tokio::spawn(runner.run_with_restarts()))
        })
        .collect();
    async move {
        join_all(tasks).await;
    }
}

impl ContainerRunner {
    async fn run_with_restarts(self) {
        let (initial, max) = if self.pod.annotations().contains_key(FILE_LOCK) {
            KUBELET_BACKOFF
        } else {
            FAST_BACKOFF
        };
        let mut backoff = Duration::ZERO;
        loop {
            let started = clock::time();
            let termination = self.run().await;
            let run = Run {
                started,
                finished: clock::time(),
                ended: termination,
            };
            let should_restart =
                self.controls.stop.borrow().is_none() && self.restarts_after(run.ended.exit_code);
            if !should_restart {
                self.states.update(self.index, |state| {
                    state.ready = false;
                    state.phase = Phase::Terminated(run);
                });
                return;
            }
            self.states.update(self.index, |state| {
                state.ready = false;
                state.restarts += 1;
                state.last = Some(run);
                state.phase = Phase::Waiting {
                    reason: "CrashLoopBackOff",
                    message: format!("restarting in {} s", backoff.as_secs()),
                };
            });
            tokio::select! {
                () = tokio::time::sleep(backoff) => {}
                _ = self.wait_for_stop() => {}
            }
            backoff = (backoff * 2).clamp(initial, max);
        }
    }

    async fn run(&self) -> Termination {
        if self.controls.stop.borrow().is_some() {
            return Termination::with_code(0);
        }
        tokio::select! {
            biased;
            () = environment::wait_for_sources(self) => {}
            termination = self.wait_for_exit() => return termination,
        }

        let image = self.spec.image.as_deref().unwrap_or_default();
        let program = self.host.programs.read().get(short_name(image)).cloned();
        if let Some(program) = program {
            program::run(self, &program).await
        } else if let Some(duration) = self.sleep_command() {
            self.sleep(duration).await
        } else if without_version(image) == WEB_IMAGE {
            web::run(self).await
        } else {
            self.idle().await
        }
    }

    /// Returns the duration if the container's command is `sleep SECONDS`.
    fn sleep_command(&self) -> Option<Duration> {
        match self.spec.command.as_deref()? {
            [program, seconds] if program == "sleep" => {
                seconds.parse().ok().map(Duration::from_secs)
            }
            _ => None,
        }
    }

    /// Runs a container that succeeds after the duration, and fails if it is stopped earlier.
    async fn sleep(&self, duration: Duration) -> Termination {
        self.set_running();
        self.set_ready(true);
        tokio::select! {
            () = tokio::time::sleep(duration) => Termination::with_code(0),
            _ = self.wait_for_exit() => Termination::with_code(137),
        }
    }

    /// Runs a container that only becomes Ready.
    async fn idle(&self) -> Termination {
        self.set_running();
        tokio::select! {
            termination = peers::run(self) => termination,
            termination = self.wait_for_exit() => termination,
        }
    }

    fn restarts_after(&self, exit_code: i32) -> bool {
        let policy = self
            .pod
            .spec
            .as_ref()
            .and_then(|spec| spec.restart_policy.as_deref());
        match policy {
            Some("Never") => false,
            Some("OnFailure") => exit_code != 0,
            _ => true,
        }
    }

    /// Returns an API for the pod's namespace.
    pub(super) fn api<K>(&self) -> Api<K>
    where
        K: kube::Resource<Scope = NamespaceResourceScope>,
        K::DynamicType: Default,
    {
        Api::namespaced(
            self.host.client.clone(),
            &self.pod.namespace().unwrap_or_default(),
        )
    }

    /// Marks the container as running but not yet Ready.
    pub(super) fn set_running(&self) {
        let started = clock::time();
        self.states.update(self.index, |state| {
            state.ready = false;
            state.phase = Phase::Running { started };
        });
    }

    /// Marks the container as waiting, with the reason.
    pub(super) fn set_waiting(&self, reason: &'static str, message: String) {
        self.states.update(self.index, |state| {
            state.ready = false;
            state.phase = Phase::Waiting { reason, message };
        });
    }

    pub(super) fn set_ready(&self, ready: bool) {
        self.states.update(self.index, |state| state.ready = ready);
    }

    /// Waits for the test's readiness gates, and then for the delay in the pod's `ready-after` annotation, which can be
    /// infinite.
    pub(super) async fn wait_for_ready_delay(&self) {
        self.host
            .readiness_gates
            .wait_until_allowed(&self.pod)
            .await;
        match self.pod.annotations().get(READY_AFTER).map(String::as_str) {
            None => {}
            Some(text) => match parse_duration(text) {
                Some(duration) => tokio::time::sleep(duration).await,
                None => std::future::pending().await,
            },
        }
    }

    /// Waits until a simulated container must terminate: it is killed, asked to exit, or stopped after preStop.
    pub(super) async fn wait_for_exit(&self) -> Termination {
        tokio::select! {
            _ = self.sigterm() => Termination::with_code(0),
            () = self.crash() => Termination::with_code(137),
            exit_code = self.controls.exits.wait_for(&self.spec.name) => Termination::with_code(exit_code),
        }
    }

    /// Waits until a crash is requested.
    pub(super) async fn crash(&self) {
        self.controls.crash.notified().await;
    }

    /// Waits until SIGTERM is due, after preStop. Returns the deadline for SIGKILL.
    pub(super) async fn sigterm(&self) -> Deadline {
        let mut deadline = self.wait_for_stop().await;
        let lifecycle = self.spec.lifecycle.as_ref();
        let pre_stop = lifecycle
            .and_then(|lifecycle| lifecycle.pre_stop.as_ref())
            .and_then(|hook| hook.sleep.as_ref())
            .map_or(0, |sleep| sleep.seconds.max(0));
        if pre_stop > 0 {
            pre_stop_sleep(
                Duration::from_secs(pre_stop as u64),
                &self.host.network,
                self.address,
                &mut deadline,
            )
            .await;
            deadline.not_before = Some(Instant::now() + MIN_GRACE);
        }
        deadline
    }

    async fn wait_for_stop(&self) -> Deadline {
        let mut stop = self.controls.stop.clone();
        if stop.wait_for(Option::is_some).await.is_err() {
            // The pod's task is ending, which also aborts this task.
            std::future::pending::<()>().await;
        }
        Deadline {
            stop,
            not_before: None,
        }
    }
}

/// Runs a preStop sleep, at most until the end of the grace period.
///
/// A user chooses a sleep that is longer than an endpoint update takes. A busy test machine has no such bound, so the
/// sleep continues until every [`Load`](crate::load::Load) has synced the termination of the pod at `address`.
async fn pre_stop_sleep(
    duration: Duration,
    network: &Network,
    address: Ipv4Addr,
    deadline: &mut Deadline,
) {
    let sleep = async {
        tokio::time::sleep(duration).await;
        network.wait_until_unrouted(address).await;
    };
    tokio::select! {
        () = sleep => {}
        () = deadline.passed() => {}
    }
}

/// The end of a grace period. A later deletion can move it earlier.
#[derive(Debug)]
pub(super) struct Deadline {
    stop: watch::Receiver<Option<Instant>>,
    not_before: Option<Instant>,
}

impl Deadline {
    /// Waits until the deadline has passed.
    pub(super) async fn passed(&mut self) {
        loop {
            let grace_end = *self.stop.borrow_and_update();
            let deadline = grace_end.max(self.not_before).unwrap_or_else(Instant::now);
            tokio::select! {
                () = tokio::time::sleep_until(deadline) => return,
                changed = self.stop.changed() => if changed.is_err() { return },
            }
        }
    }
}

/// Strips the tag and digest from an image.
fn without_version(image: &str) -> &str {
    let image = image.split_once('@').map_or(image, |(image, _)| image);
    match image.rsplit_once(':') {
        // A colon before the last slash belongs to a registry's port.
        Some((name, tag)) if !tag.contains('/') => name,
        _ => image,
    }
}

/// Returns the last path element of an image, without tag and digest.
fn short_name(image: &str) -> &str {
    let image = without_version(image);
    image.rsplit_once('/').map_or(image, |(_, name)| name)
}

/// Parses `250ms`, `3s`, `1.5s` or `2m`. Returns `None` for anything else, including `never`.
fn parse_duration(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at(text.find(|c: char| c.is_ascii_alphabetic())?);
    let seconds_per_unit = match unit {
        "ms" => 0.001,
        "s" => 1.0,
        "m" => 60.0,
        _ => return None,
    };
    Duration::try_from_secs_f64(number.parse::<f64>().ok()? * seconds_per_unit).ok()
}

#[cfg(test)]
mod tests;
