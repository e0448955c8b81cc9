//! Watches the pods and workloads that handovers and replacements depend on.

use std::collections::HashMap;
use std::sync::Arc;

use belay_cluster::cache::costs::TeeSink;
use belay_cluster::cache::index::{Index, IndexSink, WorkloadKey};
use belay_cluster::live::commands::read;
use belay_cluster::project;
use belay_cluster::tasks::Tasks;
use belay_cluster::watch::subset::PodSubset;
use belay_cluster::watch::{Health, Sink, Watches};
use belay_decide::handover::Workload;
use belay_forecast::WorkloadId;
use belay_objects::{Meta, Owner};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Api;
use kube::api::{ApiResource, DynamicObject};
use kube::runtime::watcher;
use parking_lot::Mutex;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::availability::{Availability, Scale, workload_of};
use crate::options::Options;

pub(crate) struct Cache {
    index: Index,
    pub(crate) availability: Availability,
    stateful_sets: StatefulSets,
    health: [Health; 4],
    _stop: DropGuard,
}

impl Cache {
    pub(crate) fn start(options: &Options) -> Self {
        let (client, stop) = (|| options.client.clone(), CancellationToken::new());
        let watches = Watches {
            client: client(),
            tasks: Tasks::new(stop.clone()),
            metrics: Arc::default(),
            stop: stop.clone(),
        };
        // A quiet watch must end before the client's timeout.
        let seconds = if options.request_timeout.is_zero() {
            60
        } else {
            (options.request_timeout.as_secs() / 2).clamp(1, 60)
        };
        let config = || watcher::Config::default().timeout(seconds as u32);
        let (index, availability, stateful_sets) = (
            Index::new(Vec::new()),
            Availability::default(),
            StatefulSets::default(),
        );
        let sink = || IndexSink(index.clone());
        let pod = |pod: &PodSubset| {
            let view = project::pod(pod, false);
            Some((
                Some(view.clone()),
                Some((workload_of(&identity(&pod.metadata)), view)),
            ))
        };
        let sets = Api::all_with(client(), &ApiResource::erase::<StatefulSet>(&()));
        let health = [
            watches.start(
                "pods",
                Api::all(client()),
                config(),
                pod,
                TeeSink(sink(), availability.clone()),
            ),
            watches.start(
                "ReplicaSets",
                Api::all(client()),
                config(),
                |set| Some(project::replica_set(set)),
                sink(),
            ),
            watches.start(
                "Deployments",
                Api::all(client()),
                config(),
                |one| Some(project::deployment(one)),
                sink(),
            ),
            watches.start(
                "StatefulSets",
                sets,
                config(),
                stateful_set,
                stateful_sets.clone(),
            ),
        ];
        Self {
            index,
            availability,
            stateful_sets,
            health,
            _stop: stop.drop_guard(),
        }
    }

    /// Returns why the cache can be out of date. No decision is made until it is current.
    pub(crate) fn problem(&self) -> Option<String> {
        let health = self.health.iter().find(|health| !health.is_current())?;
        Some(
            health
                .stale_error()
                .or(health.persistent_error())
                .unwrap_or_else(|| "reading the cluster".to_owned()),
        )
    }

    /// Calls `query` with a workload, if it is an existing Deployment.
    pub(crate) fn with_deployment<R>(
        &self,
        workload: &WorkloadId,
        query: impl FnOnce(&Workload<'_>) -> R,
    ) -> Option<R> {
        let (namespace, name) = workload.as_deployment()?;
        self.index.with_deployment(
            &WorkloadKey::new(namespace, name),
            &<_>::default(),
            |_, workload, _| query(workload),
        )
    }

    pub(crate) fn scale(&self, workload: &WorkloadId) -> Option<Scale> {
        let of_deployment = self.with_deployment(workload, |Workload { deployment, .. }| Scale {
            replicas: deployment.replicas.try_into().unwrap_or(0),
            min_ready_seconds: deployment.min_ready_seconds,
            is_stateful_set: false,
        });
        of_deployment.or_else(|| self.stateful_sets.0.lock().get(workload).copied())
    }
}

/// Returns the fields that identify a pod's workload.
fn identity(pod: &ObjectMeta) -> Meta {
    let owners = pod
        .owner_references
        .iter()
        .flatten()
        .cloned()
        .map(|owner| Owner {
            api_version: owner.api_version,
            kind: owner.kind,
            name: owner.name,
            uid: owner.uid,
            controller: owner.controller == Some(true),
        });
    Meta {
        name: pod.name.clone().unwrap_or_default(),
        namespace: pod.namespace.clone().unwrap_or_default(),
        labels: pod.labels.clone().unwrap_or_default(),
        owner_references: owners.collect(),
        ..Meta::default()
    }
}

/// The forecast rejects a cluster with a StatefulSet that cannot be parsed.
fn stateful_set(object: &DynamicObject) -> Option<(WorkloadId, Scale)> {
    let set: belay_objects::Workload = read(object).ok()?;
    let scale = Scale {
        replicas: set.replicas() as usize,
        min_ready_seconds: set.spec.min_ready_seconds.unwrap_or(0) as i32,
        is_stateful_set: true,
    };
    Some((
        WorkloadId::new("StatefulSet", &set.metadata.namespace, &set.metadata.name),
        scale,
    ))
}

#[derive(Clone, Default)]
struct StatefulSets(Arc<Mutex<HashMap<WorkloadId, Scale>>>);

impl Sink<(WorkloadId, Scale)> for StatefulSets {
    fn replace(&mut self, sets: Vec<(WorkloadId, Scale)>) {
        *self.0.lock() = sets.into_iter().collect();
    }

    fn apply(&mut self, (name, scale): (WorkloadId, Scale)) {
        self.0.lock().insert(name, scale);
    }

    fn delete(&mut self, (name, _): (WorkloadId, Scale)) {
        self.0.lock().remove(&name);
    }
}
