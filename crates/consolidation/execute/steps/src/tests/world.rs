//! A simulated API server, Karpenter and leader, advanced one second at a time.

use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use crate::*;
use belay_holds::view::ObjectRef;

pub(super) const SOURCES: [&str; 2] = ["n1", "n2"];

/// A fault to inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    None,
    ApiServerUnavailable,
    NeverLaunched,
    NeverInitialized,
    NoCapacity,
    NoCapacityForLastNode,
    DriverNeverStarts,
    EvictionsDenied,
    ReplacementPodUnschedulable,
    PodLandsOnSource,
    BudgetCloses,
    PodLandsOnReplacementAndBudgetCloses,
    DriftUsesBudget,
    ReplacementPodIsLate,
    PlanDeleted,
    ModeChanged,
    TaintRemoved,
    AnnotatedAndNeverInitialized,
    DeletionRefused,
    SourceRecreated,
}

/// The kind of command.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    pub(super) new_nodes: usize,
    pub(super) steers: bool,
}

impl From<bool> for Shape {
    /// A command that Karpenter drains, with or without a replacement.
    fn from(replaces: bool) -> Self {
        Self {
            new_nodes: replaces.into(),
            steers: false,
        }
    }
}

pub(super) const NEW_NODES: [&str; 2] = ["new", "new-2"];

pub(super) fn pod(name: &str, node: &str, created: Timestamp) -> PodView {
    PodView {
        object: ObjectRef {
            namespace: "shop".into(),
            ..object(name)
        },
        workload: "Deployment/web".into(),
        node: node.into(),
        is_steerable: true,
        nominated_node: String::new(),
        created,
        is_terminating: false,
        is_critical: false,
        is_unschedulable: false,
        do_not_disrupt: false,
    }
}

pub(super) fn pod_move(name: &str, to: &str) -> PodMove {
    PodMove {
        pod: format!("shop/{name}"),
        workload: "Deployment/web".into(),
        to: to.into(),
    }
}

pub(super) fn replacement(pool: &str, name: &str) -> Replacement {
    Replacement {
        node_pool: pool.into(),
        node_claim: name.into(),
        requirements: None,
    }
}

pub(super) struct World {
    pub(super) api: ObservedState,
    pub(super) events: Vec<&'static str>,
    pub(super) withdrawn: Vec<Reason>,
    pub(super) writes: usize,
    pub(super) created: usize,
    shape: Shape,
    drain: Option<Drain>,
    has_lost_node: bool,
    fault: Fault,
    /// The fault is injected after this many writes.
    fault_after: usize,
    fault_injected: bool,
    /// The leader crashes after this many writes.
    crash_after: usize,
    refusal: Option<String>,
    unavailable_until: i64,
    second: i64,
    last_write: i64,
}

pub(super) fn object(name: &str) -> ObjectRef {
    ObjectRef {
        namespace: String::new(),
        name: name.to_owned(),
        uid: format!("uid-{name}"),
        resource_version: "1".into(),
    }
}

pub(super) fn claim(name: &str, provider_id: &str) -> NodeClaimView {
    let (object, provider_id, is_launched) = (
        object(name),
        provider_id.to_owned(),
        !provider_id.is_empty(),
    );
    NodeClaimView {
        object,
        provider_id,
        is_deleting: false,
        is_initialized: is_launched,
        is_replacement: !is_launched,
    }
}

