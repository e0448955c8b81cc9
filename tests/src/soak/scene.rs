//! A scene: one set of workloads in a dedicated namespace, which is created, drained repeatedly, checked and deleted.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::chaos::Chaos;
use super::drain::{Drained, drain};
use super::judge::{self, Finding, Hold, Invariant};
use super::plan::{self, Pods, Target};
use super::setback::ActiveSetback;
use crate::availability::Availability;
use crate::clock;
use crate::load::{Load, LoadStats};
use crate::world::{Cluster, Expected, Namespace, PodInfo, Web, Workload, policy};

/// Nodes per scene: one more than the Deployment `set` has pods, because one node can be cordoned.
const NODES: usize = 4;

/// Requests per second to each Service.
const RATE: u32 = 20;

/// Timeout for setup steps, which take seconds on an idle machine.
const SETUP_WITHIN: Duration = Duration::from_mins(2);

/// Timeout for workloads to settle after a drain, including any faults.
const SETTLE_WITHIN: Duration = Duration::from_mins(4);

/// Timeout for the API server to respond again. An outage and the following start each take several seconds.
const ANSWER_WITHIN: Duration = Duration::from_mins(2);

/// The label that the soak's busy rule selects, and the label that shows whether the pod is working.
pub(super) const RULE: &str = "soak.belay.dev/worker";
pub(super) const DOING: &str = "doing";

/// Names of the Deployments.
const SINGLE: &str = "single";
const SET: &str = "set";
const LATE: &str = "late";
const BLOCKED: &str = "blocked";
const CROWDED: &str = "crowded";
const BUDGETED: &str = "budgeted";

/// The crowded Deployment's replicas, the time each takes to become Ready, and its hold deadline in seconds. One
/// replacement meets the deadline even during faults, but all of them together do not.
const CROWDED_REPLICAS: usize = 4;
const CROWDED_READY: Duration = Duration::from_secs(22);
const CROWDED_DEADLINE: u32 = 80;

/// Hold deadline of the blocked Deployment, in seconds. It gives a leader time between faults to report the reason.
const BLOCKED_DEADLINE: u32 = 60;

/// Hold deadline of the late Deployment, in seconds, and the time its replacement pod takes to become Ready.
const LATE_DEADLINE: u32 = 9;
const LATE_READY: Duration = Duration::from_secs(25);

/// A Deployment that receives constant load and whose available pods are counted.
struct MonitoredWorkload {
    web: Workload,
    replicas: usize,
    load: Load,
    /// When the load started, by the wall clock that the API server also uses.
    load_started: Timestamp,
    availability: Availability,
}

/// A scene whose workloads exist.
pub(super) struct Scene {
    pub(super) ns: Namespace,
    plan: plan::Scene,
    monitored: Vec<MonitoredWorkload>,
    /// Workloads that may lose availability at their deadline.
    unmonitored: Vec<Workload>,
    nodes: Vec<String>,
    findings: Vec<Finding>,
    /// Length of the audit log when the scene started.
    audit_offset: u64,
    /// Names of busy pods.
    busy_pods: Vec<String>,
}

/// The results of a scene.
#[derive(Default)]
pub(super) struct SceneResult {
    pub(super) findings: Vec<Finding>,
    pub(super) served: Vec<LoadStats>,
    pub(super) endpoint_lag_failures: u64,
    pub(super) evictions: judge::EvictionCounts,
    pub(super) outcomes: Vec<String>,
}

