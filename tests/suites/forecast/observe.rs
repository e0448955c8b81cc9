//! Creates a generated cluster on the control plane, drains its nodes, and observes what happens.
//!
//! Every conclusion follows from the state of the cluster. A timeout is an error, and never means "blocked".

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use belay_e2e::tools::Running;
use belay_e2e::watching::{Change, changes};
use belay_e2e::world::{Namespace, PodInfo, eventually};
use futures::StreamExt as _;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::client::Body;
use kube::runtime::watcher;
use kube::{Api, ResourceExt as _};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::MissedTickBehavior;
use tokio_util::task::AbortOnDropHandle;

use super::generate::{
    HANDOVER, HOSTNAME, Kind, LIMITED, NODE_CPUS, Occupancy, Order, Scenario, URGENT, VICTIM,
    Workload, ZONE, zone,
};

/// Timeout for one drain. It exceeds the 2 minutes for which a budget can list a recreated pod as disrupted.
const TIMEOUT: Duration = Duration::from_mins(3);

/// Many clusters are polled concurrently, so each is polled less often than in other tests.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Part of the API server's error for a pod with several budgets.
const MULTIPLE_BUDGETS: &str = "more than one PodDisruptionBudget";

/// Something that happened to a workload, with the reason of the finding that describes it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Occurrence {
    pub(super) workload: String,
    pub(super) reason: &'static str,
    pub(super) is_blocking: bool,
}

/// A generated cluster that runs on the control plane.
pub(super) struct LiveCluster<'a> {
    pub(super) ns: &'a Namespace,
    pub(super) scenario: &'a Scenario,
    /// All nodes in the order of their creation, including deleted nodes.
    pub(super) nodes: Vec<String>,
    zones: BTreeMap<String, String>,
    cordoned: BTreeSet<String>,
    deleted: BTreeSet<String>,
    has_quota: bool,
    history: Arc<Mutex<History>>,
    _watch: AbortOnDropHandle<()>,
}

/// The pods as a watch reports them. Polling could miss an outage.
#[derive(Default)]
struct History {
    /// The resource version of each pod, by UID.
    versions: BTreeMap<String, Option<String>>,
    /// The workload of each pod that is ready and not terminating, by UID.
    ready: BTreeMap<String, String>,
    /// The lowest number of ready pods of each workload that lost one.
    fewest_ready: BTreeMap<String, usize>,
}

impl History {
    fn apply(&mut self, change: Change<Pod>) {
        match change {
            Change::Applied(pod) => {
                let pod = PodInfo::from(pod);
                self.versions
                    .insert(pod.uid.clone(), pod.pod.resource_version());
                if pod.ready && !pod.terminating {
                    self.ready.insert(pod.uid.clone(), app(&pod).to_owned());
                } else {
                    self.mark_unready(&pod.uid);
                }
            }
            Change::Gone(key) => {
                self.versions.remove(&key.uid);
                self.mark_unready(&key.uid);
            }
            Change::Synced => {}
        }
    }

    fn mark_unready(&mut self, uid: &str) {
        if let Some(workload) = self.ready.remove(uid) {
            let ready = self
                .ready
                .values()
                .filter(|other| **other == workload)
                .count();
            let fewest = self.fewest_ready.entry(workload).or_insert(ready);
            *fewest = ready.min(*fewest);
        }
    }

    fn is_at(&self, pods: &[PodInfo]) -> bool {
        let is_current =
            |pod: &PodInfo| self.versions.get(&pod.uid) == Some(&pod.pod.metadata.resource_version);
        self.versions.len() == pods.len() && pods.iter().all(is_current)
    }
}

/// The objects of a cluster in which no controller has work left.
pub(super) struct Settled {
    pods: Vec<PodInfo>,
    /// The pods that have terminated, but have a finalizer.
    pub(super) stuck: Vec<PodInfo>,
    controllers: Vec<Value>,
    budgets: Vec<Value>,
}

impl Settled {
    pub(super) fn pods_on<'a>(&'a self, node: &'a str) -> impl Iterator<Item = &'a PodInfo> {
        self.pods.iter().filter(move |pod| pod.node == node)
    }

    fn count(&self, workload: &str) -> usize {
        self.pods.iter().filter(|pod| app(pod) == workload).count()
    }

    fn unscheduled(&self, workload: &str) -> usize {
        self.pods_on("").filter(|pod| app(pod) == workload).count()
    }

