//! Simulates the evictionrequest-controller (KEP-4563) in one namespace. Kubernetes 1.37 does not include it.
//!
//! It follows the field documentation in `k8s.io/api/lifecycle/v1alpha1`: it creates one Eviction for all
//! EvictionRequests of a pod, activates the pod's responders (the controllers that handle its eviction) in order, and
//! reports the result ([`status`]). It also acts as the last responder, which calls the eviction API with backoff. The
//! API server validates each step.

mod status;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use futures::StreamExt as _;
use futures::stream::select_all;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::lifecycle::v1alpha1::{Eviction, EvictionRequest};
use kube::api::{DeleteParams, EvictParams, ListParams, Patch, PatchParams, PostParams};
use kube::runtime::watcher;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::clock;
use crate::watching::changes;
use crate::world::{Namespace, PodInfo};
use status::Observed;

pub use status::IMPERATIVE;

/// The last responder's initial backoff after a denial. As in the real controller, it grows to 15 minutes.
const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_mins(15);

/// A running simulated controller. It stops when dropped.
pub struct EvictionRequestSimulator {
    requests: Api<EvictionRequest>,
    evictions: Api<Eviction>,
    task: JoinHandle<()>,
}

impl Drop for EvictionRequestSimulator {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl EvictionRequestSimulator {
    /// Starts the controller for a namespace.
    pub fn start(ns: &Namespace) -> Self {
        let controller = Controller {
            requests: ns.api(),
            evictions: ns.api(),
            pods: ns.api(),
        };
        let task = ns.cluster().runtime().spawn(controller.run());
        Self {
            requests: ns.api(),
            evictions: ns.api(),
            task,
        }
    }

    /// Creates an EvictionRequest for a pod and returns its name.
    ///
    /// # Errors
    /// If the API server rejects it.
    pub async fn request(&self, pod: &PodInfo, requester: &str) -> anyhow::Result<String> {
        let request: EvictionRequest = serde_json::from_value(json!({
            "metadata": { "generateName": format!("{}-", pod.name) },
            "spec": {
                "target": { "pod": { "name": pod.name, "uid": pod.uid } },
                "requester": requester,
                "intent": status::EVICTION,
            },
        }))?;
        let created = self.requests.create(&PostParams::default(), &request).await;
        Ok(created.context("EvictionRequest")?.name_any())
    }

    /// Withdraws a request.
    ///
    /// # Errors
    /// If the API server rejects the patch.
    pub async fn withdraw(&self, request: &str) -> anyhow::Result<()> {
        let intent = Patch::Merge(json!({ "spec": { "intent": status::WITHDRAWN } }));
        self.requests
            .patch(request, &PatchParams::default(), &intent)
            .await
            .map(drop)
            .context("EvictionRequest")
    }

    /// Deletes a request, which withdraws it as well.
    ///
    /// # Errors
    /// If the API server rejects the deletion.
    pub async fn delete(&self, request: &str) -> anyhow::Result<()> {
        self.requests
            .delete(request, &DeleteParams::default())
            .await
            .map(drop)
            .context("EvictionRequest")
    }

    /// Returns a pod's newest Eviction.
    ///
    /// # Errors
    /// If there is none.
    pub async fn eviction(&self, pod: &PodInfo) -> anyhow::Result<Value> {
        let evictions = self.evictions.list(&ListParams::default()).await?.items;
        let pod_evictions = evictions
            .into_iter()
            .filter(|eviction| status::target(eviction).is_some_and(|(_, uid)| uid == pod.uid));
        // Two can be created in the same second. A finished Eviction is not updated again, so it has the lower version.
        let version = |eviction: &Eviction| {
            eviction
                .resource_version()
                .and_then(|version| version.parse::<u64>().ok())
        };
        let newest = pod_evictions.max_by_key(|eviction| {
            (
                eviction.metadata.creation_timestamp.clone(),
                version(eviction),
            )
        });
        Ok(serde_json::to_value(newest.with_context(|| {
            format!("no Eviction of {}", pod.name)
        })?)?)
    }
}

struct Controller {
    requests: Api<EvictionRequest>,
    evictions: Api<Eviction>,
    pods: Api<Pod>,
}

/// The time and backoff of the last responder's next attempt, by Eviction UID. The empty key schedules the retry of a
/// failed reconcile.
type Retries = BTreeMap<String, (Instant, Duration)>;

impl Controller {
    async fn run(self) {
        let config = watcher::Config::default;
        let streams = [
            changes(self.requests.clone(), config()).map(drop).boxed(),
            changes(self.evictions.clone(), config()).map(drop).boxed(),
            changes(self.pods.clone(), config()).map(drop).boxed(),
        ];
        let mut changed = select_all(streams);
        let mut retries = Retries::new();
        loop {
            let next_try = retries.values().map(|(at, _)| *at).min();
            tokio::select! {
                _ = changed.next() => {}
                () = tokio::time::sleep_until(next_try.unwrap_or_else(Instant::now)), if next_try.is_some() => {}
            }
            if let Err(error) = self.reconcile_all(&mut retries).await {
                tracing::debug!("reconcile failed: {error:#}");
                retries
                    .entry(String::new())
                    .or_insert((Instant::now() + INITIAL_BACKOFF, INITIAL_BACKOFF));
            }
        }
    }

