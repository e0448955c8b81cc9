//! Builds a web server's Deployment and Service, and inspects its pods.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet};
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

use super::namespace::Namespace;
use super::waiting;
use crate::node_agent::{IDLE_IMAGE, READY_AFTER, ReadinessGate, ReadinessGates, WEB_IMAGE};

/// The simulated web server's port. It avoids 8080, which is often in use on all addresses of a developer's machine.
const PORT: i32 = 8090;

/// The Service's port.
const SERVICE_PORT: i32 = 80;

/// A final change to a Deployment before it is created.
type Edit = Box<dyn FnOnce(&mut Deployment)>;

/// A builder for a Deployment of web servers and a Service with the same name.
pub struct Web<'a> {
    namespace: &'a Namespace,
    name: String,
    deployment: Value,
    edits: Vec<Edit>,
}

impl<'a> Web<'a> {
    pub(super) fn new(namespace: &'a Namespace, name: &str) -> Self {
        let labels = json!({ "app": name });
        let deployment = json!({
            "metadata": { "name": name },
            "spec": {
                "replicas": 1,
                "selector": { "matchLabels": labels },
                "template": {
                    "metadata": { "labels": labels },
                    "spec": {
                        "containers": [{
                            "name": "web",
                            "image": WEB_IMAGE,
                            "ports": [{ "name": "http", "containerPort": PORT }],
                        }],
                    },
                },
            },
        });
        Self {
            namespace,
            name: name.to_owned(),
            deployment,
            edits: Vec::new(),
        }
    }

