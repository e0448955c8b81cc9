//! Runs a scenario second by second, and measures its outcome.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use belay_kube_rules::taints;
use belay_testing::after;

use super::belay::Belay;
use super::client::{NodeDrain, State};
use super::lock::Lock;
use super::members::{self, Member};
use super::scenario::{Capacity, Change, Client, Interruption, Scenario};
use crate::node_removal::{NodeRemoval, Signals, evaluate_signals};
use crate::testing::cluster::{Api, NODES};
use crate::view::{NodeTraits, NodeView, PodView, Starting, Startup, TemplateView};

/// When the simulation starts and ends, relative to the start of the drain. It outlasts the timeouts of two holds.
const FIRST_SECOND: i64 = -90;
const LAST_SECOND: i64 = 1500;

/// How long an autoscaler needs to add capacity.
pub(super) const LAUNCH: i64 = 45;

/// What one side's workloads and its client have suffered, in seconds.
#[derive(Clone, Debug, Default)]
pub(super) struct Outcome {
    /// How long the Deployment had no ready pod that was not terminating.
    pub(super) outage: i64,
    /// How long each member of the StatefulSet was not ready.
    pub(super) member_outages: Vec<i64>,
    /// A member was unschedulable.
    pub(super) was_member_stranded: bool,
    /// The most of its shutdown that a pod lost, because its node terminated.
    pub(super) lost_shutdown: i64,
    /// `None` if the drain of `node-1` failed or never ended.
    pub(super) duration: Option<i64>,
}

pub(super) struct Drain<'a> {
    pub(super) scenario: &'a Scenario,
    pub(super) time: i64,
    pub(super) api: Api,
    pub(super) members: Vec<Member>,
    /// When an autoscaler's new capacity is ready.
    pub(super) launch_ends_at: Option<i64>,
    /// How many pods the namespace can have.
    pub(super) quota: Option<usize>,
    /// How many pods each node can run. A node without an entry has no limit.
    capacity: BTreeMap<&'static str, usize>,
    lock: Lock,
    clients: Vec<NodeDrain>,
    pub(super) belay: Option<Belay>,
    /// The UIDs of the pods whose next eviction is denied, although Belay is not installed.
    denied_once: BTreeSet<Arc<str>>,
    pub(super) outcome: Outcome,
    log: Vec<(i64, String)>,
}

impl<'a> Drain<'a> {
    pub(super) fn plain(scenario: &'a Scenario) -> Self {
        let member_count = scenario.neighbor.map_or(0, |neighbor| neighbor.members);
        let api = running_deployment(scenario);
        let pod_count = api.pods.len() + member_count;

        let mut drain = Self {
            scenario,
            time: FIRST_SECOND,
            lock: Lock::held_by(&api.pods[0]),
            api,
            members: vec![Member::bound(NODES[0], -3600); member_count],
            launch_ends_at: None,
            quota: scenario.spare_quota.map(|spare| pod_count + spare),
            capacity: BTreeMap::new(),
            clients: Vec::new(),
            belay: None,
            denied_once: BTreeSet::new(),
            outcome: Outcome {
                member_outages: vec![0; member_count],
                ..Outcome::default()
            },
            log: Vec::new(),
        };
        drain.limit_capacity();
        drain
    }

    /// Returns a plain drain in which a client that retries needs two requests for each pod of the Deployment.
    pub(super) fn with_one_denial(scenario: &'a Scenario) -> Self {
        let mut drain = Self::plain(scenario);
        let pods = drain.api.pods.iter();
        drain.denied_once = pods.map(|pod| Arc::clone(&pod.view.uid)).collect();
        if scenario.client == Client::Ansible {
            let on_first_node = drain.running_pods_on(NODES[0]);
            drain.denied_once.retain(|uid| !on_first_node.contains(uid));
        }
        drain
    }

    pub(super) fn with_belay(scenario: &'a Scenario) -> Self {
        let mut drain = Self::plain(scenario);
        drain.belay = Some(Belay::new(scenario, &drain.api));
        drain
    }

    fn limit_capacity(&mut self) {
        let free_pods = match self.scenario.capacity {
            Capacity::Plenty => return,
            Capacity::AllCordoned => return self.api.cordoned.extend(&NODES[1..]),
            Capacity::OnePod => [0, 0, 1],
            Capacity::Full => [0, 0, 0],
        };
        for (node, free) in NODES.into_iter().zip(free_pods) {
            self.capacity.insert(node, self.pods_on(node) + free);
        }
    }

