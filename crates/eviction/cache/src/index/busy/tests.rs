//! Tests for busy pod queries, and for which pods a change enqueues.

mod answers;
mod properties;
mod touches;

use belay_holds::view::hold::{HoldSpec, HoldStatus, HoldTrigger, WorkloadRef};
use belay_holds::view::{PodPhase, PodView, ScaleDownMark};
use serde_json::json;

use super::super::{Dirty, IndexSink, WorkloadKey};
use super::*;
use crate::testing;
use belay_client::watch::Sink as _;

/// One rule of each shape: a namespaced owner with linked pods, an indirect owner, a cluster-scoped owner, no owner.
const RULES: &str = "
- name: runner
  podSelector: {matchLabels: {rule: runner}}
  owner: {group: ci.example, kind: Runner}
  linkedPods: {labelKey: job-of}
  states: [{state: Busy, when: 'owner.status.busy || linked.exists(one, one.status.busy)'}]
  eviction: {idle: DeleteOwner}
- name: member
  podSelector: {matchLabels: {rule: member}}
  owner: {group: ci.example, kind: Pool, through: {group: apps, kind: Set}}
  states: [{state: Busy, when: owner.status.busy}]
- name: worker
  podSelector: {matchLabels: {rule: worker}}
  owner: {group: ci.example, kind: Pool}
  linkedPods: {labelKey: task-of}
  states: [{state: Busy, when: owner.status.busy || linked.size() > 0}]
- name: plain
  podSelector: {matchLabels: {rule: plain}}
  states: [{state: Busy, when: pod.status.busy}]
";
const RUNNER: usize = 0;
const MEMBER: usize = 1;
const WORKER: usize = 2;
const PLAIN: usize = 3;

fn runner() -> GroupKind {
    GroupKind::new("ci.example", "Runner")
}

/// Returns a cluster-scoped kind.
fn pool() -> GroupKind {
    GroupKind::new("ci.example", "Pool")
}

fn set() -> GroupKind {
    GroupKind::new("apps", "Set")
}

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(1_800_000_000 + second).unwrap()
}

/// A cache and its dirty set.
struct Cluster {
    index: Index,
    dirty: Dirty,
}

/// The result of a pod query, as strings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct QueryResult {
    /// Rule and UID of the pod that it governs.
    governed: Option<String>,
    /// UID of the owner. `None` if the owner is missing or the rule reads no owner.
    owner: Option<String>,
    linked: BTreeSet<String>,
    /// UID of the pod, if it is active.
    active_uid: Option<String>,
    holds: BTreeSet<String>,
}

impl Cluster {
    fn new() -> Self {
        let (index, dirty) = Index::with_dirty_tracking(testing::rules(RULES).0);
        Self { index, dirty }
    }

    fn pods(&self, rule: usize) -> BusyPodSink {
        BusyPodSink {
            index: self.index.clone(),
            rule,
        }
    }

    fn owners(&self, kind: GroupKind) -> OwnerSink {
        OwnerSink {
            index: self.index.clone(),
            kind,
        }
    }

    fn linked(&self, label: &str) -> LinkedSink {
        LinkedSink {
            index: self.index.clone(),
            label: label.into(),
        }
    }

    /// Returns the sink for `PodView`s and `HoldView`s.
    fn views(&self) -> IndexSink {
        IndexSink(self.index.clone())
    }

    /// Returns the pods enqueued since the last call.
    fn take_enqueued(&self) -> Vec<String> {
        self.dirty
            .take_pods()
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    fn query(&self, namespace: &str, name: &str) -> QueryResult {
        self.index.busy(
            &PodKey::new(namespace, name),
            None,
            |BusyFacts {
                 governed,
                 active_uid,
                 holds,
                 ..
             }| {
                let owner = |inputs: &StateInputs<'_>| match inputs.owner {
                    OwnerLookup::Owner(owner) => Some(owner.uid.to_string()),
                    OwnerLookup::NotConfigured | OwnerLookup::Missing => None,
                };
                QueryResult {
                    owner: governed
                        .as_ref()
                        .and_then(|governed| owner(&governed.inputs)),
                    linked: governed
                        .iter()
                        .flat_map(|governed| &governed.inputs.linked)
                        .map(|object| object["is"].to_string())
                        .collect(),
                    governed: governed.map(|governed_pod| {
                        format!(
                            "{} {}",
                            governed_pod.rule.spec.name, governed_pod.inputs.pod.uid
                        )
                    }),
                    active_uid: active_uid.map(str::to_owned),
                    holds: holds.iter().map(|hold| hold.name.clone()).collect(),
                }
            },
        )
    }