impl Scene {
    /// Creates the workloads, waits until they are available and protected, and starts monitoring. The API server must
    /// stay available throughout.
    pub(super) async fn set_up(cluster: &Cluster, plan: plan::Scene) -> anyhow::Result<Self> {
        let offset =
            std::fs::metadata(cluster.control_plane().audit_log()).map_or(0, |log| log.len());
        let ns = cluster.namespace(&format!("soak-{}", plan.number)).await?;
        let nodes = ns.nodes(NODES).await?;
        let mut created = Vec::new();
        // A setback lasts until the test ends it, so the hold must not end early.
        let method = if plan.number.is_multiple_of(2) {
            "Detach"
        } else {
            "Scale"
        };
        let several = format!("handover: {method}\nonBlocked: Wait");
        if let Some(target) = plan.colocated {
            created.push(create_colocated(&ns, &nodes, target, &plan.set, &several).await?);
        }
        for (name, pods, spec) in [
            (SINGLE, &plan.single, "handover: Restart\nonBlocked: Wait"),
            (SET, &plan.set, &several),
        ] {
            let web = create_protected(web_builder(&ns, name, pods), spec).await?;
            created.push((web, pods.replicas));
        }
        let mut unmonitored = Vec::new();
        if plan.late {
            let pods = Pods {
                replicas: 1,
                ready_after: LATE_READY,
                pre_stop: plan.single.pre_stop,
            };
            let spec = format!("readinessDeadlineSeconds: {LATE_DEADLINE}");
            unmonitored.push(create_protected(web_builder(&ns, LATE, &pods), &spec).await?);
        }
        if plan
            .drains
            .iter()
            .any(|drain| drain.target == Target::Blocked)
        {
            let spec = format!("readinessDeadlineSeconds: {BLOCKED_DEADLINE}");
            unmonitored
                .push(create_protected(web_builder(&ns, BLOCKED, &plan.single), &spec).await?);
        }
        let mut monitored = Vec::new();
        for (web, replicas) in created {
            let availability = Availability::watch(&ns, web.name()).await?;
            let load_started = clock::now();
            let load = ns.load(web.name(), RATE).await?;
            monitored.push(MonitoredWorkload {
                web,
                replicas,
                load,
                load_started,
                availability,
            });
        }
        Ok(Self {
            ns,
            plan,
            monitored,
            unmonitored,
            nodes,
            findings: Vec::new(),
            audit_offset: offset,
            busy_pods: Vec::new(),
        })
    }

    /// Returns the planned drains.
    pub(super) fn drains(&self) -> Vec<plan::Drain> {
        self.plan.drains.clone()
    }

    /// Drains the node of one of the target's pods, and waits until the workloads have settled.
    pub(super) async fn drain(
        &mut self,
        turn: usize,
        plan: &plan::Drain,
        chaos: &Chaos,
        print: &dyn Fn(&str),
    ) -> anyhow::Result<Drained> {
        let victim = self.choose_pod(turn, plan).await?;
        let (ns, nodes, web) = (&self.ns, &self.nodes, self.web(plan.target)?);
        let setback = plan.setback.map(|setback| ActiveSetback {
            setback,
            ns,
            nodes,
            web,
            victim: &victim,
        });
        if let Some(setback) = &setback {
            setback.before(chaos).await?;
        }
        // A quota applies to the whole namespace, so drain only the blocked Deployment to keep the others available.
        let selector = if plan.target == Target::Blocked {
            format!("app={BLOCKED}")
        } else {
            String::new()
        };
        let drained = async {
            let outcome = drain(&self.ns, &victim.node, &selector, print).await;
            let uncordoned = self
                .retry("the node is uncordoned", async || {
                    self.ns.uncordon(&victim.node).await
                })
                .await;
            outcome.and_then(|drained| uncordoned.map(|()| drained))
        };
        let job = async {
            if plan.target == Target::Busy {
                // Simulates the job's planned duration.
                tokio::time::sleep(plan.job).await;
                self.retry("the job has ended", async || {
                    self.finish_job(&victim.name).await
                })
                .await?;
            }
            anyhow::Ok(())
        };
        let (drained, job_outcome) = tokio::join!(drained, job);
        let drained = drained.and_then(|drained| job_outcome.map(|()| drained))?;
        if let Some(setback) = setback {
            let finding = setback.after().await?;
            self.findings.extend(finding);
        }
        self.wait_until_settled(&victim).await?;
        // Restart cannot protect a paused Deployment, and a fault can keep a replica from seeing that it was resumed.
        if plan.target == Target::Single && plan.setback == Some(plan::Setback::Pause) {
            let pod = self.choose_pod(turn, plan).await?;
            self.ns
                .wait_for_dry_runs(&pod.name, Expected::Held, SETUP_WITHIN)
                .await?;
        }
        Ok(drained)
    }

    /// Chooses the pod whose node is drained. Creates the pod if the target is a busy pod.
    async fn choose_pod(&mut self, turn: usize, plan: &plan::Drain) -> anyhow::Result<PodInfo> {
        if plan.target == Target::Busy {
            let name = format!("worker-{turn}");
            self.busy_pods.push(name.clone());
            return self
                .retry("a busy pod is running", async || {
                    self.ensure_busy_pod(&name).await
                })
                .await;
        }
        let web = self.web(plan.target)?;
        let serving = self.retry("the target has a Ready pod", async || {
            let mut pods = web.pods().await?;
            pods.retain(|pod| pod.ready && !pod.terminating);
            ensure!(!pods.is_empty(), "no pod is Ready");
            Ok(pods)
        });
        let mut serving = serving.await?;
        Ok(serving.swap_remove(plan.pick % serving.len()))
    }

