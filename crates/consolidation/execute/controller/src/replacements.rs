//! Checks that the pods of a command return: before their eviction, and after it.

use std::sync::Arc;

use crate::live::pod_view;
use crate::recreation::{ReplacementInputs, desired_pods, replacement_inputs};
use belay_client::call::ApplyError;
use belay_execute_steps::{Evicted, Execution, PodView, Shortfall};
use belay_kube_rules::PodPhase;
use belay_objects::{Object, Workload};
use belay_scheduler::Builder;
use kube::Client;
use parking_lot::Mutex;

use super::observe::read_cache;
use belay_plan_controller::Planner;

/// The API server shortens the prefix of a generated name to 58 characters.
const SHARED_PREFIX_LENGTH: usize = 58;

/// Live objects that the planner's cache lacks, for one simulation. Cheap to clone.
#[derive(Clone)]
pub(super) struct LiveObjects {
    inputs: Arc<ReplacementInputs>,
    /// The cached pods of the StatefulSets.
    stateful_pods: Arc<Mutex<Vec<Object>>>,
}

impl LiveObjects {
    /// Reads the objects for the pods on these nodes.
    pub(super) async fn read(client: &Client, nodes: &[String]) -> Result<Self, ApplyError> {
        Ok(Self {
            inputs: Arc::new(replacement_inputs(client, nodes).await?),
            stateful_pods: Arc::default(),
        })
    }

    /// Remembers the object if it is a pod of one of the StatefulSets. Call this for each cached object that is added
    /// to the builder.
    pub(super) fn observe(&self, object: &Object) {
        let Object::Pod(pod) = object else { return };
        let is_owner = |set: &Workload| {
            pod.metadata
                .owner_references
                .iter()
                .any(|one| one.uid == set.metadata.uid)
        };
        if self.inputs.stateful_sets.iter().any(is_owner) {
            self.stateful_pods.lock().push(object.clone());
        }
    }

    pub(super) fn add_to(&self, builder: &mut Builder) {
        for quota in &self.inputs.quotas {
            builder.add_object(Object::from(quota.clone()));
        }

        let pods = std::mem::take(&mut *self.stateful_pods.lock());
        builder.add_stateful_sets(&self.inputs.stateful_sets, pods);
    }
}

/// Returns the first workload that is not known to have a replacement for each evicted pod, as `NAMESPACE/KIND/NAME`.
/// Skips a workload that already has as many pods as it wants. `on_sources` has the pods that are still on the
/// command's nodes.
pub(super) async fn unreplaced_workload(
    client: &Client,
    planner: &Planner,
    execution: &Execution,
    on_sources: &[PodView],
) -> Option<String> {
    for evicted in execution.evicted(on_sources) {
        let Evicted {
            namespace,
            workload,
            ..
        } = evicted;
        let cached = pods_of(planner, namespace, workload).await;
        let Some(Shortfall { pods }) =
            execution.shortfall(&evicted, &cached.unfinished, &cached.succeeded)
        else {
            continue;
        };

        // The workload can have been scaled down in the meantime. An error must not stop the command's timeouts.
        let desired = desired_pods(client, namespace, workload).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "failed to check whether a workload was scaled down; waiting for its replacement pods");
            None
        });
        if desired.is_none_or(|desired| pods < desired) {
            return Some(format!("{namespace}/{workload}"));
        }
    }
    None
}

#[derive(Default)]
struct WorkloadPods {
    unfinished: Vec<PodView>,
    succeeded: Vec<PodView>,
}

/// Returns the workload's cached pods, except those that failed. A cache that lags can only delay the command.
async fn pods_of(planner: &Planner, namespace: &str, workload: &str) -> WorkloadPods {
    let prefix = pod_name_prefix(namespace, workload);
    let planner = planner.clone();
    let workload = workload.to_owned();
    let read = move || {
        let mut pods = WorkloadPods::default();
        for object in planner.pods_with_prefix(&prefix) {
            let Object::Pod(pod) = object else { continue };
            let view = pod_view(&pod);
            if view.workload != workload {
                continue;
            }
            match PodPhase::parse(Some(&pod.status.phase)) {
                PodPhase::Succeeded => pods.succeeded.push(view),
                phase if phase.is_finished() => {}
                _ => pods.unfinished.push(view),
            }
        }
        pods
    };
    read_cache(read).await
}

/// Returns a prefix of the `NAMESPACE/NAME` of all pods of the workload, which is given as `KIND/NAME`.
fn pod_name_prefix(namespace: &str, workload: &str) -> String {
    let (kind, name) = workload.split_once('/').unwrap_or_default();
    // Another controller might not start the names of its pods with its own name.
    let name_prefix = match kind {
        "Deployment" | "ReplicaSet" | "StatefulSet" => {
            name.get(..SHARED_PREFIX_LENGTH).unwrap_or(name)
        }
        _ => "",
    };
    format!("{namespace}/{name_prefix}")
}