    pub(super) fn is_opted_in(&self, workload: &str) -> bool {
        let mut controllers = self
            .controllers
            .iter()
            .filter(|object| object["metadata"]["name"] == *workload);
        controllers.any(|object| object["metadata"]["annotations"][HANDOVER].is_string())
    }

    /// Returns why the budgets deny the evictions of a workload, and the HTTP status of such a denial.
    fn blocking_reason(&self, workload: &str) -> anyhow::Result<(&'static str, u16)> {
        let budgets: Vec<&Value> = self
            .budgets
            .iter()
            .filter(|budget| budget_app(budget) == workload)
            .collect();
        let controller = self
            .controllers
            .iter()
            .find(|object| object["metadata"]["name"] == *workload);
        let replicas = controller.map_or(0, |object| count(&object["spec"]["replicas"]));
        Ok(match budgets.as_slice() {
            [] => bail!("{workload} has no budget, and is not evicted yet"),
            [budget] if count(&budget["status"]["desiredHealthy"]) >= replicas => {
                ("BudgetAllowsNone", 429)
            }
            [_] if self.unscheduled(workload) > 0 || self.count(workload) < replicas => {
                ("BudgetUsedByPendingPods", 429)
            }
            [_] => ("BudgetUsedByUnhealthyPods", 429),
            _ => ("MultipleBudgets", 500),
        })
    }
}

impl<'a> LiveCluster<'a> {
    pub(super) async fn create(ns: &'a Namespace, scenario: &'a Scenario) -> anyhow::Result<Self> {
        let history = Arc::new(Mutex::new(History::default()));
        let (pods, shared_history) = (ns.api::<Pod>(), history.clone());
        let watch = AbortOnDropHandle::new(ns.cluster().runtime().spawn(async move {
            let mut stream = std::pin::pin!(changes(pods, watcher::Config::default()));
            while let Some(change) = stream.next().await {
                shared_history.lock().apply(change);
            }
        }));
        let machine = |index| {
            json!({"metadata": {"labels": {ZONE: zone(ns.name(), index)}},
                "status": {"capacity": {"cpu": NODE_CPUS, "memory": "16Gi", "pods": "110"}}})
        };
        let mut live = Self {
            ns,
            scenario,
            nodes: Vec::new(),
            zones: BTreeMap::new(),
            cordoned: BTreeSet::new(),
            deleted: BTreeSet::new(),
            has_quota: false,
            history,
            _watch: watch,
        };
        live.add_node(&machine(0)).await?;
        live.create_workloads(true).await?;
        for index in 1..scenario.nodes {
            live.add_node(&machine(index)).await?;
        }
        live.create_workloads(false).await?;
        if let Some(quota) = scenario.workloads.iter().find_map(Workload::quota) {
            ns.kubectl(["create", "-f", "-"])
                .stdin(&quota.to_string())
                .ok()
                .await?;
            poll("the quota to be counted", async || {
                ensure!(
                    ns.get("resourcequotas", LIMITED).await?["status"]["used"]["pods"].is_string(),
                    "it has no status"
                );
                Ok(())
            })
            .await?;
            live.has_quota = true;
        }
        Ok(live)
    }

    /// Creates the workloads that start on the first node, or all others.
    async fn create_workloads(&self, are_stacked: bool) -> anyhow::Result<()> {
        let workloads = self.scenario.workloads.iter();
        let selected = workloads.filter(|workload| workload.starts_on_first_node() == are_stacked);
        let objects: Vec<Value> = selected
            .flat_map(|workload| workload.objects(self.ns.name(), &self.nodes[0]))
            .collect();
        if !objects.is_empty() {
            let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
            self.ns
                .kubectl(["create", "-f", "-"])
                .stdin(&list.to_string())
                .ok()
                .await?;
            self.settle().await?;
        }
        Ok(())
    }

    /// Waits until no controller has work left.
    pub(super) async fn settle(&self) -> anyhow::Result<Settled> {
        poll("the cluster to settle", async || self.settled().await).await
    }

    /// Waits until the webhook's cache is recent enough that it would hold the pod's eviction.
    pub(super) async fn wait_for_hold(&self, pod: &str) -> anyhow::Result<()> {
        poll("a dry run to confirm the forecast's handover", async || {
            let (status, warnings) = self.dry_run_eviction(pod).await?;
            ensure!(
                warnings.contains("would be held"),
                "the response for {pod} is {status}, with {warnings:?}"
            );
            Ok(())
        })
        .await
    }