impl World {
    /// Runs a command until long after it has finished.
    pub(super) fn run(
        shape: impl Into<Shape>,
        fault: Fault,
        fault_after: usize,
        crash_after: usize,
    ) -> Self {
        let shape: Shape = shape.into();
        let pods = SOURCES
            .map(|node| pod(&format!("on-{node}"), node, Timestamp::UNIX_EPOCH))
            .into();
        let node = |name: &str| NodeView {
            name: name.into(),
            provider_id: name.into(),
            has_pods: true,
            ..NodeView::default()
        };
        let (nodes, claims) = (
            SOURCES.map(node).into(),
            SOURCES.map(|name| claim(name, name)).into(),
        );
        let mut world = Self {
            api: ObservedState {
                plan: Some(object("cluster")),
                nodes,
                claims,
                pods,
                ..ObservedState::default()
            },
            shape,
            drain: None,
            has_lost_node: false,
            events: Vec::new(),
            withdrawn: Vec::new(),
            writes: 0,
            created: 0,
            fault,
            fault_after,
            fault_injected: false,
            crash_after,
            refusal: None,
            unavailable_until: 0,
            second: 0,
            last_write: 0,
        };
        let source = |name: &str| Source {
            node: name.into(),
            node_claim: name.into(),
            uid: object(name).uid,
        };
        let sources = SOURCES.map(source).into();
        let replacements = NEW_NODES[..shape.new_nodes]
            .iter()
            .map(|name| replacement("a", name))
            .collect();
        let command = NewCommand {
            sources,
            node_pools: vec!["a".into()],
            replacements,
            moves: Vec::new(),
        };
        world.perform(begin(&object("cluster"), &[], command, world.now()));
        for second in 1..1000 {
            world.second = second;
            if second % 5 == 0 {
                world.run_karpenter();
            }
            world.run_scheduler();
            if second >= world.unavailable_until {
                world.run_leader();
            }
            // Without a record, each write is followed by at most a few rounds of Karpenter and of the cleanup.
            if world.api.execution.is_none()
                && second > world.last_write.max(world.unavailable_until) + 30
            {
                break;
            }
        }
        world
    }

    fn now(&self) -> Timestamp {
        Timestamp::UNIX_EPOCH + SignedDuration::from_secs(self.second)
    }

    fn has_fault(&self, fault: Fault) -> bool {
        self.fault_injected && self.fault == fault
    }

    fn verdict(&self, request: &ValidationRequest) -> ValidationResult {
        if self.has_fault(Fault::PodLandsOnSource) {
            return Err(Reason::NoPlace.because("a pod has no place"));
        }
        if self.has_fault(Fault::BudgetCloses)
            || self.has_fault(Fault::PodLandsOnReplacementAndBudgetCloses)
        {
            return Err(Reason::NoBudget.because("closed"));
        }
        if self.has_fault(Fault::DriverNeverStarts) && !request.started.is_empty() {
            return Ok(Validated::Waiting("node new has no CSI driver".into()));
        }
        if !request.launch.is_empty() {
            return Ok(Validated::Launch(
                request
                    .launch
                    .iter()
                    .map(|new| json!(new.node_claim))
                    .collect(),
            ));
        }
        let destinations = NEW_NODES[..self.shape.new_nodes]
            .iter()
            .chain(&["other", "other"]);
        let moves = SOURCES
            .iter()
            .zip(destinations)
            .map(|(from, to)| pod_move(&format!("on-{from}"), to))
            .collect();
        Ok(Validated::Ready {
            moves,
            savings_per_hour: None,
        })
    }

    pub(super) fn next(&self, verdict: Option<&ValidationResult>) -> Next {
        let (executes, refusal) = (!self.has_fault(Fault::ModeChanged), self.refusal.as_deref());
        next(&Input {
            observed: &self.api,
            executes,
            steers: self.shape.steers,
            refusal,
            verdict,
            now: self.now(),
        })
    }

    fn run_leader(&mut self) {
        let next = match self.next(None) {
            Next::Validate(request) => self.next(Some(&self.verdict(&request))),
            other => other,
        };
        if let Next::Write(actions) = next {
            self.perform(actions);
        }
        let now = self.now();
        if let Some(execution) = self
            .api
            .execution
            .as_ref()
            .filter(|execution| execution.is_steering(now))
        {
            let drain = self
                .drain
                .get_or_insert_with(|| Drain::new(execution, &self.api.pods, now));
            let mut actions = drain.nominations(execution, &self.api.pods, now);
            actions.extend(drain.evictions(execution, &self.api.pods, &self.api.clearance, now));
            if !actions.is_empty() {
                self.perform(actions);
            }
        }
    }