    fn web(&self, target: Target) -> anyhow::Result<&Workload> {
        let name = match target {
            Target::Single | Target::Busy => SINGLE,
            Target::Set => SET,
            Target::Late => LATE,
            Target::Blocked => BLOCKED,
            Target::Crowded => CROWDED,
            Target::Budgeted => BUDGETED,
        };
        self.workloads()
            .map(|(web, _)| web)
            .find(|web| web.name() == name)
            .context("no such workload")
    }

    async fn ensure_busy_pod(&self, name: &str) -> anyhow::Result<PodInfo> {
        if self.ns.api::<Pod>().get_opt(name).await?.is_none() {
            let labels = json!({ RULE: "true", DOING: "work" });
            let spec = json!({ "restartPolicy": "Never" });
            self.ns
                .pod(json!({ "metadata": { "name": name, "labels": labels }, "spec": spec }))
                .await?;
        }
        let pod = self.ns.pod_info(name).await?;
        ensure!(pod.ready, "the pod is not Ready");
        Ok(pod)
    }

    async fn finish_job(&self, pod: &str) -> anyhow::Result<()> {
        let patch = Patch::Merge(json!({ "metadata": { "labels": { DOING: "nothing" } } }));
        match self
            .ns
            .api::<Pod>()
            .patch(pod, &PatchParams::default(), &patch)
            .await
        {
            // The pod was evicted before its job finished. The final check reports this.
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            other => Ok(other.map(drop)?),
        }
    }

    /// Retries an operation that can fail only while the API server is unavailable.
    async fn retry<T>(
        &self,
        what: &str,
        operation: impl AsyncFnMut() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        self.ns.eventually(what, ANSWER_WITHIN, operation).await
    }

    /// Waits until the evicted pod is gone and every Deployment has a complete rollout, its original replicas and no
    /// surge.
    async fn wait_until_settled(&self, victim: &PodInfo) -> anyhow::Result<()> {
        self.ns
            .eventually("the workloads have settled", SETTLE_WITHIN, async || {
                let pod = self.ns.api::<Pod>().get_opt(&victim.name).await?;
                ensure!(
                    pod.is_none_or(|pod| pod.metadata.uid.as_ref() != Some(&victim.uid)),
                    "{} still exists",
                    victim.name
                );
                for (web, replicas) in self.workloads() {
                    let deployment = web.complete().await?;
                    ensure!(
                        deployment.spec.replicas == i32::try_from(replicas).ok(),
                        "{} has a surge",
                        web.name()
                    );
                    let surge = deployment
                        .metadata
                        .annotations
                        .unwrap_or_default()
                        .contains_key("belay.dev/surge");
                    ensure!(
                        !surge,
                        "{} still has the belay.dev/surge annotation",
                        web.name()
                    );
                }
                Ok(())
            })
            .await
    }

    fn workloads(&self) -> impl Iterator<Item = (&Workload, usize)> {
        let unmonitored = self.unmonitored.iter().map(|web| (web, 1));
        self.monitored
            .iter()
            .map(|workload| (&workload.web, workload.replicas))
            .chain(unmonitored)
    }