    /// Drains nodes, and returns what happened. Deletes the pods that block a drain, as the forecast assumes.
    pub(super) async fn drain(&mut self, nodes: &[String]) -> anyhow::Result<BTreeSet<Occurrence>> {
        for node in nodes {
            if self.scenario.order == Order::Surge {
                self.add_surge_node(node).await?;
            }
            // Cordon first, so that kube-scheduler does not race with the evictions.
            self.set_cordon(node, true).await?;
        }
        let before = self.settle().await?;
        self.history.lock().fewest_ready.clear();
        let mut commands = Vec::new();
        for group in nodes.chunks(if self.scenario.order == Order::BackToBack {
            nodes.len()
        } else {
            1
        }) {
            let args: Vec<&str> = group[1..]
                .iter()
                .map(String::as_str)
                .chain(["--force"])
                .collect();
            commands.push((group, self.ns.drain(&group[0], &args).await?));
        }
        let after = poll("the drains to complete or be blocked", async || {
            self.ended(&commands).await
        })
        .await;
        let output: Vec<String> = commands
            .iter()
            .flat_map(|(_, kubectl)| kubectl.lines())
            .map(|line| line.text)
            .collect();
        let after = after
            .with_context(|| format!("kubectl drain {nodes:?} printed:\n{}", output.join("\n")))?;
        for (_, kubectl) in &commands {
            kubectl.kill();
            kubectl.exit(TIMEOUT).await?;
        }
        let mut occurrences = self.occurrences(nodes, &before, &after)?;
        // This error fails the drain even if Belay removes the pod afterward.
        for line in output.iter().filter(|line| line.contains(MULTIPLE_BUDGETS)) {
            for pod in before
                .pods
                .iter()
                .filter(|pod| line.contains(&format!("pods/{:?}", pod.name)))
            {
                let workload = app(pod).to_owned();
                occurrences.insert(Occurrence {
                    workload,
                    reason: "MultipleBudgets",
                    is_blocking: true,
                });
            }
        }
        for node in nodes {
            for pod in after.pods_on(node) {
                self.ns
                    .api::<Pod>()
                    .delete(&pod.name, &DeleteParams::default())
                    .await?;
            }
            if self.scenario.order == Order::Rolling {
                self.settle().await?;
                self.set_cordon(node, false).await?;
            } else if self.scenario.order == Order::Surge {
                self.settle().await?;
                self.delete_node(node).await?;
            }
        }
        Ok(occurrences)
    }

    /// Deletes nodes and their pods without evictions, and returns what happened.
    pub(super) async fn lose_nodes(
        &mut self,
        nodes: &[String],
    ) -> anyhow::Result<BTreeSet<Occurrence>> {
        // Cordon first, so that kube-scheduler does not bind a replacement pod to a deleted node.
        for node in nodes {
            self.set_cordon(node, true).await?;
        }
        let before = self.settle().await?;
        self.history.lock().fewest_ready.clear();
        for node in nodes {
            self.delete_node(node).await?;
        }
        let pods = self.ns.api::<Pod>();
        let (at_once, lost) = (
            DeleteParams::default().grace_period(0),
            nodes.iter().flat_map(|node| before.pods_on(node)),
        );
        futures::future::try_join_all(lost.map(|pod| pods.delete(&pod.name, &at_once))).await?;
        let after = self.settle().await?;
        self.occurrences(nodes, &before, &after)
    }

    /// Adds a node with the capacity and labels of `replaced`, except for the hostname.
    async fn add_surge_node(&mut self, replaced: &str) -> anyhow::Result<()> {
        let node = Api::<Node>::all(self.ns.client()).get(replaced).await?;
        let mut labels = node.metadata.labels.unwrap_or_default();
        labels.remove(HOSTNAME);
        let capacity = node.status.and_then(|status| status.capacity);
        let machine = json!({"metadata": {"labels": labels}, "status": {"capacity": capacity}});
        self.add_node(&machine).await
    }

    async fn add_node(&mut self, machine: &Value) -> anyhow::Result<()> {
        for node in self.ns.nodes_with(1, machine).await? {
            self.zones.insert(
                node.clone(),
                machine["metadata"]["labels"][ZONE]
                    .as_str()
                    .unwrap_or_default()
                    .to_owned(),
            );
            self.nodes.push(node);
        }
        Ok(())
    }

