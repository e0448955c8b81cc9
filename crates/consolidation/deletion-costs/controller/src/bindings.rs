//! `POST /mutate/bindings`: adds a pod's deletion cost to its Binding.
//!
//! A `pods/binding` review includes the node, which is not known at pod creation. The API server copies a Binding's
//! annotations to the pod in the write that binds it, so the cost needs no extra write.
//!
//! Those annotations would overwrite existing values, and the review does not include the pod. The handler therefore
//! reads the pod from the API server first and adds its `resourceVersion` to the Binding, where it is a precondition
//! (`BindingREST` in `pkg/registry/core/pod/storage/storage.go`). If another client updates the pod in between, the bind
//! fails with a conflict and the scheduler retries it. If any input is malformed, late or unknown, the Binding is not
//! modified.

#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::metrics::CostMetrics;
use belay_cost_ranking::bind_annotations;
use belay_cost_ranking::cluster::{Cluster, KnownPod};
use belay_holds::operation::add;
use belay_webhook::Handler;
use belay_webhook::binding::{Binding, BindingMeta, MAX_CONCURRENT_READS};
use futures::future::BoxFuture;
use jiff::Timestamp;
use json_patch::PatchOperation;
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::cache::DeletionCostCache;
use crate::project;
use belay_cache::live::pods::LiveReader;
use belay_cache::project::scale_down::CostExclusions;
use belay_cache::subset::PodSubset;
use belay_client::tasks::without_blocking;
use belay_client::watch::Health;
use belay_webhook::Handlers;
use belay_webhook::pods::has_annotation_capacity;
use belay_webhook::review::{AdmissionResponse, Request};

/// The path for pod bindings.
pub const BINDINGS_PATH: &str = "/mutate/bindings";

/// How long pods are bound without a cost after a failed read. This avoids adding load to a struggling API server, and
/// keeps every bind from waiting for it.
const READ_BACKOFF: Duration = Duration::from_secs(5);

/// The handler of [`BINDINGS_PATH`].
pub struct BindingHandler {
    pub costs: DeletionCostCache,
    /// Health of the watches that populate `costs`.
    pub health: Vec<Health>,
    /// Pods that are excluded from deletion costs.
    pub left_out: CostExclusions,
    metrics: CostMetrics,
    reads: Semaphore,
    /// Queues binds for the cache, so that each waiting bind does not occupy a thread.
    cache_queue: tokio::sync::Mutex<()>,
    backoff_until: Mutex<Option<Instant>>,
}

impl BindingHandler {
    /// Creates the handler from the cost cache and the health of its watches.
    pub fn new(
        costs: DeletionCostCache,
        health: Vec<Health>,
        exclusions: CostExclusions,
        metrics: CostMetrics,
    ) -> Self {
        Self {
            costs,
            health,
            left_out: exclusions,
            metrics,
            reads: Semaphore::new(MAX_CONCURRENT_READS),
            cache_queue: tokio::sync::Mutex::default(),
            backoff_until: Mutex::default(),
        }
    }

    /// Runs a closure on the cache without blocking other requests. The cache may be busy ranking nodes, and a ReplicaSet
    /// with thousands of pods takes milliseconds. Evictions must not wait for either.
    async fn with_costs<R>(&self, operation: impl FnOnce(&DeletionCostCache) -> R) -> R {
        let _queue_guard = self.cache_queue.lock().await;
        without_blocking(|| operation(&self.costs))
    }

    /// Returns whether every watch has synced and has no persistent error.
    fn is_cache_healthy(&self) -> bool {
        self.health
            .iter()
            .all(|health| health.is_synced() && health.persistent_error().is_none())
    }

    fn is_backing_off(&self) -> bool {
        let backoff_until = *self.backoff_until.lock();
        backoff_until.is_some_and(|until| Instant::now() < until)
    }

    /// Reads a pod from the API server. Returns `None` if it does not exist or the read fails. A failure starts the
    /// backoff. During the backoff, and at [`MAX_CONCURRENT_READS`], returns `None` without reading.
    async fn read_pod(&self, live: &LiveReader, namespace: &str, name: &str) -> Option<PodSubset> {
        if self.is_backing_off() {
            return None;
        }
        let _permit = self.reads.try_acquire().ok()?;

        match live.read_pod(namespace, name).await {
            Ok(pod) => pod,
            Err(problem) => {
                *self.backoff_until.lock() = Some(Instant::now() + READ_BACKOFF);
                tracing::warn!(
                    %namespace,
                    pod = %name,
                    %problem,
                    "failed to read the pod; binding pods without a deletion cost for the next {}s (the controller \
                     sets the missing costs; check the API server's latency, and that the webhook can get pods)",
                    READ_BACKOFF.as_secs()
                );
                None
            }
        }
    }
}