    pub fn namespace(&self) -> &'a Namespace {
        self.namespace
    }

    /// Adds an arbitrary change to the Deployment, which is applied after all other settings.
    #[must_use]
    pub fn edit(mut self, change: impl FnOnce(&mut Deployment) + 'static) -> Self {
        self.edits.push(Box::new(change));
        self
    }

    /// Merges this into the Deployment.
    #[must_use]
    fn with(mut self, patch: &Value) -> Self {
        merge(&mut self.deployment, patch);
        self
    }

    /// Sets the number of replicas. The default is 1.
    #[must_use]
    pub fn replicas(self, count: i32) -> Self {
        self.with(&json!({ "spec": { "replicas": count } }))
    }

    /// Uses the Recreate strategy.
    #[must_use]
    pub fn recreate(self) -> Self {
        self.with(&json!({ "spec": { "strategy": { "type": "Recreate" } } }))
    }

    /// Uses the RollingUpdate strategy with these limits instead of the default of 25% each.
    #[must_use]
    pub fn rolling(self, max_surge: i32, max_unavailable: i32) -> Self {
        let limits = json!({ "maxSurge": max_surge, "maxUnavailable": max_unavailable });
        let strategy = json!({ "type": "RollingUpdate", "rollingUpdate": limits });
        self.with(&json!({ "spec": { "strategy": strategy } }))
    }

    /// Sets how long a pod takes to become Ready and serve. The default is no delay.
    ///
    /// Use a delay only to make an early eviction visible as an outage. If something must happen before a pod is Ready,
    /// use [`Workload::block_readiness`].
    #[must_use]
    pub fn ready_after(self, duration: Duration) -> Self {
        self.pod_annotation(READY_AFTER, &format!("{}ms", duration.as_millis()))
    }

    /// Declares a startup of ten minutes in a probe, so that Belay waits for an unready replacement until its timeout.
    #[must_use]
    pub fn slow_startup(mut self) -> Self {
        let probe = json!({ "httpGet": { "port": PORT }, "initialDelaySeconds": 600 });
        self.deployment["spec"]["template"]["spec"]["containers"][0]["livenessProbe"] = probe;
        self
    }

    /// Replaces the web server with a container that serves nothing, and that follows the node agent's annotations.
    #[must_use]
    pub fn idle(mut self) -> Self {
        self.deployment["spec"]["template"]["spec"]["containers"][0]["image"] = json!(IDLE_IMAGE);
        self
    }

    /// Makes the pods start but never become Ready.
    #[must_use]
    pub fn never_ready(self) -> Self {
        self.pod_annotation(READY_AFTER, "never")
    }

    /// Sets how long a pod must be Ready before it is available.
    #[must_use]
    pub fn min_ready_seconds(self, seconds: i32) -> Self {
        self.with(&json!({ "spec": { "minReadySeconds": seconds } }))
    }

    /// Adds a preStop sleep, so that terminating pods keep serving while endpoints catch up. If a load has not
    /// synced the termination after `seconds`, the sleep continues until it has, or until the grace period ends.
    #[must_use]
    pub fn pre_stop(mut self, seconds: i64) -> Self {
        let sleep = json!({ "preStop": { "sleep": { "seconds": seconds } } });
        self.deployment["spec"]["template"]["spec"]["containers"][0]["lifecycle"] = sleep;
        self
    }

    /// Sets the pods' termination grace period. The default is 30 s.
    #[must_use]
    pub fn grace(self, seconds: i64) -> Self {
        let spec = json!({ "terminationGracePeriodSeconds": seconds });
        self.with(&json!({ "spec": { "template": { "spec": spec } } }))
    }

    /// Sets `progressDeadlineSeconds`.
    #[must_use]
    pub fn progress_deadline(self, seconds: i32) -> Self {
        self.with(&json!({ "spec": { "progressDeadlineSeconds": seconds } }))
    }

    /// Creates the Deployment paused. It gets pods but no rollouts.
    #[must_use]
    pub fn paused(self) -> Self {
        self.with(&json!({ "spec": { "paused": true } }))
    }

    /// Adds an annotation to the Deployment.
    #[must_use]
    pub fn annotation(self, key: &str, value: &str) -> Self {
        self.with(&json!({ "metadata": { "annotations": { key: value } } }))
    }

    /// Adds a label to the Deployment.
    #[must_use]
    pub fn label(self, key: &str, value: &str) -> Self {
        self.with(&json!({ "metadata": { "labels": { key: value } } }))
    }

    /// Adds an annotation to the pods.
    #[must_use]
    pub fn pod_annotation(self, key: &str, value: &str) -> Self {
        let metadata = json!({ "annotations": { key: value } });
        self.with(&json!({ "spec": { "template": { "metadata": metadata } } }))
    }

    /// Adds a label to the pods, in addition to `app`.
    #[must_use]
    pub fn pod_label(self, key: &str, value: &str) -> Self {
        let metadata = json!({ "labels": { key: value } });
        self.with(&json!({ "spec": { "template": { "metadata": metadata } } }))
    }

    /// Creates the Deployment and the Service.
    ///
    /// # Errors
    /// If the API server rejects either.
    pub async fn create(self) -> anyhow::Result<Workload> {
        let name = self.name;
        let mut deployment: Deployment = serde_json::from_value(self.deployment)?;
        self.namespace
            .pin(deployment.spec.template.spec.get_or_insert_default());
        for edit in self.edits {
            edit(&mut deployment);
        }
        let service: Service = serde_json::from_value(json!({
            "metadata": { "name": name },
            "spec": {
                "selector": { "app": name },
                "ports": [{ "name": "http", "port": SERVICE_PORT, "targetPort": "http" }],
            },
        }))?;
        let workload = Workload::named(self.namespace, &name);
        let params = PostParams::default();
        workload
            .deployments
            .create(&params, &deployment)
            .await
            .with_context(|| format!("cannot create the Deployment {name}"))?;
        self.namespace
            .api::<Service>()
            .create(&params, &service)
            .await
            .with_context(|| format!("cannot create the Service {name}"))?;
        Ok(workload)
    }
}

/// Merges objects key by key. Any other value replaces the target. Unlike in a merge patch, null does not delete a key.
pub fn merge(target: &mut Value, patch: &Value) {
    match (target, patch) {
        (Value::Object(target), Value::Object(patch)) => {
            for (key, value) in patch {
                merge(target.entry(key).or_insert(Value::Null), value);
            }
        }
        (target, patch) => *target = patch.clone(),
    }
}

/// A Deployment whose pods have its name as their `app` label.
#[derive(Clone)]
pub struct Workload {
    name: String,
    deployments: Api<Deployment>,
    replica_sets: Api<ReplicaSet>,
    pods: Api<Pod>,
    namespace: String,
    readiness_gates: Arc<ReadinessGates>,
}