    pub(super) fn run(mut self) -> Self {
        let changes_at = self.scenario.concurrent.map_or(0, |(_, at)| at);
        self.time = changes_at.min(0);

        while self.time < LAST_SECOND && !(self.time > changes_at.max(0) && self.is_settled()) {
            self.start_what_is_due();
            let mut clients = std::mem::take(&mut self.clients);
            for client in &mut clients {
                client.step(&mut self);
            }
            self.clients = clients;

            self.run_controller();
            self.run_kubernetes();
            self.run_controller();

            self.measure();
            self.time += 1;
        }

        let client = self.clients.iter().find(|client| client.node == NODES[0]);
        if let Some(State::Drained { at }) = client.map(|client| client.state) {
            self.outcome.duration = Some(at);
        }
        self
    }

    /// Returns whether nothing that the outcome measures can change any more.
    fn is_settled(&self) -> bool {
        let is_drained = |client: &NodeDrain| matches!(client.state, State::Drained { .. });
        let serves = |pod: &PodView| pod.ready_since.is_some() && !pod.terminating;
        self.clients.iter().all(is_drained)
            && self.api.deployment.is_rolled_out()
            && self.api.pods.iter().all(|pod| serves(&pod.view))
            && self.members.iter().all(|member| member.is_ready(self.time))
    }

    fn start_what_is_due(&mut self) {
        if self.time == 0 {
            self.start_drain();
        }
        if let Some((change, at)) = self.scenario.concurrent
            && at == self.time
        {
            self.apply_change(change);
        }
        if self.scenario.interruption.map(Interruption::notice) == Some(self.time) {
            self.terminate_node();
        }
    }

    fn start_drain(&mut self) {
        let Scenario {
            client,
            interruption,
            ..
        } = *self.scenario;
        let taint = match (client, interruption) {
            (Client::Karpenter, _) => Some(taints::DISRUPTED),
            (Client::ClusterAutoscaler, _) => Some(taints::TO_BE_DELETED),
            (_, Some(Interruption::Tainted)) => Some("aws-node-termination-handler/spot-itn"),
            (_, Some(Interruption::Short)) => Some("aks-node-termination-handler/preempt"),
            _ => None,
        };
        let node = NodeView {
            unschedulable: !client.is_autoscaler(),
            taints: taint.into_iter().map(Into::into).collect(),
            traits: NodeTraits {
                is_aws_spot: interruption.is_some_and(|it| it != Interruption::Short),
                is_in_node_group: client.is_autoscaler(),
                cordon_manager: Some(client.field_manager().into()),
            },
            ..NodeView::default()
        };

        let signals = evaluate_signals(&node, &Signals::default()).expect("the node has a signal");
        self.api.removal = Some(NodeRemoval::observe(None, signals, after(0)));
        self.api.cordoned.insert(NODES[0]);
        self.clients.push(NodeDrain::start(NODES[0], client, 0));
    }

    fn apply_change(&mut self, change: Change) {
        match change {
            Change::Rollout | Change::FailingRollout => self.api.release += 1,
            Change::ScaleDown => {
                self.api.deployment.replicas = self.scenario.final_replicas();
            }
            Change::SecondDrain => {
                self.api.cordoned.insert(NODES[1]);
                let client = NodeDrain::start(NODES[1], Client::Kubectl, self.time);
                return self.clients.push(client);
            }
        }
        self.api.deployment.generation += 1;
        self.api.deployment_written();
    }

    /// Stops the machine of `node-1`. A new machine with the same volumes replaces it like a rebooted one.
    fn terminate_node(&mut self) {
        let shutdown = self.scenario.shutdown();
        for pod in &mut self.api.pods {
            if pod.view.node.as_deref() == Some(NODES[0]) {
                let lost = pod.gone_at.map_or(shutdown, |at| at - self.time);
                self.outcome.lost_shutdown = self.outcome.lost_shutdown.max(lost);
                pod.view.terminating = true;
                pod.gone_at = Some(self.time);
            }
        }
        self.note("node-1 terminates".to_owned());
    }

    pub(super) fn uncordon(&mut self, node: &'static str) {
        let is_replaced = node == NODES[0] && self.scenario.interruption.is_some();
        if is_replaced {
            return;
        }

        self.api.cordoned.remove(node);
        if node == NODES[0] {
            self.api.removal = None;
        }
        self.note(format!("{node} returns"));
    }

    /// Counts the node's pods of both workloads, including terminating ones.
    pub(super) fn pods_on(&self, node: &str) -> usize {
        self.api.pods_on(node) + self.members_on(node)
    }

    fn members_on(&self, node: &str) -> usize {
        let members = self.members.iter();
        members.filter(|member| member.node() == Some(node)).count()
    }

