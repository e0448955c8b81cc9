//! The eviction client, which drains and reboots all nodes, and the judge of what it observes.

use std::collections::{BTreeMap, BTreeSet};

use belay_holds::view::hold::{Outcome as HoldOutcome, Phase};
use belay_testing::after;
use belay_testing::chance::SeededRng;

use super::belay::Belay;
use super::cluster::{Cluster, Pod, Role};
use super::scenario::Scenario;

const REBOOT: i64 = 20;

/// How long the jobs of a node can delay its drain.
const JOB_WAIT: i64 = 240;

/// How long a denial can outlast its reason.
const OVERHEAD: i64 = 20;

/// How long a stranded pod waits for a job, and how far a cache can lag.
const STRANDED_WAIT: i64 = 15;
const MAX_LAG: i64 = 2;

#[derive(Default)]
pub(super) struct Outcome {
    /// The names of the pods that were evicted while they had a job.
    pub(super) lost_jobs: BTreeSet<String>,
    /// The names of the StatefulSets that had too few serving members after an eviction.
    pub(super) lost_majorities: BTreeSet<String>,
    /// The rules that this upgrade breaks, whatever happens without Belay.
    pub(super) violations: Vec<String>,
    pub(super) history: Vec<String>,
}

struct Upgrade<'a> {
    scenario: &'a Scenario,
    cluster: Cluster<'a>,
    belay: Option<Belay>,
    /// Selects the webhook replica.
    rng: SeededRng,
    /// For each StatefulSet, the last second in which a member was not serving.
    recovering_at: BTreeMap<usize, i64>,
    /// When each job ended, if it did before its eviction.
    ended_at: BTreeMap<String, i64>,
    outcome: Outcome,
}

pub(super) fn upgrade(scenario: &Scenario, has_belay: bool) -> Outcome {
    let mut upgrade = Upgrade {
        scenario,
        cluster: Cluster::new(scenario),
        belay: has_belay.then(|| Belay::new(scenario.lags)),
        rng: scenario.rng.clone(),
        recovering_at: BTreeMap::new(),
        ended_at: BTreeMap::new(),
        outcome: Outcome::default(),
    };

    let nodes: Vec<usize> = (0..scenario.nodes).collect();
    for batch in nodes.chunks(scenario.batch) {
        upgrade.drain(batch);
        upgrade.wait(REBOOT);
        for node in batch {
            upgrade.cluster.set_cordon(*node, false);
        }
    }

    upgrade.wait(OVERHEAD);
    upgrade.check_records();
    upgrade.outcome
}