    /// Simulates kube-scheduler and the webhook. As before Kubernetes 1.35, a nomination remains after the binding.
    fn run_scheduler(&mut self) {
        let (steered, now) = (
            SteeredWorkloads::new(self.api.execution.as_slice()),
            self.now(),
        );
        let is_full = self.fault == Fault::ReplacementPodUnschedulable
            && self.api.nodes.iter().any(|it| it.is_tainted);
        for pod in self.api.pods.iter_mut().filter(|pod| pod.node.is_empty()) {
            let node = if pod.nominated_node.is_empty() {
                "elsewhere".to_owned()
            } else {
                pod.nominated_node.clone()
            };
            pod.is_unschedulable = is_full;
            let is_late = self.fault == Fault::ReplacementPodIsLate
                && now.duration_since(pod.created).as_secs() < 30;
            if !is_late && !is_full && steered.denial(pod, &node, now).is_none() {
                self.api
                    .nodes
                    .iter_mut()
                    .filter(|it| it.name == node)
                    .for_each(|it| it.has_pods = true);
                pod.node = node;
            }
        }
    }

    fn nominate(&mut self, object: &ObjectRef, node: String) {
        self.api
            .pods
            .iter_mut()
            .find(|pod| pod.object == *object)
            .unwrap()
            .nominated_node = node;
    }

    fn perform(&mut self, actions: Vec<Action>) {
        self.refusal = None;
        let is_evicting = self
            .api
            .execution
            .as_ref()
            .is_some_and(|execution| execution.evicting_since.is_some());
        let disrupts = actions
            .iter()
            .any(|action| matches!(action, Action::Evict(_) | Action::DeleteSource { .. }));
        assert!(
            !(is_evicting && disrupts) || self.api.clearance == Clearance::Granted,
            "{actions:?} despite {:?}",
            self.fault
        );
        for action in actions {
            if let Action::Event(event) = &action {
                self.events.push(event.reason);
                continue;
            }
            if self.second < self.unavailable_until || !self.write(action) {
                return;
            }
            (self.writes, self.last_write) = (self.writes + 1, self.second);
            if self.writes == self.fault_after {
                self.inject_fault();
            }
            if self.writes == self.crash_after {
                self.unavailable_until = self.unavailable_until.max(self.second + 20);
                self.drain = None;
                return;
            }
        }
    }

    fn inject_fault(&mut self) {
        self.fault_injected = true;
        match self.fault {
            Fault::ApiServerUnavailable => self.unavailable_until = self.second + 400,
            Fault::BudgetCloses => {
                self.api.clearance = Clearance::Revoked(Reason::NoBudget.because("closed"));
            }
            Fault::DriftUsesBudget => {
                (self.api.clearance, self.api.paused_since) =
                    (Clearance::Paused("in use".into()), Some(self.now()));
            }
            Fault::PlanDeleted => (self.api.plan, self.api.execution) = (None, None),
            Fault::TaintRemoved => self.update_node("n1", |node| node.is_tainted = false),
            Fault::AnnotatedAndNeverInitialized => {
                self.update_node("n2", |node| node.do_not_disrupt = true);
            }
            Fault::SourceRecreated => {
                if let Some(claim) = self
                    .api
                    .claims
                    .iter_mut()
                    .find(|claim| claim.object.name == "n2")
                {
                    claim.object.uid = "successor".into();
                }
            }
            _ => {}
        }
    }

    fn update_node(&mut self, name: &str, change: impl Fn(&mut NodeView)) {
        self.api
            .nodes
            .iter_mut()
            .filter(|node| node.name == name)
            .for_each(change);
    }