    /// Counts the members that exist, and therefore use quota.
    fn existing_members(&self) -> usize {
        let members = self.members.iter();
        members.filter(|member| **member != Member::Missing).count()
    }

    /// Returns the UIDs of the Deployment's pods on a node that are not terminating.
    pub(super) fn running_pods_on(&self, node: &str) -> Vec<Arc<str>> {
        let pods = self.api.pods.iter().map(|pod| &pod.view);
        pods.filter(|pod| !pod.terminating && pod.node.as_deref() == Some(node))
            .map(|pod| Arc::clone(&pod.uid))
            .collect()
    }

    pub(super) fn evict_members(&mut self, node: &str) {
        for member in &mut self.members {
            if member.node() == Some(node) {
                member.evict(self.time);
            }
        }
    }

    /// Posts an eviction, which the webhook and then the budget must allow. Returns whether the pod is terminating.
    pub(super) fn evict(&mut self, uid: &str, user: &str) -> bool {
        let Some(index) = self.api.find(uid) else {
            return true;
        };
        if self.api.pods[index].view.terminating {
            return true;
        }
        if self.denied_once.remove(uid)
            || !self.webhook_allows(index, user)
            || self.budget_denies(index)
        {
            return false;
        }

        self.api.pods[index].view.shutdown.is_evicted = true;
        self.api.terminate(index, self.time);
        self.note(format!("{user} evicts {uid}"));
        true
    }

    /// Applies `minAvailable` with the default policy for unhealthy pods (`pkg/registry/core/pod/storage/eviction.go`).
    pub(super) fn budget_denies(&self, index: usize) -> bool {
        let pod = &self.api.pods[index].view;
        let healthy = self.api.pods.iter().filter(|pod| is_endpoint(&pod.view));
        let remaining = healthy.count() - usize::from(is_endpoint(pod));
        // With `maxUnavailable: 1`, a single replica's budget allows no eviction while no pod is healthy.
        let is_exhausted = self.scenario.is_locked() && remaining == 0 && !is_endpoint(pod);
        pod.node.is_some() && (remaining < self.scenario.min_available() || is_exhausted)
    }

    fn run_kubernetes(&mut self) {
        let time = self.time;
        members::remove_stopped(&mut self.members, time);
        self.run_autoscaler();

        // A StatefulSet reacts to a deletion immediately, while a ReplicaSet retries a rejected pod with a backoff.
        let used_quota = self.api.pods.len() + self.existing_members();
        if self.quota.is_none_or(|quota| used_quota < quota) {
            members::create_next(&mut self.members, time);
        }

        let members = self.existing_members();
        self.api.pod_quota = self.quota.map(|quota| quota.saturating_sub(members));
        self.api.roll_out();
        self.api.replicate(time, None);

        self.api.pod_limits = self
            .capacity
            .iter()
            .map(|(node, limit)| (*node, limit.saturating_sub(self.members_on(node))))
            .collect();
        self.set_startups();
        self.stop_crashed_pods();
        self.api.run_pods(time);
        self.report_startups();
        self.schedule_members();

        self.api.replicate(time, None);
        self.api.roll_out();
    }

    fn run_autoscaler(&mut self) {
        if !self.scenario.client.is_autoscaler() || self.time < 0 {
            return;
        }
        if self.launch_ends_at == Some(self.time) {
            self.capacity.remove(NODES[2]);
            self.api.cordoned.remove(NODES[2]);
        }

        let has_pending_pod = self.api.pods.iter().any(|pod| pod.view.unschedulable);
        if has_pending_pod || self.stranded_since().is_some() {
            self.launch_ends_at.get_or_insert(self.time + LAUNCH);
        }
    }

    /// Returns whether the pod's containers crash.
    fn crashes(&self, pod: &PodView) -> bool {
        let is_of_rollout = pod
            .template_hash
            .as_deref()
            .is_some_and(|hash| hash.starts_with("r2"));
        self.scenario.startup.crashes
            || (self.scenario.is_locked() && !self.lock.is_held_by(pod))
            || (is_of_rollout && self.scenario.change() == Some(Change::FailingRollout))
    }

    fn set_startups(&mut self) {
        let has_dependency = self.scenario.neighbor.is_some_and(|it| it.is_dependency);
        let is_blocked = has_dependency && !self.members[0].is_ready(self.time);

        let mut seconds = self.scenario.startup.seconds;
        if self.scenario.is_locked() {
            self.lock.update(&self.api.pods, self.time);
            seconds += self.lock.awaited_for();
        }

        for index in 0..self.api.pods.len() {
            let can_start = !is_blocked && !self.crashes(&self.api.pods[index].view);
            self.api.pods[index].startup = can_start.then_some(seconds);
        }
    }