    /// Deletes a cordoned node.
    async fn delete_node(&mut self, name: &str) -> anyhow::Result<()> {
        self.deleted.insert(name.to_owned());
        Api::<Node>::all(self.ns.client())
            .delete(name, &DeleteParams::default())
            .await?;
        Ok(())
    }

    fn occurrences(
        &self,
        nodes: &[String],
        before: &Settled,
        after: &Settled,
    ) -> anyhow::Result<BTreeSet<Occurrence>> {
        let fewest_ready = self.history.lock().fewest_ready.clone();
        let mut occurrences = BTreeSet::new();
        for workload in &self.scenario.workloads {
            let name = workload.name.as_str();
            let is_on_nodes = |state: &Settled| {
                state
                    .pods
                    .iter()
                    .any(|pod| app(pod) == name && nodes.contains(&pod.node))
            };
            let was_on_node = is_on_nodes(before);
            let is_lost = was_on_node && after.count(name) == 0;
            // In a rolling upgrade, the drained node returns and accepts the pods that found no other node.
            let remains_pending = self.scenario.order != Order::Rolling
                && after.unscheduled(name) > before.unscheduled(name);
            let runs_continuously = !matches!(workload.kind, Kind::Pod | Kind::Job);
            let fell_below = |required: usize| {
                runs_continuously
                    && fewest_ready
                        .get(name)
                        .is_some_and(|fewest| *fewest < required)
            };
            let has_quorum = workload.kind == Kind::StatefulSet && workload.replicas >= 3;
            let mut bystanders = before.pods.iter().filter(|pod| {
                app(pod) == name && !pod.node.is_empty() && !nodes.contains(&pod.node)
            });
            let reasons = [
                ("NoReplicaLeft", fell_below(1)),
                (
                    "QuorumLost",
                    has_quorum && fell_below(workload.replicas / 2 + 1),
                ),
                (
                    "BelowBudget",
                    self.scenario.order.is_outage() && fell_below(workload.required_pods()),
                ),
                ("NoNodeForReplacement", remains_pending),
                (
                    "ReplacementRejected",
                    name == LIMITED && after.count(name) < before.count(name),
                ),
                (
                    "Preempted",
                    name == VICTIM
                        && bystanders
                            .any(|pod| after.pods.iter().all(|other| other.uid != pod.uid)),
                ),
                (
                    "UnknownFinalizer",
                    after.stuck.iter().any(|pod| app(pod) == name),
                ),
                ("UnmanagedPod", workload.kind == Kind::Pod && is_lost),
                ("JobInterrupted", workload.kind == Kind::Job && is_lost),
                ("LocalDataLost", was_on_node && workload.has_empty_dir()),
            ];
            for (reason, _) in reasons
                .into_iter()
                .filter(|(_, has_occurred)| *has_occurred)
            {
                occurrences.insert(Occurrence {
                    workload: name.to_owned(),
                    reason,
                    is_blocking: false,
                });
            }
            if is_on_nodes(after) {
                let (reason, _) = after.blocking_reason(name)?;
                occurrences.insert(Occurrence {
                    workload: name.to_owned(),
                    reason,
                    is_blocking: true,
                });
            }
        }
        Ok(occurrences)
    }

    /// Returns the final state of the drains. Pods remain on a node only if its drain is blocked.
    async fn ended(&self, commands: &[(&[String], Running)]) -> anyhow::Result<Settled> {
        let state = self.settled().await?;
        let mut is_denied = false;
        for (nodes, kubectl) in commands {
            let remaining: Vec<&PodInfo> =
                nodes.iter().flat_map(|node| state.pods_on(node)).collect();
            if remaining.is_empty() && state.stuck.iter().all(|pod| !nodes.contains(&pod.node)) {
                ensure!(
                    !kubectl.is_running(),
                    "the node is empty, but kubectl is still running"
                );
                let exit = kubectl.exit(TIMEOUT).await?;
                ensure!(
                    exit.success() || exit.to_string().contains(MULTIPLE_BUDGETS),
                    "{exit}"
                );
            }
            for pod in remaining {
                ensure!(
                    !(self.scenario.has_belay() && state.is_opted_in(app(pod))),
                    "{} is not handed over yet",
                    pod.name
                );
                let (_, denial) = state.blocking_reason(app(pod))?;
                let (status, _) = self.dry_run_eviction(&pod.name).await?;
                ensure!(
                    status == denial,
                    "a dry run of the eviction of {} returns {status}",
                    pod.name
                );
                is_denied = true;
            }
        }
        if is_denied {
            // An eviction that succeeded in the meantime would explain the denials.
            let again = self.settled().await?;
            let pods = [state.pods.clone(), state.stuck.clone()].concat();
            ensure!(
                self.history.lock().is_at(&pods) && again.budgets == state.budgets,
                "the cluster changed"
            );
        }
        Ok(state)
    }

