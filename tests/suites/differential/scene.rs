//! Creates the nodes and workloads of a case in one namespace.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use belay_e2e::admission::Webhook;
use belay_e2e::availability::Availability;
use belay_e2e::node_agent::READY_AFTER;
use belay_e2e::world::{self, Cluster, Namespace};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use kube::api::{Patch, PatchParams, PostParams};
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

use super::case::{Case, Trait, Workload};
use super::manifests::{self, OPEN, SLOTS, ZONE};
use super::third_parties::{self, apply};
use super::upgrade::Protection;

/// Timeout for each stage of the setup, during which other cases also start.
const SETUP_WITHIN: Duration = Duration::from_mins(5);

/// How long the setup waits for `Protected: True`. Belay cannot protect some workloads, and reports that.
const PROTECTED_WITHIN: Duration = Duration::from_secs(20);

/// Limits how many scenes create objects concurrently, so that each API request remains fast.
static CREATING: Semaphore = Semaphore::const_new(4);

/// Creates the namespace of a scene.
pub(super) async fn namespace(cluster: &Cluster, name: &str) -> anyhow::Result<Namespace> {
    let _permit = CREATING.acquire().await?;
    cluster.namespace(name).await
}

/// A cluster that is ready to be upgraded.
pub(super) struct Scene<'a> {
    pub(super) ns: &'a Namespace,
    pub(super) case: &'a Case,
    pub(super) nodes: Vec<String>,
    /// The pods of each workload.
    pub(super) pods: Vec<Arc<Availability>>,
    protection: Protection,
    webhooks: Vec<Webhook>,
    queues: Vec<AbortOnDropHandle<()>>,
}

impl<'a> Scene<'a> {
    pub(super) async fn create(
        ns: &'a Namespace,
        case: &'a Case,
        protection: Protection,
    ) -> anyhow::Result<Self> {
        let mut scene = Self {
            ns,
            case,
            nodes: Vec::new(),
            pods: Vec::new(),
            protection,
            webhooks: Vec::new(),
            queues: Vec::new(),
        };
        let permit = CREATING.acquire().await?;
        for (slots, zone) in case.nodes.iter().zip(["a", "b"].into_iter().cycle()) {
            let capacity =
                json!({"cpu": "16", "memory": "64Gi", "pods": "110", SLOTS: slots.to_string()});
            let node =
                json!({"metadata": {"labels": {ZONE: zone}}, "status": {"capacity": capacity}});
            scene.nodes.extend(ns.nodes_with(1, &node).await?);
        }
        for workload in &case.workloads {
            scene.add_workload(workload).await?;
        }
        drop(permit);
        for (workload, pods) in scene.workloads() {
            scene.place(workload, pods).await?;
        }
        poll(SETUP_WITHIN, async || scene.ensure_ready()).await?;
        for node in 0..scene.nodes.len() {
            scene
                .patch_node(node, json!({"metadata": {"labels": {OPEN: "true"}}}))
                .await?;
        }
        for workload in &case.workloads {
            scene.add_obstacles(workload).await?;
        }
        poll(SETUP_WITHIN, async || scene.ensure_reconciled().await).await?;
        Ok(scene)
    }

    pub(super) fn workloads(&self) -> impl Iterator<Item = (&Workload, &Arc<Availability>)> {
        self.case.workloads.iter().zip(&self.pods)
    }

    async fn add_workload(&mut self, workload: &Workload) -> anyhow::Result<()> {
        for object in manifests::prerequisites(self.ns, &self.nodes, workload) {
            apply(self.ns, &object).await?;
        }
        self.deploy(workload, |_| ()).await?;
        let pods = Arc::new(Availability::watch(self.ns, &workload.name).await?);
        if workload.has(Trait::Gated) {
            let queue = third_parties::run_queue(self.ns.api(), pods.clone(), workload.nodes.len());
            self.queues
                .push(AbortOnDropHandle::new(tokio::spawn(queue)));
        }
        self.pods.push(pods);
        Ok(())
    }

    /// Applies a workload's manifest after `edit` has changed its spec.
    pub(super) async fn deploy(
        &self,
        workload: &Workload,
        edit: impl FnOnce(&mut Value),
    ) -> anyhow::Result<()> {
        let mut object = manifests::controller(self.ns, &self.nodes, workload);
        edit(&mut object["spec"]);
        if workload.has(Trait::Helm) {
            third_parties::helm_upgrade(self.ns, &object).await
        } else {
            apply(self.ns, &object).await
        }
    }

    /// Binds the pods of a workload to their initial nodes.
    async fn place(&self, workload: &Workload, pods: &Availability) -> anyhow::Result<()> {
        let mut placed = Vec::new();
        for &node in &workload.nodes {
            let unplaced = async || {
                let mut pods = pods.pods().into_iter();
                let pod =
                    pods.find(|pod| !placed.contains(&pod.name) && !third_parties::is_gated(pod));
                Ok(pod
                    .with_context(|| format!("{} has too few pods", workload.name))?
                    .name)
            };
            let name = poll(SETUP_WITHIN, unplaced).await?;
            // Without the kind, the pod would lack the zone label that a scheduled pod gets (`admitBinding` in Kubernetes'
            // PodTopologyLabels admission plugin).
            let target = json!({"kind": "Node", "name": self.nodes[node]});
            let binding = manifests::object("v1", "Binding", &name, json!({"target": target}));
            let api = self.ns.api::<Pod>();
            api.create_subresource::<_, Value>("binding", &name, &PostParams::default(), &binding)
                .await?;
            placed.push(name);
            if workload.has(Trait::MaxReady(1)) {
                let has_leader = async || {
                    (pods.available() > 0)
                        .then_some(())
                        .context("there is no leader")
                };
                poll(SETUP_WITHIN, has_leader).await?;
            }
        }
        Ok(())
    }