/// The pod fields that tests use most.
#[derive(Debug, Clone)]
pub struct PodInfo {
    pub name: String,
    pub uid: String,
    /// The pod's node, or empty if it is not scheduled.
    pub node: String,
    /// The pod's `10.A.x.y` address, or empty if it has none yet.
    pub address: String,
    /// Whether the Ready condition is true.
    pub ready: bool,
    /// Whether the pod has a deletion timestamp.
    pub terminating: bool,
    /// The `pod-template-hash` label, which identifies the pod's ReplicaSet.
    pub hash: String,
    /// The full object.
    pub pod: Pod,
}

impl PodInfo {
    /// Returns the total restart count of the pod's containers.
    pub fn restarts(&self) -> i32 {
        let statuses = self
            .pod
            .status
            .iter()
            .flat_map(|status| status.container_statuses.iter().flatten());
        statuses.map(|status| status.restart_count).sum()
    }
}

impl From<Pod> for PodInfo {
    fn from(pod: Pod) -> Self {
        let status = pod.status.clone().unwrap_or_default();
        let ready = status
            .conditions
            .iter()
            .flatten()
            .any(|condition| condition.type_ == "Ready" && condition.status == "True");
        Self {
            name: pod.name_any(),
            uid: pod.uid().unwrap_or_default(),
            node: pod
                .spec
                .as_ref()
                .and_then(|spec| spec.node_name.clone())
                .unwrap_or_default(),
            address: status.pod_ip.unwrap_or_default(),
            ready,
            terminating: pod.metadata.deletion_timestamp.is_some(),
            hash: pod
                .labels()
                .get("pod-template-hash")
                .cloned()
                .unwrap_or_default(),
            pod,
        }
    }
}

impl Workload {
    /// Returns a handle for an existing Deployment, however it was created.
    pub fn named(namespace: &Namespace, name: &str) -> Self {
        Self {
            name: name.to_owned(),
            deployments: namespace.api(),
            replica_sets: namespace.api(),
            pods: namespace.api(),
            namespace: namespace.name().to_owned(),
            readiness_gates: namespace.cluster().node_agent().readiness_gates(),
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Keeps the pods that start from now on unready, until the gate is opened or dropped. Pods that are already Ready
    /// remain Ready. A [`Web::ready_after`] delay starts when the gate opens.
    pub fn block_readiness(&self) -> ReadinessGate {
        self.readiness_gates.block(&self.namespace, &self.name)
    }

    /// Waits for a pod that is scheduled, but neither Ready nor terminating, and returns the oldest such pod.
    ///
    /// # Errors
    /// If there is no such pod `within` the timeout.
    pub async fn unready_pod(&self, within: Duration) -> anyhow::Result<PodInfo> {
        let check = async || {
            let mut pods = self.pods().await?.into_iter();
            pods.find(|pod| !pod.node.is_empty() && !pod.ready && !pod.terminating)
                .context("there is no such pod")
        };
        waiting::eventually(&format!("an unready pod of {}", self.name), within, check).await
    }

    /// Returns the Deployment's current state.
    ///
    /// # Errors
    /// If the Deployment does not exist.
    pub async fn deployment(&self) -> anyhow::Result<Deployment> {
        let found = self.deployments.get(&self.name).await;
        found.with_context(|| format!("Deployment {}", self.name))
    }

    /// Waits until the rollout is complete, as defined by `kubectl rollout status`, and every replica is available.
    ///
    /// # Errors
    /// If that does not happen `within` the timeout.
    pub async fn available(&self, within: Duration) -> anyhow::Result<Deployment> {
        let what = format!("Deployment {} to be available", self.name);
        let check = async || {
            let deployment = self.complete().await?;
            self.ensure_pods_ready(&deployment).await?;
            Ok(deployment)
        };
        waiting::eventually(&what, within, check).await
    }

    /// Checks the pods themselves. While kube-controller-manager restarts, the status can count a pod that was deleted.
    async fn ensure_pods_ready(&self, deployment: &Deployment) -> anyhow::Result<()> {
        let selector = kube::core::Selector::try_from(deployment.spec.selector.clone())?;
        let pods = self
            .pods
            .list(&ListParams::default().labels_from(&selector))
            .await?;
        let ready = pods
            .into_iter()
            .map(PodInfo::from)
            .filter(|pod| pod.ready && !pod.terminating)
            .count();
        let wanted = deployment.spec.replicas.unwrap_or(1);
        ensure!(ready as i32 >= wanted, "{ready} of {wanted} pods are Ready");
        Ok(())
    }

    /// Returns the Deployment if its rollout is complete, as defined by `kubectl rollout status`.
    ///
    /// # Errors
    /// If the Deployment does not exist, or its rollout is incomplete.
    pub async fn complete(&self) -> anyhow::Result<Deployment> {
        let deployment = self.deployment().await?;
        ensure_complete(&deployment)?;
        Ok(deployment)
    }

    /// Returns the Deployment's pods, with terminating pods last. Each group is sorted by age, then name.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn pods(&self) -> anyhow::Result<Vec<PodInfo>> {
        let list = self.pods.list(&self.by_app_label()).await?;
        let mut pods: Vec<PodInfo> = list.items.into_iter().map(PodInfo::from).collect();
        pods.sort_by_key(|info| {
            let created = info.pod.metadata.creation_timestamp.clone();
            (info.terminating, created, info.name.clone())
        });
        Ok(pods)
    }

    /// Returns the Deployment's only pod, ignoring terminating pods.
    ///
    /// # Errors
    /// If there is not exactly one such pod, or it is not Ready.
    pub async fn only_pod(&self) -> anyhow::Result<PodInfo> {
        let mut non_terminating = self.pods().await?;
        non_terminating.retain(|pod| !pod.terminating);
        let names: Vec<&str> = non_terminating
            .iter()
            .map(|pod| pod.name.as_str())
            .collect();
        match non_terminating.as_slice() {
            [pod] if pod.ready => Ok(pod.clone()),
            [pod] => bail!("the pod {} is not Ready", pod.name),
            _ => bail!(
                "expected one pod of {}, found {}: {names:?}",
                self.name,
                names.len()
            ),
        }
    }

    /// Returns the Deployment's ReplicaSets, oldest first.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn replica_sets(&self) -> anyhow::Result<Vec<ReplicaSet>> {
        let mut sets = self.replica_sets.list(&self.by_app_label()).await?.items;
        sets.sort_by_key(|set| (set.metadata.creation_timestamp.clone(), set.name_any()));
        Ok(sets)
    }