    /// Returns the cluster's objects, or an error that describes the work that a controller has left.
    async fn settled(&self) -> anyhow::Result<Settled> {
        let all = self.ns.pods("").await?;
        let is_stuck = |pod: &PodInfo| {
            pod.pod.metadata.deletion_grace_period_seconds == Some(0) && app(pod) == "held"
        };
        let (stuck, pods): (Vec<PodInfo>, Vec<PodInfo>) = all.iter().cloned().partition(is_stuck);
        for pod in &pods {
            self.ensure_pod_settled(pod, &pods)?;
        }
        let controllers = self.ns.list("deployments,statefulsets").await?;
        for object in &controllers {
            let name = object["metadata"]["name"].as_str().unwrap_or_default();
            let (replicas, status) = (count(&object["spec"]["replicas"]), &object["status"]);
            let present = pods.iter().filter(|pod| app(pod) == name).count();
            // After the first eviction, the quota keeps one pod from being created.
            let replicas = if name == LIMITED && self.has_quota && present + 1 == replicas {
                present
            } else {
                replicas
            };
            ensure!(
                is_observed(object) && present == replicas,
                "{name} has {present} of {replicas} pods"
            );
            ensure!(
                object["metadata"]["annotations"]["belay.dev/surge"].is_null(),
                "{name} has surge replicas"
            );
            let is_rolled_out = count(&status["updatedReplicas"]) == replicas
                && count(&status["replicas"]) == replicas;
            ensure!(
                object["kind"] != "Deployment" || is_rolled_out,
                "the status of {name} is {status}"
            );
        }
        for job in self.ns.list("jobs").await? {
            let (name, status) = (
                job["metadata"]["name"].as_str().unwrap_or_default(),
                &job["status"],
            );
            let has_ended = count(&status["failed"]) + count(&status["succeeded"]) > 0;
            ensure!(
                pods.iter().any(|pod| app(pod) == name) != has_ended,
                "the status of {name} is {status}"
            );
        }
        let budgets = self.ns.list("poddisruptionbudgets").await?;
        for budget in &budgets {
            let (name, status) = (budget_app(budget), &budget["status"]);
            // Kubernetes updates only one of a pod's budgets, so the others can remain stale.
            if budgets
                .iter()
                .filter(|other| budget_app(other) == name)
                .count()
                > 1
            {
                continue;
            }
            let ready = pods
                .iter()
                .filter(|pod| pod.ready && app(pod) == name)
                .count();
            let has_disruptions = status["disruptedPods"]
                .as_object()
                .is_some_and(|names| !names.is_empty());
            let is_current = is_observed(budget)
                && count(&status["currentHealthy"]) == ready
                && !has_disruptions;
            ensure!(
                is_current,
                "{name} has {ready} ready pods, but the status of its budget is {status}"
            );
        }
        ensure!(
            self.history.lock().is_at(&all),
            "the watch and the list of the pods differ"
        );
        Ok(Settled {
            pods,
            stuck,
            controllers,
            budgets,
        })
    }

    fn ensure_pod_settled(&self, pod: &PodInfo, pods: &[PodInfo]) -> anyhow::Result<()> {
        let workload = self
            .scenario
            .workloads
            .iter()
            .find(|workload| workload.name == app(pod));
        let workload =
            workload.with_context(|| format!("{} belongs to no generated workload", pod.name))?;
        let status = pod.pod.status.as_ref().context("a pod has no status")?;
        ensure!(!pod.terminating, "{} is terminating", pod.name);
        if pod.node.is_empty() {
            // The condition remains set after an uncordon, until kube-scheduler retries.
            let mut conditions = status.conditions.iter().flatten();
            let is_unschedulable =
                conditions.any(|condition| condition.reason.as_deref() == Some("Unschedulable"));
            ensure!(
                is_unschedulable && !self.has_capacity(workload, pods),
                "{} is not scheduled yet",
                pod.name
            );
        } else {
            let is_running = status.phase.as_deref() == Some("Running");
            ensure!(
                is_running && pod.ready == workload.becomes_ready(),
                "{} is starting",
                pod.name
            );
        }
        Ok(())
    }