impl Handler for BindingHandler {
    fn path(&self) -> &'static str {
        BINDINGS_PATH
    }

    fn answer<'a>(
        &'a self,
        handlers: &'a Handlers,
        request: &'a Request<'_>,
    ) -> BoxFuture<'a, AdmissionResponse> {
        Box::pin(async move {
            let patch = cost_patch(self, handlers, request).await;
            AdmissionResponse::allow_with_patch(patch.unwrap_or_default())
        })
    }
}

/// Returns the operations that add the pod's deletion cost to the Binding, or `None` to leave the Binding unchanged.
async fn cost_patch(
    state: &BindingHandler,
    handlers: &Handlers,
    request: &Request<'_>,
) -> Option<Vec<PatchOperation>> {
    if !state.is_cache_healthy() {
        return None;
    }

    let binding: Binding<'_> = request.parse_object()?;
    let namespace = request.namespace.as_deref()?;
    let name = request.name.as_deref()?;
    let node = binding.node()?;
    if state.left_out.rules.excludes(namespace) {
        return None;
    }

    let needs_read = state
        .with_costs(|costs| costs.read(|cluster| may_need_cost(cluster, namespace, name, node)))
        .await;
    if !needs_read {
        return None;
    }

    let live = handlers.live.as_ref()?;
    let pod = state.read_pod(live, namespace, name).await?;
    let now = handlers.clock.now().wall;
    let known = project::pod(&pod, &state.left_out, now);
    if binding
        .metadata
        .conflicts_with(&known.pod.uid, &known.resource_version)
    {
        return None;
    }

    let bind = PendingBind {
        pod: &known,
        binding: &binding.metadata,
        node,
        has_annotation_capacity: has_annotation_capacity(&pod.metadata),
        is_dry_run: request.is_dry_run(),
    };
    // Compute and record the cost under one lock, so that concurrent binds account for each other.
    let operations = state
        .with_costs(|costs| costs.write(|cluster| bind.assign_cost(cluster, now)))
        .await;
    if operations.is_some() && !bind.is_dry_run {
        state.metrics.cost_set_on_binding();
    }
    operations
}

/// Returns whether the pod could get a cost on `node`, according to the cache.
fn may_need_cost(cluster: &Cluster, namespace: &str, name: &str, node: &str) -> bool {
    // A pod that is not cached yet could belong to any ReplicaSet.
    let Some(replica_set) = cluster.known_set_of(namespace, name) else {
        return true;
    };
    replica_set.is_some_and(|uid| cluster.may_have_value(uid, node))
}

/// A pod that is about to be bound to a node.
struct PendingBind<'a> {
    pod: &'a KnownPod,
    binding: &'a BindingMeta<'a>,
    node: &'a str,
    has_annotation_capacity: bool,
    is_dry_run: bool,
}

impl PendingBind<'_> {
    /// Returns the patch that sets the pod's cost, if it gets one. Records the bind in `cluster`, except for a dry run.
    fn assign_cost(&self, cluster: &mut Cluster, now: Timestamp) -> Option<Vec<PatchOperation>> {
        let pod = &self.pod.pod;
        let cost = cluster.value_at_bind(pod, self.node, now);
        let operations = cost.and_then(|cost| self.patch(cost));

        if !self.is_dry_run {
            let patched_cost = if operations.is_some() { cost } else { None };
            cluster.assume(pod, self.node, patched_cost, now);
        }
        operations
    }

    /// Builds the patch for the Binding. Returns `None` if the pod already has a cost or no capacity for the
    /// annotations, or if the Binding has one of these annotations.
    fn patch(&self, cost: i32) -> Option<Vec<PatchOperation>> {
        if !self.has_annotation_capacity || self.pod.present.is_some() {
            return None;
        }
        let annotations = bind_annotations(cost, self.pod.managed.as_deref());
        if annotations
            .keys()
            .any(|key| self.binding.has_annotation(key))
        {
            return None;
        }

        let resource_version = json!(self.pod.resource_version);
        let mut operations = vec![add(&["metadata", "resourceVersion"], resource_version)];
        if self.binding.annotations.is_none() {
            operations.push(add(&["metadata", "annotations"], json!({})));
        }
        for (key, value) in annotations {
            operations.push(add(&["metadata", "annotations", key], json!(value)));
        }
        Some(operations)
    }
}