    /// Counts the other pods of the pod's owner.
    fn siblings(&self, namespace: &str, name: &str) -> usize {
        let key = PodKey::new(namespace, name);
        self.index.busy(&key, None, |facts| {
            facts.governed.map_or(0, |governed| governed.siblings)
        })
    }
}

/// Returns a pod in `ci` that was created at `second`.
fn pod(name: &str, uid: &str, second: i64) -> BusyPod {
    BusyPod {
        namespace: "ci".into(),
        name: name.into(),
        uid: uid.into(),
        resource_version: "1".into(),
        created: at(second),
        terminating: false,
        mirror: false,
        node: Some("node-1".into()),
        phase: PodPhase::Running,
        ready_since: Some(at(second)),
        waiting: None,
        exited_containers: Vec::new(),
        grace_period_seconds: None,
        controller: None,
        marks: BTreeMap::new(),
        managed: None,
        object: json!({}),
    }
}

fn controlled(pod: BusyPod, kind: GroupKind, name: &str, uid: &str) -> BusyPod {
    BusyPod {
        controller: Some(ControllerRef {
            kind,
            name: name.into(),
            uid: uid.into(),
        }),
        ..pod
    }
}

/// Returns an owner, which is cluster-scoped if `namespace` is empty.
fn owner(namespace: &str, name: &str, uid: &str) -> Owner {
    Owner {
        namespace: namespace.into(),
        name: name.into(),
        uid: uid.into(),
        terminating: false,
        controller: None,
        object: json!({}),
        written: BTreeMap::new(),
    }
}

/// Returns a pod in `ci` that is linked to the pod `to`.
fn linked(name: &str, to: &str, second: i64) -> LinkedPod {
    LinkedPod {
        namespace: "ci".into(),
        name: name.into(),
        to: to.into(),
        created: at(second),
        finished: false,
        object: json!({"is": name}),
    }
}

fn hold(name: &str, reason: HoldReason, victim: &str, workload: &str) -> HoldView {
    HoldView {
        namespace: "ci".into(),
        name: name.into(),
        uid: format!("uid of {name}"),
        resource_version: "1".into(),
        spec: HoldSpec {
            victim_name: victim.into(),
            victim_uid: "p-1".into(),
            victim_node: "node-1".into(),
            victim_hash: String::new(),
            reason,
            workload: WorkloadRef::deployment(workload, "d-1"),
            evictor: "drainer".into(),
            tainted_by: None,
            trigger: HoldTrigger::Eviction,
            requested_at: at(0),
            deadline: at(600),
            grace_period_seconds: None,
        },
        status: HoldStatus::default(),
        created_at: jiff::Timestamp::UNIX_EPOCH,
    }
}

fn view(name: &str, has_busy_hints: bool) -> PodView {
    PodView {
        namespace: "ci".into(),
        name: name.into(),
        uid: "p-1".into(),
        node: None,
        replica_set: None,
        template_hash: None,
        phase: PodPhase::Running,
        ready_since: None,
        unready_since: None,
        terminating: false,
        unschedulable: false,
        problem: None,
        has_busy_hints,
        is_busy: false,
        owner: None,
        job: None,
        is_opted_out: false,
        scale_down_mark: ScaleDownMark::Free,
        startup: belay_holds::view::Startup::Unknown,
        created_at: jiff::Timestamp::UNIX_EPOCH,
        hold_mark: None,
        do_not_disrupt: None,
        shutdown: <_>::default(),
    }
}

fn quoted<const N: usize>(words: [&str; N]) -> BTreeSet<String> {
    words.map(|word| format!("{word:?}")).into()
}