    fn has_capacity(&self, workload: &Workload, pods: &[PodInfo]) -> bool {
        let of_workload = || pods.iter().filter(|pod| app(pod) == workload.name);
        let on_node = |node: &String| of_workload().filter(|pod| pod.node == *node).count();
        let in_zone = |node: &String| {
            of_workload()
                .filter(|pod| self.zones.get(&pod.node) == self.zones.get(node))
                .count()
        };
        let existing = || {
            self.nodes
                .iter()
                .filter(|node| !self.deleted.contains(*node))
        };
        existing()
            .filter(|node| !self.cordoned.contains(*node))
            .any(|node| {
                workload.fits(&Occupancy {
                    is_first_node: *node == self.nodes[0],
                    is_in_first_zone: self.zones[node] == self.zones[&self.nodes[0]],
                    has_urgent_pod: pods
                        .iter()
                        .any(|pod| pod.node == *node && app(pod) == URGENT),
                    on_node: (on_node(node), existing().map(on_node).min().unwrap_or(0)),
                    in_zone: (in_zone(node), existing().map(in_zone).min().unwrap_or(0)),
                })
            })
    }

    /// Cordons or uncordons a node, and waits until its taint matches.
    pub(super) async fn set_cordon(&mut self, name: &str, is_cordoned: bool) -> anyhow::Result<()> {
        if is_cordoned {
            self.cordoned.insert(name.to_owned());
        } else {
            self.cordoned.remove(name);
        }
        let nodes: Api<Node> = Api::all(self.ns.client());
        let patch = Patch::Merge(json!({"spec": {"unschedulable": is_cordoned}}));
        nodes.patch(name, &PatchParams::default(), &patch).await?;
        poll("the node's taint to match its cordon", async || {
            let taints = nodes
                .get(name)
                .await?
                .spec
                .and_then(|spec| spec.taints)
                .unwrap_or_default();
            let is_tainted = taints
                .iter()
                .any(|taint| taint.key == "node.kubernetes.io/unschedulable");
            ensure!(
                is_tainted == is_cordoned,
                "the taints of {name} are {taints:?}"
            );
            Ok(())
        })
        .await
    }

    /// Returns the HTTP status and the warnings of a dry run of the pod's eviction.
    async fn dry_run_eviction(&self, pod: &str) -> anyhow::Result<(u16, String)> {
        let path = format!(
            "/api/v1/namespaces/{}/pods/{pod}/eviction?dryRun=All",
            self.ns.name()
        );
        let eviction =
            json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
        let request =
            http::Request::post(path).header(http::header::CONTENT_TYPE, "application/json");
        let response = self
            .ns
            .client()
            .send(request.body(Body::from(eviction.to_string().into_bytes()))?)
            .await?;
        let warnings = response.headers().get_all(http::header::WARNING);
        let warnings: Vec<_> = warnings
            .iter()
            .map(|value| String::from_utf8_lossy(value.as_bytes()))
            .collect();
        Ok((response.status().as_u16(), warnings.join("\n")))
    }
}

/// Like [`eventually`], but checks the condition at most once per [`POLL_INTERVAL`].
async fn poll<T>(
    what: &str,
    mut condition: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let mut interval = tokio::time::interval(POLL_INTERVAL);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    Box::pin(eventually(what, TIMEOUT, async || {
        interval.tick().await;
        condition().await
    }))
    .await
}

/// Returns the name of the pod's workload.
pub(super) fn app(pod: &PodInfo) -> &str {
    pod.pod.labels().get("app").map_or("", String::as_str)
}

fn budget_app(budget: &Value) -> &str {
    budget["spec"]["selector"]["matchLabels"]["app"]
        .as_str()
        .unwrap_or_default()
}

fn count(value: &Value) -> usize {
    value.as_u64().unwrap_or_default() as usize
}

fn is_observed(object: &Value) -> bool {
    object["status"]["observedGeneration"] == object["metadata"]["generation"]
}
