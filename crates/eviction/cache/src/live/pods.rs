//! Live reads of the objects that determine a pod's busy state.
//!
//! The cache lags slightly, and a job may have been assigned in that time. Before an idle pod's eviction is allowed,
//! the pod, its owner and its linked pods are therefore read again, if the rule uses them. Evictions are rare, so a few
//! small reads for each are cheap. The members of a StatefulSet are also read again, but related objects are not,
//! because there can be thousands.

use std::sync::Arc;
use std::time::Duration;

use belay_busy_rules::members::Members;
use belay_busy_rules::{
    BusyPod, ControllerRef, Owner, OwnerLookup, Related, Rule, StateInputs, WaitFor,
};
use belay_holds::view::GroupKind;
use futures::future::{BoxFuture, select_ok};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DynamicObject, ListParams};
use kube::core::ApiResource;
use kube::{Api, Client};
use serde_json::Value;

use crate::project;
use crate::project::busy::OwnerFields;
use crate::subset::PodSubset;
use belay_client::connection::describe;
use belay_client::watch::discovery::Resources;

/// The total time limit for the live reads of one admission request. It is longer than a healthy API server needs for
/// two small reads, and shorter than the webhook server's `request_timeout`, after which the
/// webhook decides without them.
pub const READ_TIMEOUT: Duration = Duration::from_millis(800);

const TIMEOUT_MESSAGE: &str = "the API server did not respond in time";

/// A read that takes this long is repeated on a new connection. The pooled connection may be silent, which the kernel
/// detects only after seconds.
const REPEAT_AFTER: Duration = Duration::from_millis(200);

/// Maximum number of linked pods to read. One is enough to make a pod busy, and the response must be fast.
const MAX_LINKED_PODS: u32 = 50;

/// A field selector that skips finished pods, which do not affect the state and can accumulate without limit.
const UNFINISHED: &str = "status.phase!=Succeeded,status.phase!=Failed";

/// A reader that bypasses the cache.
///
/// Its futures are boxed, because the webhook would otherwise compile a second copy of each object's deserializer.
#[derive(Clone)]
pub struct LiveReader {
    pub(super) client: Client,
    /// A client that opens a new connection for every request.
    unpooled: Option<Client>,
    resources: Resources,
    timeout: Duration,
}

/// The result of a live read.
#[derive(Clone, Debug)]
pub struct LiveFacts {
    pod: BusyPod,
    owner: Option<Owner>,
    linked: Vec<Value>,
    members: Option<Members>,
    related: Option<Arc<Related>>,
}

impl LiveFacts {
    /// Adds the related objects, for a caller that has no cache.
    #[must_use]
    pub fn with_related(self, related: Option<Arc<Related>>) -> Self {
        Self { related, ..self }
    }

    /// Returns the inputs for evaluating the pod's state.
    pub fn state_inputs(&self, rule: &Rule) -> StateInputs<'_> {
        let owner = match (&rule.spec.owner, &self.owner) {
            (None, _) => OwnerLookup::NotConfigured,
            (Some(_), None) => OwnerLookup::Missing,
            (Some(_), Some(owner)) => OwnerLookup::Owner(owner),
        };

        StateInputs {
            linked: self.linked.iter().collect(),
            related: self.related.as_deref(),
            members: self.members.as_ref(),
            ..StateInputs::new(&self.pod, owner)
        }
    }
}

impl LiveReader {
    pub fn new(client: Client, resources: Resources) -> Self {
        Self {
            client,
            unpooled: None,
            resources,
            timeout: READ_TIMEOUT,
        }
    }

    /// Returns a reader that repeats a read with `unpooled` if the read is slow or its connection fails.
    #[must_use]
    pub fn with_fallback(self, unpooled: Client) -> Self {
        Self {
            unpooled: Some(unpooled),
            ..self
        }
    }

    /// Returns a reader whose timeout is reduced by the time that the request has already waited.
    #[must_use]
    pub fn with_elapsed(&self, waited: Duration) -> Self {
        Self {
            timeout: self.timeout.saturating_sub(waited),
            ..self.clone()
        }
    }