impl Upgrade<'_> {
    fn wait(&mut self, seconds: i64) {
        for _ in 0..seconds {
            self.cluster.tick();
            if let Some(belay) = &mut self.belay {
                belay.tick(&mut self.cluster);
            }

            for (set, spec) in self.scenario.sets.iter().enumerate() {
                if self.serving_members(set) < spec.members.len() {
                    self.recovering_at.insert(set, self.cluster.now);
                }
            }
        }
    }

    fn serving_members(&self, set: usize) -> usize {
        self.cluster
            .members(set)
            .filter(|pod| pod.is_serving())
            .count()
    }

    fn pods_on(&self, nodes: &[usize]) -> Vec<Pod> {
        let is_on_node = |pod: &&Pod| pod.node.is_some_and(|node| nodes.contains(&node));
        self.cluster
            .pods
            .values()
            .filter(is_on_node)
            .cloned()
            .collect()
    }

    /// Requests all evictions concurrently, and repeats each until it is allowed.
    fn drain(&mut self, nodes: &[usize]) {
        for node in nodes {
            self.cluster.set_cordon(*node, true);
        }
        self.wait(1);

        let started_at = self.cluster.now;
        let mut retry_at: BTreeMap<String, i64> = BTreeMap::new();
        while !self.pods_on(nodes).is_empty() {
            let now = self.cluster.now;
            for pod in self.pods_on(nodes) {
                let is_due = retry_at.get(&pod.name).is_none_or(|at| *at <= now);
                if is_due && pod.evicted_at.is_none() {
                    let pause = self.request(&pod, now - started_at);
                    retry_at.extend(pause.map(|pause| (pod.name, now + pause)));
                }
            }
            self.wait(1);
        }
    }

    /// Requests an eviction, `elapsed` seconds into its drain. If it is denied, returns the time until the retry.
    fn request(&mut self, pod: &Pod, elapsed: i64) -> Option<i64> {
        let client = self.scenario.client;
        let replica = self.rng.below(2);
        let denial = self
            .belay
            .as_mut()
            .and_then(|belay| belay.review(&mut self.cluster, replica, &pod.name, client.user));

        let response = denial.as_ref().map_or("evicted".to_owned(), |it| {
            format!("{}: {}", it.reason, it.awaited)
        });
        self.outcome.history.push(format!(
            "{} {} on {:?}: {response}",
            self.cluster.now, pod.name, pod.node
        ));

        match denial {
            Some(denial) => {
                if let Some(violation) = self.judge_denial(pod, elapsed) {
                    self.outcome
                        .violations
                        .push(format!("{} at {}: {violation}", pod.name, self.cluster.now));
                }
                Some(denial.retry_after_seconds.map_or(client.retry, i64::from))
            }
            None => {
                self.cluster.evict(&pod.name);
                self.judge_eviction(pod, elapsed);
                None
            }
        }
    }

    /// Returns the rule that a denial breaks.
    fn judge_denial(&self, pod: &Pod, elapsed: i64) -> Option<&'static str> {
        let now = self.cluster.now;
        let client = self.scenario.client;
        if client
            .timeout
            .is_some_and(|timeout| elapsed + client.retry >= timeout)
        {
            return Some("the client gives up");
        }

        match pod.role {
            Role::Job { .. } if elapsed > JOB_WAIT + OVERHEAD => {
                Some("held beyond the node's wait")
            }
            Role::Job { .. } => match pod.ended_at {
                Some(at) => {
                    (now + client.retry > at + OVERHEAD).then_some("held long after its end")
                }
                None => self
                    .stranded_for(elapsed)
                    .is_some_and(|it| it > STRANDED_WAIT + MAX_LAG)
                    .then_some("an evicted pod needs the node back"),
            },
            Role::Member { set, .. } => {
                let since_recovery = self
                    .recovering_at
                    .get(&set)
                    .map_or(elapsed, |at| elapsed.min(now - at));
                (since_recovery > OVERHEAD).then_some("held although all members serve")
            }
            Role::Worker { .. } | Role::Neighbor(_) => Some("no rule holds such a pod"),
        }
    }

    /// Returns for how long a pod that replaces one of this drain has had no node.
    fn stranded_for(&self, elapsed: i64) -> Option<i64> {
        let pending = self.cluster.pods.values().filter(|pod| pod.node.is_none());
        let ages = pending
            .filter(|pod| matches!(pod.role, Role::Neighbor(_)))
            .map(|pod| self.cluster.now - pod.created_at);
        ages.filter(|age| *age <= elapsed).max()
    }

    fn judge_eviction(&mut self, pod: &Pod, elapsed: i64) {
        let has_job = match pod.role {
            Role::Job { .. } => pod.ended_at.is_none(),
            Role::Worker { takes_job_after } => elapsed >= takes_job_after,
            Role::Member { .. } | Role::Neighbor(_) => false,
        };
        if has_job {
            self.outcome.lost_jobs.insert(pod.name.clone());
        }
        self.ended_at
            .extend(pod.ended_at.map(|at| (pod.name.clone(), at)));

        let has_pending_pod = self.cluster.pods.values().any(|pod| pod.node.is_none());
        let could_wait =
            elapsed < JOB_WAIT && self.scenario.client.timeout.is_none() && !has_pending_pod;
        if has_job && could_wait && self.belay.is_some() {
            self.outcome
                .violations
                .push(format!("{} is evicted after only {elapsed}s", pod.name));
        }

        if let Role::Member { set, .. } = pod.role
            && pod.is_serving()
        {
            let spec = &self.scenario.sets[set];
            let required = if spec.members.len() == 2 {
                1
            } else {
                spec.members.len() / 2 + 1
            };
            if self.serving_members(set) < required {
                self.outcome.lost_majorities.insert(spec.name.clone());
            }
        }
    }

    /// Checks that each hold has ended, and that none reports a lost job as saved. A job is reported as saved if the
    /// leader could see its end before the release.
    fn check_records(&mut self) {
        for hold in self.cluster.holds.values() {
            let name = &hold.spec.victim_name;
            let is_saved = hold.status.outcome == Some(HoldOutcome::JobEnded);
            let is_wrong = if is_saved {
                self.outcome.lost_jobs.contains(name)
            } else {
                let seen_at = self.ended_at.get(name).map(|at| after(at + MAX_LAG));
                seen_at.is_some_and(|at| Some(at) < hold.status.released_at)
            };
            if hold.status.phase != Phase::Completed || is_wrong {
                self.outcome.violations.push(format!(
                    "the hold of {name} ends as {:?} {:?}",
                    hold.status.phase, hold.status.outcome
                ));
            }
        }
    }
}
