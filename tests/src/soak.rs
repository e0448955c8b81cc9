//! `cargo xtask soak`: runs any number of drains while killing parts of Belay and the control plane, and counts
//! invariant violations.
//!
//! kubectl drains several namespaces concurrently, node by node. Each namespace has a one-replica Deployment with a
//! Restart handover, a Deployment of two or three replicas with a Scale handover, and busy pods. Some also have a
//! Deployment whose replacement pod misses the deadline. The first two receive requests throughout. A seed determines
//! the schedule ([`plan`]). Results come from the audit log and from watches ([`judge`]), not from Belay's own reports.
//!
//! Unless [`WebhookEntries`] specifies otherwise, the webhook uses `failurePolicy: Fail`. With the chart's `Ignore`, an
//! eviction that reaches a killed replica fails open, and the resulting damage would have to be separated from Belay's
//! bugs. With `Fail`, the eviction returns an error and the drain restarts. Belay has then allowed every eviction, so
//! all violation counts must be 0. One kind of failed request is attributed to Kubernetes, based on evidence: the pod
//! was terminating, and the control plane was down before it could remove the pod from its Service
//! ([`judge::is_endpoint_lag`]).

mod chaos;
mod drain;
mod judge;
mod plan;
mod rest;
mod scene;
mod setback;
mod tally;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use anyhow::Context as _;
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::time::{Instant, MissedTickBehavior};

use crate::control_plane::Options;
use crate::world::{Belay, Cluster};
use chaos::Chaos;
use judge::{Finding, Law};
use scene::Scene;

pub use tally::Tally;

/// Interval between progress lines.
const TOLD_EVERY: Duration = Duration::from_secs(30);

/// Timeout for Belay to become fully available after installation.
const WHOLE_WITHIN: Duration = Duration::from_mins(2);

/// The parameters of a soak run.
#[derive(Debug, Clone)]
pub struct Soak {
    /// Number of drains.
    pub drains: usize,
    /// The seed from which the plan is generated.
    pub seed: u64,
    /// Number of namespaces that are drained concurrently.
    pub parallel: usize,
    pub entries: Entries,
}

/// The configuration of the eviction webhook's entries. With `Ignore`, the only injected fault kills one webhook
/// replica, and probe evictions are sent throughout to count how many fail open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entries {
    /// One entry with `failurePolicy: Fail`.
    Fail,
    /// One entry with `failurePolicy: Ignore`.
    Ignore,
    /// The `Ignore` entry and two standby entries, which is the chart's default.
    Standby,
}

impl Entries {
    fn count(self) -> usize {
        if self == Self::Standby { 3 } else { 1 }
    }
}

/// The nonexistent pod that probe evictions target under `Ignore`, and the interval between probes.
const PROBE: &str = "soak-probe";
const PROBE_EVERY: Duration = Duration::from_millis(50);

/// Runs the soak test and blocks until it ends. `tell` receives each line of output. When `stop` completes, running
/// drains are finished and no new ones start.
///
/// # Errors
/// If the cluster cannot be started or stops working. Belay's invariant violations are counted, not returned as errors.
pub fn run(soak: &Soak, tell: &dyn Fn(&str), stop: impl Future<Output = ()>) -> anyhow::Result<Tally> {
    let cluster = Cluster::start(Options::default())?;
    cluster.block_on(async {
        tokio::select! {
            tally = Run::begin(&cluster, soak, tell).await?.go(stop) => tally,
            problem = cluster.control_plane().problems().any() => Err(anyhow::anyhow!(problem)),
        }
    })
}

/// Returns the Helm values. Leader election timeouts are scaled down proportionally, to get more leader changes.
fn values(entries: Entries) -> Value {
    let eviction = match entries {
        Entries::Fail => json!({ "failurePolicy": "Fail" }),
        Entries::Ignore => json!({ "standby": "Never" }),
        Entries::Standby => json!({}),
    };
    let election = json!({ "leaseDuration": "6s", "renewDeadline": "4s", "retryPeriod": "1s" });
    let doing = scene::DOING;
    let works = format!("has(pod.metadata.labels.{doing}) && pod.metadata.labels.{doing} == 'work'");
    let worker = json!({
        "name": "soak",
        "podSelector": { "matchLabels": { scene::RULE: "true" } },
        "states": [{ "state": "Busy", "when": works }],
        "idleDebounce": "1s",
    });
    json!({
        // Debug logs let an evicted pod's history show the reason for each eviction response.
        "logLevel": "info,belay::webhook=debug",
        "controller": { "leaderElection": election },
        "admission": { "eviction": eviction },
        "evictionHold": { "scale": { "abandonAfter": format!("{}s", setback::ABANDON_AFTER.as_secs()) } },
        "busyHints": { "enabled": true, "rules": [worker] },
    })
}

/// A soak run in progress.
struct Run<'a> {
    cluster: &'a Cluster,
    belay: Belay,
    soak: &'a Soak,
    tell: &'a dyn Fn(&str),
    chaos: Chaos,
    began: Instant,
    waiting: RefCell<VecDeque<plan::Scene>>,
    /// Whether to stop starting new drains and faults.
    stopped: Cell<bool>,
    tally: RefCell<Tally>,
}

impl<'a> Run<'a> {
    async fn begin(cluster: &'a Cluster, soak: &'a Soak, tell: &'a dyn Fn(&str)) -> anyhow::Result<Self> {
        let belay = cluster.install_belay(values(soak.entries)).await?;
        belay.whole(WHOLE_WITHIN).await?;
        let tally = Tally { seed: soak.seed, planned: soak.drains, parallel: soak.parallel, ..Tally::default() };
        Ok(Self {
            cluster,
            soak,
            tell,
            chaos: Chaos::new(cluster, &belay),
            belay,
            began: Instant::now(),
            waiting: RefCell::new(plan::scenes(soak.seed, soak.drains).into()),
            stopped: Cell::new(false),
            tally: RefCell::new(tally),
        })
    }