    /// Returns a reader with this timeout, for a read that outlives its request.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout,
            ..self.clone()
        }
    }

    /// Returns a reader whose timeout is longer than any test, so that tests do not depend on timing.
    #[cfg(any(test, feature = "testing"))]
    #[must_use]
    pub fn with_long_timeout(self) -> Self {
        Self {
            timeout: Duration::from_hours(1),
            ..self
        }
    }

    /// Reads the objects that determine the pod's state, except related objects. The error is a message for users.
    pub fn read<'a>(
        &'a self,
        rule: &'a Rule,
        pod: &'a BusyPod,
        now: Timestamp,
    ) -> BoxFuture<'a, Result<LiveFacts, String>> {
        Box::pin(self.read_in_time(move |reader| async move { reader.facts(rule, pod, now).await }))
    }

    /// Reads a pod. Returns `None` if it does not exist. The error is a message for users.
    pub fn read_pod<'a>(
        &'a self,
        namespace: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<PodSubset>, String>> {
        Box::pin(self.read_in_time(move |reader| async move {
            Api::namespaced(reader.client, namespace)
                .get_opt(name)
                .await
        }))
    }

    /// Runs [`Self::first_response`] within the reader's timeout. The error is a message for users.
    pub(super) async fn read_in_time<T, F>(&self, read: impl Fn(Self) -> F) -> Result<T, String>
    where
        F: Future<Output = kube::Result<T>>,
    {
        let result = self.in_time(self.first_response(&read)).await?;
        result.map_err(|error| describe(&error))
    }

    /// Waits for a read within the reader's timeout. The error is a message for users.
    pub async fn in_time<T>(&self, read: impl Future<Output = T>) -> Result<T, String> {
        // An expired timer still yields once, and a starved process can then miss the request's own deadline.
        if self.timeout.is_zero() {
            return Err(TIMEOUT_MESSAGE.to_owned());
        }

        let result = tokio::time::timeout(self.timeout, read).await;
        result.map_err(|_| TIMEOUT_MESSAGE.to_owned())
    }

    /// Calls `read` with the pooled connection. If the reader has a fallback client, calls `read` again with a new
    /// connection when the pooled one fails or is slow. If both calls are in flight, the first success wins.
    async fn first_response<T, F>(&self, read: &impl Fn(Self) -> F) -> kube::Result<T>
    where
        F: Future<Output = kube::Result<T>>,
    {
        let mut pooled = Box::pin(read(self.clone()));
        let Some(unpooled) = &self.unpooled else {
            return pooled.await;
        };
        let repeat = || {
            Box::pin(read(Self {
                client: unpooled.clone(),
                ..self.clone()
            }))
        };

        match tokio::time::timeout(REPEAT_AFTER, &mut pooled).await {
            Ok(response @ (Ok(_) | Err(kube::Error::Api(_)))) => response,
            Ok(Err(_connection_error)) => repeat().await,
            Err(_elapsed) => {
                let (response, _slower) = select_ok([pooled, repeat()]).await?;
                Ok(response)
            }
        }
    }

    async fn facts(&self, rule: &Rule, pod: &BusyPod, now: Timestamp) -> kube::Result<LiveFacts> {
        let (pod, owner, linked) = tokio::try_join!(
            self.pod(rule, pod, now),
            self.owner(rule, pod),
            self.linked(rule, pod)
        )?;

        let members = match &owner {
            Some(set) if rule.spec.wait_for == WaitFor::StatefulSet => {
                Box::pin(super::members::read(&self.client, set, &pod)).await?
            }
            _ => None,
        };

        Ok(LiveFacts {
            pod,
            owner,
            linked,
            members,
            related: None,
        })
    }

    fn pods_in(&self, namespace: &str) -> Api<DynamicObject> {
        Api::namespaced_with(
            self.client.clone(),
            namespace,
            &ApiResource::erase::<Pod>(&()),
        )
    }

    /// Reads the pod if the rule uses it. Otherwise returns the cached pod, as it does if the pod was deleted or
    /// replaced, because the API server reports that to the eviction client itself.
    async fn pod(&self, rule: &Rule, pod: &BusyPod, now: Timestamp) -> kube::Result<BusyPod> {
        if !rule.reads("pod") && !rule.spec.wait_for.is_recovery() {
            return Ok(pod.clone());
        }

        let object = self.pods_in(&pod.namespace).get_opt(&pod.name).await?;
        match object.map(|object| project::busy::pod(&object, rule, now)) {
            Some(live) if live.uid == pod.uid => Ok(live),
            _ => Ok(pod.clone()),
        }
    }

    async fn owner(&self, rule: &Rule, pod: &BusyPod) -> kube::Result<Option<Owner>> {
        let Some(owner_rule) = &rule.spec.owner else {
            return Ok(None);
        };

        let mut controller = pod.controller.clone();
        if let Some(through) = &owner_rule.through {
            let intermediate = self
                .get_controller(through, pod, controller.as_ref(), &OwnerFields::default())
                .await?;
            controller = intermediate.and_then(|owner| owner.controller);
        }

        let fields = OwnerFields {
            read: rule.owner_fields.clone(),
            job_fields: rule.timed_owner_fields().collect(),
        };
        self.get_controller(&owner_rule.kind, pod, controller.as_ref(), &fields)
            .await
    }

    /// Reads the object that `controller` refers to. Returns `None` if it is of another kind, the kind is not served,
    /// or the object no longer exists.
    async fn get_controller(
        &self,
        kind: &GroupKind,
        pod: &BusyPod,
        controller: Option<&ControllerRef>,
        fields: &OwnerFields,
    ) -> kube::Result<Option<Owner>> {
        let Some(controller) = controller.filter(|controller| controller.kind == *kind) else {
            return Ok(None);
        };
        let Some(served) = self.resources.get(kind) else {
            return Ok(None);
        };

        let object = served
            .api(&self.client, &pod.namespace)
            .get_opt(&controller.name)
            .await?;
        let owner = object.map(|found| project::busy::owner(&found, fields));
        Ok(owner.filter(|owner| owner.uid == controller.uid))
    }

    async fn linked(&self, rule: &Rule, pod: &BusyPod) -> kube::Result<Vec<Value>> {
        let Some(label) = &rule.spec.linked_label else {
            return Ok(Vec::new());
        };
        // Label values have at most 63 characters, so no pod links to a longer name, and the selector would be invalid.
        if pod.name.len() > 63 {
            return Ok(Vec::new());
        }

        let params = ListParams::default()
            .labels(&format!("{label}={}", pod.name))
            .fields(UNFINISHED)
            .limit(MAX_LINKED_PODS);
        let list = self.pods_in(&pod.namespace).list(&params).await?;

        let linked = list
            .iter()
            .filter_map(|object| project::busy::linked(object, label, &rule.linked_fields))
            .filter(|linked| linked.applies_to(pod))
            .map(|linked| linked.object)
            .collect();
        Ok(linked)
    }
}
