//! A StatefulSet with one member on each node, and the count of its available members during drains.

use std::collections::BTreeMap;

use anyhow::{Context as _, bail, ensure};
use belay_e2e::node_agent::{IDLE_IMAGE, READY_AFTER};
use belay_e2e::world::{Namespace, PodInfo};
use futures::TryStreamExt as _;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams, PostParams, WatchEvent, WatchParams};
use serde_json::json;

use super::stage::{PATIENCE, Rule};
use crate::busy_support::RULE;
use crate::support::{SOON, deletion_requested_at, ready_since};

/// The name of the StatefulSet, and the `app` label of its pods.
pub(super) const NAME: &str = "db";

/// The members' grace period. They terminate immediately, but the forecast assumes that they use all of it.
pub(super) const GRACE_SECONDS: i64 = 30;

pub(super) struct Database<'a> {
    ns: &'a Namespace,
    min_ready_seconds: i64,
    /// Includes the nodes without a member.
    pub(super) all_nodes: Vec<String>,
    /// The original pods, by ordinal.
    pub(super) members: Vec<PodInfo>,
}

impl<'a> Database<'a> {
    /// Creates the StatefulSet and two nodes for each member, and waits until all members are available.
    pub(super) async fn start(
        ns: &'a Namespace,
        replicas: usize,
        min_ready_seconds: i64,
        rule: Option<&Rule>,
    ) -> anyhow::Result<Self> {
        let all_nodes = ns.nodes(2 * replicas).await?;
        let selector = json!({"matchLabels": {"app": NAME}});
        let term = json!({"topologyKey": "kubernetes.io/hostname", "labelSelector": selector});
        let mut spec: PodSpec = serde_json::from_value(json!({
            "containers": [{"name": NAME, "image": IDLE_IMAGE}],
            "terminationGracePeriodSeconds": GRACE_SECONDS,
            "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}},
        }))?;
        ns.pin(&mut spec);
        // After a conflict, the API server checks the budget again 500 ms later, without calling webhooks again. A
        // replacement that is Ready by then would let a second eviction pass.
        let annotations = json!({READY_AFTER: "3s"});
        let labels = json!({"app": NAME, RULE: rule.map_or("", |rule| rule.name)});
        let set = json!({"metadata": {"name": NAME}, "spec": {
            "replicas": replicas, "minReadySeconds": min_ready_seconds, "podManagementPolicy": "Parallel",
            "selector": selector, "template": {"metadata": {"labels": labels, "annotations": annotations}, "spec": spec},
        }});
        let api = ns.api::<StatefulSet>();
        api.create(&PostParams::default(), &serde_json::from_value(set)?)
            .await?;
        ns.eventually("all members are available", PATIENCE, async || {
            let status = json!(api.get(NAME).await?.status);
            ensure!(status["availableReplicas"] == replicas, "{status}");
            Ok(())
        })
        .await?;
        Ok(Self {
            ns,
            min_ready_seconds,
            all_nodes,
            members: ns.pods("").await?,
        })
    }

    /// Creates a budget with `maxUnavailable: 1`, and waits until it allows an eviction.
    pub(super) async fn add_budget(&self) -> anyhow::Result<()> {
        let spec = json!({"maxUnavailable": 1, "selector": {"matchLabels": {"app": NAME}}});
        let (api, budget) = (
            self.ns.api::<PodDisruptionBudget>(),
            json!({"metadata": {"name": NAME}, "spec": spec}),
        );
        api.create(&PostParams::default(), &serde_json::from_value(budget)?)
            .await?;
        let allows_eviction = async || {
            let status = json!(api.get(NAME).await?.status);
            ensure!(status["disruptionsAllowed"] == 1, "{status}");
            Ok(())
        };
        self.ns
            .eventually("the budget allows an eviction", SOON, allows_eviction)
            .await
    }

    /// Returns the nodes of the original pods.
    pub(super) fn nodes(&self) -> impl Iterator<Item = &str> {
        self.members.iter().map(|member| member.node.as_str())
    }

    /// Deletes a member without an eviction, and returns its replacement once that is running.
    pub(super) async fn replace(&self, member: &PodInfo) -> anyhow::Result<PodInfo> {
        self.ns
            .api::<Pod>()
            .delete(&member.name, &DeleteParams::default())
            .await?;
        let replacement = async || {
            let pod = self.ns.pod_info(&member.name).await?;
            ensure!(pod.uid != member.uid && json!(pod.pod.status)["phase"] == "Running");
            Ok(pod)
        };
        self.ns
            .eventually("the member is replaced", SOON, replacement)
            .await
    }

    /// Runs `drains`, which must evict every original pod. Returns the lowest number of available members, and the
    /// result of `drains`.
    ///
    /// The number falls only when a member is deleted. It is computed from the pods' timestamps, because the
    /// StatefulSet's status lags behind them.
    pub(super) async fn min_available_during<T>(
        &self,
        drains: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<(usize, T)> {
        let api = self.ns.api::<Pod>();
        let list = api.list(&ListParams::default()).await?;
        let version = list
            .metadata
            .resource_version
            .context("the list has no resourceVersion")?;
        let mut events = Box::pin(api.watch(&WatchParams::default(), &version).await?);
        let mut pods: BTreeMap<_, _> = list.items.into_iter().map(|pod| (pod.uid(), pod)).collect();
        let count = async {
            let mut lowest = pods.len();
            while self
                .members
                .iter()
                .any(|member| pods.contains_key(&Some(member.uid.clone())))
            {
                let pod = match events.try_next().await? {
                    Some(
                        WatchEvent::Added(pod)
                        | WatchEvent::Modified(pod)
                        | WatchEvent::Deleted(pod),
                    ) => pod,
                    Some(WatchEvent::Bookmark(_)) => continue,
                    other => bail!("the watch ended before all members were evicted: {other:?}"),
                };
                let Some(deleted) = deletion_requested_at(&pod) else {
                    pods.insert(pod.uid(), pod);
                    continue;
                };
                if pods.remove(&pod.uid()).is_some() {
                    let ready_for = pods
                        .values()
                        .filter_map(ready_since)
                        .map(|since| deleted.duration_since(since));
                    lowest = lowest.min(
                        ready_for
                            .filter(|time| time.as_secs() >= self.min_ready_seconds)
                            .count(),
                    );
                }
            }
            Ok(lowest)
        };
        futures::future::try_join(Box::pin(count), Box::pin(drains)).await
    }
}