    /// A pod without a running container needs no grace period.
    fn stop_crashed_pods(&mut self) {
        for pod in &mut self.api.pods {
            if pod.view.terminating && pod.view.problem.is_some() {
                pod.gone_at = Some(self.time);
            }
        }
    }

    /// Updates what the status of each new pod shows of its start.
    fn report_startups(&mut self) {
        for index in 0..self.api.pods.len() {
            let crashes = self.crashes(&self.api.pods[index].view);
            let pod = &mut self.api.pods[index];
            if matches!(pod.view.startup, Startup::Took(_)) || pod.view.node.is_none() {
                continue;
            }

            if pod.view.ready_since.is_some() {
                pod.view.startup = Startup::Took((self.time - pod.bound_at) as u32);
                pod.view.unready_since = None;
                pod.view.problem = None;
            } else {
                pod.view.unready_since = Some(after(pod.bound_at));
                pod.view.problem = crashes.then(|| "CrashLoopBackOff".into());
                pod.view.startup = Startup::Underway(Box::new(Starting {
                    since: after(pod.bound_at),
                    is_failing: crashes,
                    is_backing_off: crashes,
                    ..Starting::default()
                }));
            }
        }
    }

    fn schedule_members(&mut self) {
        let is_pinned = self.scenario.neighbor.is_some_and(|it| it.is_pinned);
        let nodes: &[&'static str] = if is_pinned {
            &[NODES[0]]
        } else {
            &[NODES[2], NODES[0], NODES[1]]
        };

        for index in 0..self.members.len() {
            if !matches!(self.members[index], Member::Unschedulable { .. }) {
                continue;
            }
            let fits = |node: &&&str| {
                let limit = self.capacity.get(**node).copied().unwrap_or(usize::MAX);
                !self.api.cordoned.contains(**node) && self.pods_on(node) < limit
            };
            if let Some(node) = nodes.iter().find(fits) {
                self.members[index] = Member::bound(node, self.time);
            }
        }
    }

    /// Returns since when a member has been unschedulable.
    pub(super) fn stranded_since(&self) -> Option<i64> {
        self.members.iter().find_map(|member| match member {
            Member::Unschedulable { since } => Some(*since),
            _ => None,
        })
    }

    fn measure(&mut self) {
        if !self.api.pods.iter().any(|pod| is_endpoint(&pod.view)) {
            self.outcome.outage += 1;
        }
        for (member, outage) in self.members.iter().zip(&mut self.outcome.member_outages) {
            *outage += i64::from(!member.is_ready(self.time));
        }
        self.outcome.was_member_stranded |= self.stranded_since().is_some();
    }

    pub(super) fn note(&mut self, event: String) {
        self.log.push((self.time, event));
    }
}

/// Returns whether the Deployment's Service sends requests to the pod.
fn is_endpoint(pod: &PodView) -> bool {
    pod.ready_since.is_some() && !pod.terminating && pod.shutdown.made_unready_second == 0
}

/// Returns a Deployment whose pods have been ready for a long time.
fn running_deployment(scenario: &Scenario) -> Api {
    let Scenario {
        workload, startup, ..
    } = *scenario;

    let mut api = Api::new(workload.min_ready as i32, scenario.shutdown());
    api.deployment.replicas = workload.replicas;
    api.deployment.template = TemplateView {
        lacks_pre_stop_hook: !workload.has_pre_stop_hook,
        has_pre_stop_hook: workload.has_pre_stop_hook,
        grace_period_seconds: Some(workload.grace_period),
        declared_startup_seconds: u32::from(startup.is_declared) * 2 * startup.seconds as u32,
        ..TemplateView::default()
    };

    if workload.is_on_one_node {
        api.cordoned.extend(&NODES[1..]);
    }
    for time in [-7200, -7199, -7198, -3600, -3599] {
        api.roll_out();
        api.replicate(time, Some(0));
        api.run_pods(time);
    }
    api.cordoned.clear();

    let time_to_ready = if startup.has_flapped {
        1800
    } else {
        startup.seconds
    };
    for pod in &mut api.pods {
        pod.view.startup = Startup::Took(time_to_ready as u32);
        pod.view.shutdown.grace_seconds = workload.grace_period as u32;
    }
    api
}

impl fmt::Display for Drain<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:?}", self.outcome)?;
        for (time, event) in &self.log {
            writeln!(f, "{time:>6} {event}")?;
        }
        Ok(())
    }
}