    /// Stops monitoring and checks the invariants. The API server must be available.
    pub(super) async fn evaluate(
        &mut self,
        chaos: &Chaos,
        entries: usize,
    ) -> anyhow::Result<SceneResult> {
        let mut result = SceneResult {
            findings: std::mem::take(&mut self.findings),
            ..SceneResult::default()
        };
        let holds_completed =
            self.ns
                .eventually("every hold has ended", SETTLE_WITHIN, async || {
                    let holds = self.holds().await?;
                    let open: Vec<&str> = holds
                        .iter()
                        .filter(|hold| !hold.completed)
                        .map(|hold| hold.victim.as_str())
                        .collect();
                    ensure!(open.is_empty(), "the holds of {open:?} are open");
                    Ok(())
                });
        if let Err(error) = holds_completed.await {
            for hold in self.holds().await?.iter().filter(|hold| !hold.completed) {
                result.findings.push(Finding::new(
                    Invariant::HoldOpen,
                    &hold.victim,
                    format!("{error:#}"),
                ));
            }
        }
        result.findings.extend(self.leftovers().await?);

        let log = self.ns.cluster().control_plane().audit_log();
        let (mut writes, _) = crate::audit::writes_since(&log, self.audit_offset, "")?;
        writes.retain(|write| write.namespace == self.ns.name());
        let faults = chaos.windows();
        let objects = self.ns.holds().await?;
        result.outcomes = objects
            .iter()
            .filter_map(|hold| Some(hold["status"]["outcome"].as_str()?.to_owned()))
            .collect();
        let holds: Vec<Hold> = objects.iter().filter_map(Hold::read).collect();
        result.findings.extend(judge::double_restarts(
            &writes,
            &self.ns.list("deployments").await?,
        ));
        result
            .findings
            .extend(judge::past_deadline(&writes, &holds, &faults, clock::now()));
        result
            .findings
            .extend(judge::lost_jobs(&writes, &self.busy_pods));
        result.findings.extend(judge::failed_open(&writes, entries));
        result.evictions = judge::evictions(&writes);

        for workload in self.monitored.drain(..) {
            let name = workload.web.name().to_owned();
            if let Err(error) = workload
                .availability
                .ensure_never_fewer_than(workload.replicas)
            {
                result.findings.push(Finding::new(
                    Invariant::BelowFloor,
                    &name,
                    format!("{error:#}"),
                ));
            }
            let stats = workload.load.stop().await;
            let (lost, endpoint_lag): (Vec<_>, Vec<_>) =
                stats.failures.iter().partition(|failed| {
                    let at = SignedDuration::try_from(failed.at).unwrap_or_default();
                    !judge::is_endpoint_lag(
                        &writes,
                        &faults,
                        &name,
                        &failed.pod,
                        workload.load_started + at,
                    )
                });
            result.endpoint_lag_failures += endpoint_lag.len() as u64;
            let times = stats.failed() - endpoint_lag.len() as u64;
            if times > 0 {
                let details = format!("{stats}; since {}: {lost:?}", workload.load_started);
                result.findings.push(Finding {
                    times,
                    ..Finding::new(Invariant::LostRequest, &name, details)
                });
            }
            result.served.push(stats);
        }
        Ok(result)
    }

    async fn holds(&self) -> anyhow::Result<Vec<Hold>> {
        Ok(self
            .ns
            .holds()
            .await?
            .iter()
            .filter_map(Hold::read)
            .collect())
    }

    /// Finds annotations, labels and replicas that finished handovers left on pods and Deployments.
    async fn leftovers(&self) -> anyhow::Result<Vec<Finding>> {
        let mut findings = Vec::new();
        for pod in self.ns.pods("app").await? {
            let mut present = pod.pod.metadata.annotations.clone().unwrap_or_default();
            present.extend(pod.pod.metadata.labels.clone().unwrap_or_default());
            let keys = [
                "belay.dev/managed",
                "controller.kubernetes.io/pod-deletion-cost",
                "belay.dev/held",
                "belay.dev/held-annotations",
                "belay.dev/detached",
            ];
            for key in keys.into_iter().filter(|key| present.contains_key(*key)) {
                findings.push(Finding::new(
                    Invariant::Leftover,
                    &pod.name,
                    format!("the pod still has {key}"),
                ));
            }
        }
        for (web, replicas) in self.workloads() {
            let deployment = web.deployment().await?;
            let surge = deployment
                .metadata
                .annotations
                .unwrap_or_default()
                .remove("belay.dev/surge");
            let mut labels = deployment.metadata.labels.unwrap_or_default();
            let surge = surge.or(labels.remove("belay.dev/surge"));
            // No workload of a soak sets minReadySeconds itself.
            let (label, seconds) = (
                labels.remove("belay.dev/min-ready-seconds"),
                deployment.spec.min_ready_seconds,
            );
            if label.is_some() || seconds.is_some_and(|seconds| seconds > 0) {
                let details = format!(
                    "minReadySeconds {seconds:?}, label belay.dev/min-ready-seconds {label:?}"
                );
                findings.push(Finding::new(Invariant::Leftover, web.name(), details));
            }
            if surge.is_some() || deployment.spec.replicas != i32::try_from(replicas).ok() {
                let details = format!(
                    "{:?} replicas for {replicas}, surge {surge:?}",
                    deployment.spec.replicas
                );
                findings.push(Finding::new(Invariant::Leftover, web.name(), details));
            }
        }
        Ok(findings)
    }