    async fn add_obstacles(&mut self, workload: &Workload) -> anyhow::Result<()> {
        for object in manifests::limits(self.ns, workload) {
            apply(self.ns, &object).await?;
        }
        let deployment = world::Workload::named(self.ns, &workload.name);
        for it in &workload.traits {
            match it {
                Trait::Webhook(mutation) => {
                    self.webhooks
                        .push(third_parties::mutate_pods(self.ns, workload, *mutation).await?);
                }
                Trait::BrokenScaledObject => {
                    third_parties::fail_scaled_object(self.ns, &workload.name).await?;
                }
                Trait::Paused => drop(deployment.patch(json!({"spec": {"paused": true}})).await?),
                Trait::StuckRollout => self.start_bad_rollout(workload).await?,
                Trait::FailedRollout => {
                    deployment
                        .patch(json!({"spec": {"progressDeadlineSeconds": 2}}))
                        .await?;
                    self.start_bad_rollout(workload).await?;
                    let has_failed = async || {
                        let status = json!(deployment.deployment().await?.status).to_string();
                        ensure!(
                            status.contains("ProgressDeadlineExceeded"),
                            "the rollout has not failed: {status}"
                        );
                        Ok(())
                    };
                    poll(SETUP_WITHIN, has_failed).await?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Starts a rollout whose pods never become ready.
    pub(super) async fn start_bad_rollout(&self, workload: &Workload) -> anyhow::Result<()> {
        let patch =
            json!({"spec": {"template": {"metadata": {"annotations": {READY_AFTER: "never"}}}}});
        world::Workload::named(self.ns, &workload.name)
            .patch(patch)
            .await
            .map(drop)
    }

    async fn ensure_reconciled(&self) -> anyhow::Result<()> {
        for object in self
            .ns
            .list("poddisruptionbudgets,resourcequotas,persistentvolumeclaims")
            .await?
        {
            let status = &object["status"];
            let is_reconciled = status["observedGeneration"].is_number()
                || status["used"].is_object()
                || status["phase"] == "Bound";
            ensure!(
                is_reconciled,
                "a {} has the status {status}",
                object["kind"]
            );
        }
        Ok(())
    }

    /// Creates the HandoverPolicies. Returns a line for each policy that does not report `Protected: True`.
    pub(super) async fn opt_in(&self) -> anyhow::Result<Vec<String>> {
        for workload in self
            .case
            .workloads
            .iter()
            .filter(|workload| !workload.has(Trait::Unprotected))
        {
            apply(self.ns, &manifests::policy(workload)).await?;
        }
        let started = Instant::now();
        poll(SETUP_WITHIN, async || {
            let mut unprotected = Vec::new();
            for policy in self.ns.list("handoverpolicies.belay.dev").await? {
                let mut conditions = policy["status"]["conditions"]
                    .as_array()
                    .into_iter()
                    .flatten();
                let condition = conditions
                    .find(|it| it["type"] == "Protected")
                    .context("a policy has no status")?;
                if condition["status"] != "True" {
                    let name = &policy["metadata"]["name"];
                    unprotected.push(format!(
                        "policy {name}: {}: {}",
                        condition["reason"], condition["message"]
                    ));
                }
            }
            ensure!(
                unprotected.is_empty() || started.elapsed() > PROTECTED_WITHIN,
                "{unprotected:?}"
            );
            Ok(unprotected)
        })
        .await
    }

    /// Returns the EvictionHolds. Their CRD exists only if Belay is installed.
    pub(super) async fn holds(&self) -> anyhow::Result<Vec<Value>> {
        match self.protection {
            Protection::Installed | Protection::DefaultPolicy => self.ns.holds().await,
            Protection::DrainCommand => Ok(Vec::new()),
        }
    }

    /// Fails unless each workload has its normal number of ready pods.
    pub(super) fn ensure_ready(&self) -> anyhow::Result<()> {
        for (workload, pods) in self.workloads() {
            ensure!(
                pods.available() >= workload.normally_ready(),
                "{} has too few ready pods",
                workload.name
            );
        }
        Ok(())
    }

    pub(super) async fn patch_node(&self, node: usize, patch: Value) -> anyhow::Result<()> {
        let nodes: Api<Node> = Api::all(self.ns.client());
        nodes
            .patch(
                &self.nodes[node],
                &PatchParams::default(),
                &Patch::Merge(patch),
            )
            .await?;
        Ok(())
    }
}

/// Like [`world::eventually`], but checks only once per second, because dozens of scenes wait concurrently.
pub(super) async fn poll<T>(
    within: Duration,
    mut check: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let started = Instant::now();
    loop {
        match check().await {
            Err(_) if started.elapsed() < within => {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            result => return result,
        }
    }
}
