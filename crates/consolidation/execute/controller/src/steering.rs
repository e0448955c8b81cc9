//! `POST /validate/steering`: keeps kube-scheduler from binding a steered pod before Belay has nominated its node.
//!
//! The leader sets `status.nominatedNodeName` on the replacements of the pods that it evicts, but kube-scheduler is
//! usually faster. For the first seconds of such a pod's life, this handler therefore denies a Binding to any node
//! except the nominated one, and kube-scheduler retries after its backoff.
//!
//! The review does not include the pod, and a cache would not have it yet, so the handler reads it from the API server.
//! If that read fails, the Binding of a pod that is named like a steered workload is denied for a few seconds. If any other
//! input is malformed or unknown, the Binding is allowed.

pub mod cache;
#[cfg(test)]
mod tests;

use std::time::Duration;

use belay_execute_steps::{PodView, SteeredWorkloads};
use belay_kube_rules::Moment;
use belay_webhook::Handler;
use futures::future::BoxFuture;
use kube::Client;
use tokio::sync::Semaphore;
use webhook_server::LogThrottle;

use crate::live::live_pod;
use crate::steering::cache::SteeringCache;
use belay_cache::live::pods::READ_TIMEOUT;
use belay_webhook::Handlers;
use belay_webhook::binding::{Binding, MAX_CONCURRENT_READS};
use belay_webhook::memory::{PodMemory, StaleSince};
use belay_webhook::review::{AdmissionResponse, Denial, Request};

/// The path for pod bindings while a consolidation command steers pods.
pub const STEERING_PATH: &str = "/validate/steering";

/// Throttles the log of failed reads, because every binding in a steered namespace can fail.
static FAILED_READ_LOG: LogThrottle = LogThrottle::new();

/// The handler of [`STEERING_PATH`].
pub struct SteeringHandler {
    cache: SteeringCache,
    client: Client,
    reads: Semaphore,
    pub(crate) read_timeout: Duration,
    /// When the first binding of each pod that could not be read arrived, by namespace and name.
    unread: PodMemory<StaleSince>,
}

impl SteeringHandler {
    /// Creates the handler. `client` reads pods, and must belong to the runtime that serves requests.
    pub fn new(cache: SteeringCache, client: Client) -> Self {
        Self {
            cache,
            client,
            reads: Semaphore::new(MAX_CONCURRENT_READS),
            read_timeout: READ_TIMEOUT,
            unread: PodMemory::default(),
        }
    }

    async fn read_pod(&self, namespace: &str, name: &str) -> Result<Option<PodView>, String> {
        let _permit = self
            .reads
            .try_acquire()
            .map_err(|_| "too many reads are in progress")?;

        let read = live_pod(&self.client, namespace, name);
        match tokio::time::timeout(self.read_timeout, read).await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_) => Err("the API server did not respond in time".to_owned()),
        }
    }

    /// Returns the message that denies the Binding of a pod that could not be read, or `None` to allow it. Remembers
    /// the time of the pod's first denial, except in a dry run.
    fn denial_if_unread(
        &self,
        workloads: &SteeredWorkloads,
        request: &Request<'_>,
        now: Moment,
    ) -> Option<String> {
        let namespace = request.namespace.as_deref()?;
        let name = request.name.as_deref()?;
        let key = format!("{namespace}/{name}");

        let mut unread = self.unread.lock();
        let StaleSince(first_binding) = unread.get(&key).unwrap_or(StaleSince(now));
        let waited = now.uptime.saturating_sub(first_binding.uptime);
        let message = workloads.denial_if_unread(namespace, name, waited, now.wall)?;

        if !request.is_dry_run() {
            unread.put(&key, StaleSince(first_binding));
        }
        Some(message)
    }
}

impl Handler for SteeringHandler {
    fn path(&self) -> &'static str {
        STEERING_PATH
    }

    fn answer<'a>(
        &'a self,
        handlers: &'a Handlers,
        request: &'a Request<'_>,
    ) -> BoxFuture<'a, AdmissionResponse> {
        Box::pin(async move {
            AdmissionResponse {
                denial: denial(self, handlers, request).await,
                ..AdmissionResponse::default()
            }
        })
    }
}

/// Returns the denial of a Binding, or `None` to allow it.
async fn denial(
    state: &SteeringHandler,
    handlers: &Handlers,
    request: &Request<'_>,
) -> Option<Denial> {
    let namespace = request.namespace.as_deref()?;
    let name = request.name.as_deref()?;
    let workloads = state.cache.current()?;
    if !workloads.has_namespace(namespace) || handlers.settings.load().rules.excludes(namespace) {
        return None;
    }

    let binding: Binding<'_> = request.parse_object()?;
    let node = binding.node()?;

    let read = state.read_pod(namespace, name).await;
    let now = handlers.clock.now();
    let message = match read {
        Ok(Some(pod)) => workloads.denial(&pod, node, now.wall)?,
        Ok(None) => return None,
        Err(problem) => {
            if FAILED_READ_LOG.is_due() {
                tracing::warn!(
                    %namespace,
                    pod = %name,
                    %problem,
                    "failed to read a pod for steering; its binding may be delayed"
                );
            }
            state.denial_if_unread(&workloads, request, now)?
        }
    };

    tracing::debug!(%namespace, pod = %name, %node, "binding denied");
    Some(Denial {
        message,
        cause: "NotNominated",
        awaited: "a binding to the nominated node".to_owned(),
        // With `retryAfterSeconds`, client-go would repeat this Binding, and kube-scheduler would not choose a node
        // again.
        retry_after_seconds: None,
    })
}