    /// Reconciles every object once, reading from the API server.
    async fn reconcile_all(&self, retries: &mut Retries) -> anyhow::Result<()> {
        retries.remove("");
        let requests = self.requests.list(&ListParams::default()).await?.items;
        let mut evictions = self.evictions.list(&ListParams::default()).await?.items;
        for request in requests
            .iter()
            .filter(|request| request.spec.intent == status::EVICTION)
        {
            let Some(pod) = &request.spec.target.pod else {
                continue;
            };
            // A failed Eviction is followed by a new one if the eviction is requested again.
            let is_current_for_pod = |eviction: &Eviction| {
                status::target(eviction) == Some((&pod.name, &pod.uid))
                    && !status::has_failed(eviction)
            };
            if !evictions.iter().any(is_current_for_pod) {
                let eviction: Eviction = serde_json::from_value(json!({
                    "metadata": { "generateName": format!("{}-", pod.name) },
                    "spec": { "target": { "pod": { "name": pod.name, "uid": pod.uid } } },
                }))?;
                evictions.push(
                    self.evictions
                        .create(&PostParams::default(), &eviction)
                        .await?,
                );
            }
        }
        for mut eviction in evictions {
            let Some((name, uid)) = status::target(&eviction) else {
                continue;
            };
            let pod = self
                .pods
                .get_opt(name)
                .await?
                .filter(|pod| pod.metadata.uid.as_deref() == Some(uid));
            let observed = Observed {
                requests: &requests,
                pod: pod.as_ref(),
                now: whole_seconds(clock::now()),
            };
            if let Some(next) = status::next(&eviction, &observed) {
                eviction.status = Some(next);
                let written = self
                    .evictions
                    .replace_status(&eviction.name_any(), &PostParams::default(), &eviction)
                    .await?;
                self.label(&written).await?;
                continue;
            }
            let is_terminating_or_gone = pod
                .as_ref()
                .is_none_or(|pod| pod.metadata.deletion_timestamp.is_some());
            if status::is_imperative(&eviction) && !is_terminating_or_gone {
                self.evict(&eviction, retries).await?;
            } else {
                retries.remove(&eviction.uid().unwrap_or_default());
            }
        }
        Ok(())
    }

    /// Sets the names of requesters and responders as labels, so that each can select its Evictions.
    async fn label(&self, eviction: &Eviction) -> anyhow::Result<()> {
        let labels = status::labels(eviction);
        if eviction.metadata.labels.as_ref() != Some(&labels) {
            let patch = Patch::Merge(json!({ "metadata": { "labels": labels } }));
            self.evictions
                .patch(&eviction.name_any(), &PatchParams::default(), &patch)
                .await?;
        }
        Ok(())
    }

    /// Acts as the last responder: calls the eviction API and reports a denial.
    async fn evict(&self, eviction: &Eviction, retries: &mut Retries) -> anyhow::Result<()> {
        let uid = eviction.uid().unwrap_or_default();
        let Some((pod, _)) = status::target(eviction) else {
            return Ok(());
        };
        let backoff = match retries.get(&uid) {
            Some((retry_at, _)) if *retry_at > Instant::now() => return Ok(()),
            Some((_, previous)) => (*previous * 2).min(MAX_BACKOFF),
            None => INITIAL_BACKOFF,
        };
        retries.insert(uid, (Instant::now() + backoff, backoff));
        match self.pods.evict(pod, &EvictParams::default()).await {
            Ok(_) => Ok(()),
            Err(kube::Error::Api(denial)) if matches!(denial.code, 404 | 429) => {
                let mut reported = eviction.clone();
                reported.status =
                    status::after_denial(eviction, &denial.message, whole_seconds(clock::now()));
                if reported.status.is_some() {
                    self.evictions
                        .replace_status(&eviction.name_any(), &PostParams::default(), &reported)
                        .await?;
                }
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Truncates a timestamp to seconds, as the API stores it.
fn whole_seconds(timestamp: Timestamp) -> Timestamp {
    Timestamp::from_second(timestamp.as_second()).unwrap_or(timestamp)
}
