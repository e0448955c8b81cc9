//! Requests evictions, and remembers their denials.

use std::collections::HashMap;
use std::time::Duration;

use belay_cluster::apply::{ApplyError, describe_pod, request_eviction, with_custom_timeout};
use belay_cluster::live::commands::pod_view;
use belay_core::eviction::Controller;
use belay_objects::Pod;
use futures::{StreamExt as _, TryFutureExt as _};
use tokio::time::Instant;

use crate::availability::workload_of;
use crate::event::{EventKind, Wait, name_of};
use crate::session::{Session, Stop};

const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const CONCURRENT_REQUESTS: usize = 16;

/// Longer than the 30 seconds for which the API server can wait for an admission webhook.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(35);

struct Denial {
    at: Instant,
    message: String,
    /// An admission webhook denied the request.
    is_hold: bool,
}

/// The last denial, by the pod's UID.
#[derive(Default)]
pub(crate) struct Denials(HashMap<String, Denial>);

impl Denials {
    pub(crate) fn denied_at(&self, pod: &Pod) -> Option<Instant> {
        Some(self.0.get(&pod.metadata.uid)?.at)
    }

    /// Returns the message of an admission webhook that denied the last request.
    pub(crate) fn hold(&self, pod: &Pod) -> Option<&str> {
        self.0
            .get(&pod.metadata.uid)
            .filter(|denial| denial.is_hold)
            .map(|denial| &*denial.message)
    }

    /// Requests the evictions that were not just denied. Returns the denials.
    pub(crate) async fn evict(
        &mut self,
        session: &Session<'_>,
        pods: &[&Pod],
    ) -> Result<Vec<Wait>, Stop> {
        session.check().await?;
        let client = session.client;
        let grace_period = session.options.query.grace_period_seconds.map(i64::from);
        let due = pods.iter().filter(|pod| {
            self.0
                .get(&pod.metadata.uid)
                .is_none_or(|last| last.at.elapsed() >= RETRY_INTERVAL)
        });
        let requests = futures::stream::iter(due).map(async |pod| {
            let object = pod_view(pod).object;
            let mut is_hold = false;
            // An overloaded API server also responds with 429, but without naming a webhook.
            let request = request_eviction(client, &object, grace_period).inspect_err(|error| {
                is_hold = matches!(error, kube::Error::Api(status) if status.code == 429 && status.message.contains("webhook"));
            });
            let result = with_custom_timeout(REQUEST_TIMEOUT, describe_pod(&object), request).await;
            (pod, result, is_hold)
        });
        let mut rejection = None;
        for (pod, result, is_hold) in requests
            .buffered(CONCURRENT_REQUESTS)
            .collect::<Vec<_>>()
            .await
        {
            self.0.remove(&pod.metadata.uid);
            match result {
                Ok(()) => {
                    session.emit(EventKind::Evicted, Some(name_of(pod)));
                    if pod.metadata.pod_controller() == Controller::Job
                        && pod.status.phase == "Running"
                    {
                        session
                            .shared
                            .jobs
                            .borrow_mut()
                            .insert(workload_of(&pod.metadata));
                    }
                }
                // The pod is gone, or its namespace's deletion removes it.
                Err(error) if error.is_benign() || error.is_namespace_terminating() => {}
                // A budget or a hold responds with 429.
                Err(ApplyError::Unreachable { message, .. }) => {
                    self.0.insert(
                        pod.metadata.uid.clone(),
                        Denial {
                            at: Instant::now(),
                            message,
                            is_hold,
                        },
                    );
                }
                Err(error) if session.is_transient(&error) => {
                    let denial = Denial {
                        at: Instant::now(),
                        message: error.for_user(),
                        is_hold: false,
                    };
                    self.0.insert(pod.metadata.uid.clone(), denial);
                }
                Err(error) => rejection = Some(error),
            }
        }
        let denial = |pod: &&Pod| {
            Some(Wait {
                pod: Some(name_of(pod)),
                message: self.0.get(&pod.metadata.uid)?.message.clone(),
            })
        };
        rejection.map_or_else(
            || Ok(pods.iter().filter_map(denial).collect()),
            |error| Err(error.into()),
        )
    }
}