    /// Applies a merge patch to the Deployment.
    ///
    /// # Errors
    /// If the API server rejects the patch.
    pub async fn patch(&self, patch: Value) -> anyhow::Result<Deployment> {
        let patched = self
            .deployments
            .patch(&self.name, &PatchParams::default(), &Patch::Merge(patch))
            .await;
        patched.with_context(|| format!("cannot patch the Deployment {}", self.name))
    }

    /// Starts a rollout by changing the pod template, as a user would.
    ///
    /// # Errors
    /// If the API server rejects the patch.
    pub async fn roll_out(&self, version: &str) -> anyhow::Result<Deployment> {
        let annotations = json!({ "example.com/version": version });
        self.patch(
            json!({ "spec": { "template": { "metadata": { "annotations": annotations } } } }),
        )
        .await
    }

    /// Sets the number of replicas.
    ///
    /// # Errors
    /// If the API server rejects the patch.
    pub async fn scale(&self, replicas: i32) -> anyhow::Result<Deployment> {
        self.patch(json!({ "spec": { "replicas": replicas } }))
            .await
    }

    fn by_app_label(&self) -> ListParams {
        ListParams::default().labels(&format!("app={}", self.name))
    }
}

/// Applies the rule of `kubectl rollout status` (kubectl, `pkg/polymorphichelpers/rollout_status.go`).
fn ensure_complete(deployment: &Deployment) -> anyhow::Result<()> {
    let wanted = deployment.spec.replicas.unwrap_or(1);
    let status = deployment.status.clone().unwrap_or_default();
    let updated = status.updated_replicas.unwrap_or(0);
    ensure!(
        status.observed_generation >= deployment.metadata.generation,
        "the latest generation is not observed yet"
    );
    ensure!(
        updated >= wanted,
        "{updated} of {wanted} replicas are updated"
    );
    let total = status.replicas.unwrap_or(0);
    ensure!(
        total <= updated,
        "{} old replicas are still there",
        total - updated
    );
    let available = status.available_replicas.unwrap_or(0);
    ensure!(
        available >= updated,
        "{available} of {updated} replicas are available"
    );
    Ok(())
}

#[cfg(test)]
mod tests;