    async fn go(self, stop: impl Future<Output = ()>) -> anyhow::Result<Tally> {
        let before = rest::memory(&self.belay).await?;
        let lanes = async {
            let lanes = (0..self.soak.parallel.max(1)).map(|_| self.lane());
            let ended = join_all(lanes).await;
            // No more faults from here on.
            self.stopped.set(true);
            ended.into_iter().collect::<anyhow::Result<Vec<()>>>()
        };
        let stop = async {
            stop.await;
            self.tally.borrow_mut().interrupted = true;
            self.stopped.set(true);
            (self.tell)("stopping: waiting for running drains, then reporting the results");
            std::future::pending::<()>().await;
        };
        let done = async {
            let (lanes, ()) = tokio::join!(lanes, self.faults());
            lanes
        };
        tokio::select! {
            ended = done => ended.map(drop)?,
            () = stop => {}
            () = self.tell_progress() => {}
            () = self.probe(), if self.soak.entries != Entries::Fail => {}
        }
        if self.soak.entries != Entries::Fail {
            let mut probes = self.cluster.writes_by("")?;
            probes.retain(|write| write.name == PROBE);
            self.tally.borrow_mut().probes =
                Some((probes.len(), judge::failed_open(&probes, self.soak.entries.count()).len()));
        }
        (self.tell)("all drains are done; checking Belay in steady state");
        for finding in rest::writes(self.cluster).await? {
            self.found(&finding);
        }
        let after = rest::memory(&self.belay).await?;
        let mut tally = self.tally.into_inner();
        tally.memory = before.into_iter().zip(after).map(|((name, start), (_, end))| (name, start, end)).collect();
        tally.took = self.began.elapsed();
        Ok(tally)
    }

    async fn probe(&self) {
        let pods: kube::Api<k8s_openapi::api::core::v1::Pod> = kube::Api::namespaced(self.cluster.client(), "default");
        let mut ticks = tokio::time::interval(PROBE_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            ticks.tick().await;
            // The result is read from the audit log.
            let _ = pods.evict(PROBE, &kube::api::EvictParams::default()).await;
        }
    }

    /// Sets up and runs scenes one after another.
    async fn lane(&self) -> anyhow::Result<()> {
        while !self.stopped.get() {
            let Some(plan) = self.waiting.borrow_mut().pop_front() else { break };
            let scene = {
                let _quiet = self.chaos.quiet.read().await;
                Scene::set(self.cluster, plan).await.context("cannot set up a scene")?
            };
            self.play(scene).await?;
        }
        Ok(())
    }

    async fn play(&self, mut scene: Scene) -> anyhow::Result<()> {
        self.tally.borrow_mut().scenes += 1;
        for (turn, drain) in scene.drains().iter().enumerate() {
            if self.stopped.get() {
                break;
            }
            match scene.drain(turn, drain, &self.chaos, self.tell).await {
                Ok(drained) => {
                    let mut tally = self.tally.borrow_mut();
                    tally.drained_one(drain.target, drained.took);
                    if let Some(setback) = drain.setback {
                        *tally.setbacks.entry(setback.word()).or_default() += 1;
                    }
                    drained.early.iter().for_each(|early| *tally.tries.entry(early.word()).or_default() += 1);
                }
                Err(error) => {
                    let finding = Finding::of(Law::Unended, scene.ns.name(), format!("{drain:?}: {error:#}"));
                    self.found(&finding);
                    (self.tell)(&self.cluster.report(scene.ns.name()).await);
                    break;
                }
            }
        }
        let _quiet = self.chaos.quiet.read().await;
        let judged = scene.judged(&self.chaos, self.soak.entries.count()).await?;
        for finding in &judged.findings {
            self.found(finding);
            (self.tell)(&scene.history(&finding.about).await);
        }
        {
            let mut tally = self.tally.borrow_mut();
            judged.served.iter().for_each(|served| tally.served(served));
            tally.of_endpoints += judged.of_endpoints;
            tally.asked(judged.evictions);
            for outcome in judged.outcomes {
                *tally.outcomes.entry(outcome).or_default() += 1;
            }
        }
        // Keep the last scenes, so that the steady-state check has objects to observe.
        if !self.waiting.borrow().is_empty() {
            scene.ns.clean_up().await;
        }
        Ok(())
    }

    /// Injects faults one after another until the drains end. Always waits for recovery from the current fault.
    async fn faults(&self) {
        let counts = |fault: &plan::Fault| self.soak.entries == Entries::Fail || fault.kind == plan::Kind::Replica;
        for fault in plan::Faults::of_seed(self.soak.seed).filter(counts) {
            if self.stopped.get() {
                break;
            }
            let struck = self.chaos.strike(&fault).await;
            *self.tally.borrow_mut().faults.entry(fault.kind.word()).or_default() += 1;
            if let Err(error) = struck {
                self.found(&Finding::of(Law::Unended, "belay", format!("{fault:?}: {error:#}")));
                (self.tell)(&self.cluster.report("belay-system").await);
                // The cluster's state no longer matches the plan.
                self.stopped.set(true);
            }
        }
    }

    fn found(&self, finding: &Finding) {
        (self.tell)(&format!("VIOLATION: {} ({}): {}", finding.law, finding.about, finding.what));
        self.tally.borrow_mut().found(finding);
    }

    async fn tell_progress(&self) {
        let mut ticks = tokio::time::interval(TOLD_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            ticks.tick().await;
            self.tally.borrow_mut().took = self.began.elapsed();
            let line = self.tally.borrow().progress();
            (self.tell)(&line);
        }
    }
}