    /// Returns the history of a pod or Deployment: its audit log entries, its holds and Belay's log lines.
    pub(super) async fn history(&self, subject: &str) -> String {
        let mut lines = vec![format!(
            "---- the history of {subject} in {}",
            self.ns.name()
        )];
        let objects = self.ns.holds().await.unwrap_or_default();
        // `subject` can also be a pod's UID.
        let hold_with_uid = objects
            .iter()
            .find(|hold| hold["spec"]["victim"]["uid"] == *subject);
        let name = hold_with_uid
            .and_then(|hold| hold["spec"]["victim"]["name"].as_str())
            .unwrap_or(subject)
            .to_owned();
        let mentions_subject = |value: &str| value.contains(&name) || value.contains(subject);
        let log = self.ns.cluster().control_plane().audit_log();
        match crate::audit::writes_since(&log, self.audit_offset, "") {
            Ok((writes, _)) => lines.extend(
                writes
                    .iter()
                    .filter(|write| {
                        write.namespace == self.ns.name() && mentions_subject(&write.name)
                    })
                    .map(format_write),
            ),
            Err(error) => lines.push(format!("{error:#}")),
        }
        lines.extend(
            objects
                .iter()
                .filter(|hold| mentions_subject(&hold.to_string()))
                .map(Value::to_string),
        );
        let logs = crate::world::Belay::in_cluster(self.ns.cluster()).logs();
        let relevant_lines = logs
            .lines()
            .filter(|line| line.contains(self.ns.name()) && mentions_subject(line));
        lines.extend(relevant_lines.map(str::to_owned));
        lines.push("----".to_owned());
        lines.join("\n")
    }
}

fn format_write(write: &crate::audit::Write) -> String {
    let crate::audit::Write {
        at,
        user,
        verb,
        resource,
        name,
        code,
        message,
        ..
    } = write;
    let spec = &write.body["spec"];
    let spec = if spec.is_null() {
        String::new()
    } else {
        format!(" {}", truncated(&spec.to_string()))
    };
    format!("{at} {user} {verb} {resource} {name} → {code} {message}{spec}")
}

/// Truncates a long text.
fn truncated(text: &str) -> String {
    const LENGTH: usize = 240;
    text.chars().take(LENGTH).collect()
}

fn web_builder<'a>(ns: &'a Namespace, name: &str, pods: &Pods) -> Web<'a> {
    let replicas = i32::try_from(pods.replicas).unwrap_or(1);
    ns.web(name)
        .replicas(replicas)
        .ready_after(pods.ready_after)
        .pre_stop(pods.pre_stop)
}

/// Creates a workload whose pods all run on the first node. Returns it with its replica count.
async fn create_colocated(
    ns: &Namespace,
    nodes: &[String],
    target: Target,
    set: &Pods,
    policy_spec: &str,
) -> anyhow::Result<(Workload, usize)> {
    let (name, pods, spec) = if target == Target::Crowded {
        let pods = Pods {
            replicas: CROWDED_REPLICAS,
            ready_after: CROWDED_READY,
            ..*set
        };
        (
            CROWDED,
            pods,
            format!("{policy_spec}\nreadinessDeadlineSeconds: {CROWDED_DEADLINE}"),
        )
    } else {
        let budget = json!({
            "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": { "name": BUDGETED },
            "spec": { "maxUnavailable": 0, "selector": { "matchLabels": { "app": BUDGETED } } },
        });
        ns.apply(&budget.to_string()).await?;
        (BUDGETED, set.clone(), policy_spec.to_owned())
    };
    for node in nodes.iter().skip(1) {
        ns.cordon(node).await?;
    }
    let web = create_protected(web_builder(ns, name, &pods), &spec).await?;
    for node in nodes.iter().skip(1) {
        ns.uncordon(node).await?;
    }
    Ok((web, pods.replicas))
}

/// Creates a Deployment and its policy, and waits until it is available and every webhook replica protects it.
async fn create_protected(web: Web<'_>, spec: &str) -> anyhow::Result<Workload> {
    let ns = web.namespace();
    let web = web.create().await?;
    ns.apply(&policy(web.name(), spec)).await?;
    web.available(SETUP_WITHIN).await?;
    ns.protected(web.name(), SETUP_WITHIN).await?;
    let pods = web.pods().await?;
    let pod = pods.first().context("the Deployment has no pods")?;
    ns.wait_for_dry_runs(&pod.name, Expected::Held, SETUP_WITHIN)
        .await?;
    Ok(web)
}