    /// Returns false if the API server rejects the write.
    fn write(&mut self, action: Action) -> bool {
        match action {
            Action::Record {
                plan, execution, ..
            } => {
                let Some(stored) = self.api.plan.as_mut().filter(|stored| **stored == plan) else {
                    return false;
                };
                stored.resource_version.push('+');
                self.withdrawn.extend(
                    execution
                        .iter()
                        .flat_map(|recorded| &recorded.withdrawal)
                        .map(|withdrawal| withdrawal.reason),
                );
                self.api.execution = execution;
            }
            Action::Taint { node, .. } => self.update_node(&node, |node| node.is_tainted = true),
            Action::Untaint { node } => {
                self.update_node(&node, |node| {
                    (node.is_tainted, node.is_excluded) = (false, false);
                });
            }
            Action::UnlabelNode(node) => {
                self.update_node(&node, |node| node.is_replacement = false);
            }
            Action::CreateNodeClaim(name) => {
                self.created += 1;
                self.api.claims.push(claim(name.as_str().unwrap(), ""));
            }
            Action::UnlabelNodeClaim(name) => {
                self.api
                    .claims
                    .iter_mut()
                    .find(|claim| claim.object.name == name)
                    .unwrap()
                    .is_replacement = false;
            }
            Action::DeleteSource { .. } if self.has_fault(Fault::DeletionRefused) => {
                self.refusal = Some("denied".into());
                return false;
            }
            Action::DeleteSource { uid, .. } => {
                assert!(
                    self.api.pods.iter().all(|pod| !pod.node.is_empty()),
                    "a node was deleted while an evicted pod had no place"
                );
                let has_started = self
                    .api
                    .claims
                    .iter()
                    .any(|claim| claim.is_replacement && claim.is_initialized);
                assert!(
                    self.created == 0 || has_started,
                    "a node was deleted before its replacement had started"
                );
                self.api
                    .claims
                    .iter_mut()
                    .filter(|claim| claim.object.uid == uid)
                    .for_each(|claim| claim.is_deleting = true);
            }
            Action::DeleteReplacement(object) => {
                let is_used = self
                    .api
                    .nodes
                    .iter()
                    .any(|node| node.provider_id == object.name && node.has_pods);
                assert!(!is_used, "a replacement with pods was deleted");
                self.api
                    .claims
                    .iter_mut()
                    .find(|claim| claim.object == object)
                    .unwrap()
                    .is_deleting = true;
            }
            Action::Evict(_) if self.fault == Fault::EvictionsDenied => return false,
            Action::Evict(object) => {
                self.api.pods.retain(|pod| pod.object != object);
                self.api
                    .pods
                    .push(pod(&format!("after-{}", object.name), "", self.now()));
            }
            Action::Nominate { pod, node } => self.nominate(&pod, node),
            Action::ClearNomination(pod) => self.nominate(&pod, String::new()),
            Action::ExcludeFromLoadBalancers { node } => {
                self.update_node(&node, |node| node.is_excluded = node.is_tainted);
            }
            Action::Event(_) => {}
        }
        true
    }

    /// Simulates Karpenter: launches, initializes and drains nodes, and removes empty nodes without `do-not-disrupt`.
    fn run_karpenter(&mut self) {
        let (fault, gets_pod) = (
            self.fault,
            self.has_fault(Fault::PodLandsOnReplacementAndBudgetCloses),
        );
        let ObservedState { nodes, claims, .. } = &mut self.api;
        let pods_move = claims
            .iter()
            .any(|claim| claim.is_deleting && !claim.is_replacement);
        claims.retain(|claim| {
            !(claim.is_deleting || (claim.is_replacement && fault == Fault::NoCapacity))
        });
        if fault == Fault::NoCapacityForLastNode
            && self.created == self.shape.new_nodes
            && !self.has_lost_node
        {
            self.has_lost_node = claims.pop_if(|claim| claim.is_replacement).is_some();
        }
        let mut names = NEW_NODES.into_iter();
        for claim in claims
            .iter_mut()
            .filter(|claim| fault != Fault::NeverLaunched && !claim.is_initialized)
        {
            if claim.provider_id.is_empty() {
                claim.provider_id.clone_from(&claim.object.name);
                let (name, provider_id) =
                    (names.next().unwrap().to_owned(), claim.provider_id.clone());
                nodes.push(NodeView {
                    name,
                    provider_id,
                    is_replacement: true,
                    ..NodeView::default()
                });
            } else {
                claim.is_initialized = !matches!(
                    fault,
                    Fault::NeverInitialized | Fault::AnnotatedAndNeverInitialized
                );
            }
        }
        for node in &mut *nodes {
            node.has_pods |= pods_move || gets_pod;
        }
        let is_empty = |id: &str| {
            nodes
                .iter()
                .any(|node| node.provider_id == id && !node.has_pods && !node.is_replacement)
        };
        claims.retain(|claim| !is_empty(&claim.provider_id));
        nodes.retain(|node| {
            claims
                .iter()
                .any(|claim| claim.provider_id == node.provider_id)
        });
    }

    pub(super) fn nodes(&self) -> Vec<&str> {
        self.api.nodes.iter().map(|node| &*node.name).collect()
    }
}
