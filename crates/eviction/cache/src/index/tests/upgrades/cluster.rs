//! The API server, the controllers, the scheduler and the kubelets.

use std::collections::BTreeMap;

use belay_holds::view::hold::HoldView;
use belay_holds::view::{NodeView, PodView};
use belay_testing::after;
use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

use super::scenario::{Member, Scenario};
use crate::project::{self, StatefulSet};

pub(super) const NAMESPACE: &str = "shop";

/// When the first pods were created.
const LONG_AGO: i64 = -300;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Job {
        ends_at: Option<i64>,
    },
    /// It takes a job this long after its first eviction request.
    Worker {
        takes_job_after: i64,
    },
    Member {
        set: usize,
        ordinal: usize,
    },
    Neighbor(usize),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pod {
    pub(super) name: String,
    pub(super) uid: String,
    pub(super) role: Role,
    pub(super) created_at: i64,
    pub(super) node: Option<usize>,
    bound_at: i64,
    is_unschedulable: bool,
    ready_at: Option<i64>,
    pub(super) ended_at: Option<i64>,
    pub(super) evicted_at: Option<i64>,
}

impl Pod {
    pub(super) fn is_serving(&self) -> bool {
        self.ready_at.is_some() && self.evicted_at.is_none() && self.ended_at.is_none()
    }
}

/// A watch event.
#[derive(Clone)]
pub(super) enum Change {
    Node(NodeView),
    Set(Box<StatefulSet>),
    Pod(Box<PodView>),
    PodDeleted(Box<PodView>),
    Hold(Box<HoldView>),
    HoldDeleted(Box<HoldView>),
}

pub(super) struct Cluster<'a> {
    scenario: &'a Scenario,
    rng: SeededRng,
    pub(super) now: i64,
    pub(super) pods: BTreeMap<String, Pod>,
    pub(super) holds: BTreeMap<String, HoldView>,
    pub(super) is_cordoned: Vec<bool>,
    /// How many pods a node can run.
    capacity: usize,
    first_nodes: BTreeMap<String, usize>,
    /// The pod count in each StatefulSet's status.
    counts: Vec<usize>,
    /// All changes, each with its time.
    pub(super) changes: Vec<(i64, Change)>,
}

impl<'a> Cluster<'a> {
    pub(super) fn new(scenario: &'a Scenario) -> Self {
        let mut roles = Vec::new();
        roles.extend(
            scenario
                .jobs
                .iter()
                .map(|ends_at| Role::Job { ends_at: *ends_at }),
        );
        roles.extend(scenario.workers.iter().map(|after| Role::Worker {
            takes_job_after: *after,
        }));
        roles.extend((0..scenario.neighbors).map(Role::Neighbor));
        for (set, spec) in scenario.sets.iter().enumerate() {
            roles.extend((0..spec.members.len()).map(|ordinal| Role::Member { set, ordinal }));
        }

        let tight = roles.len().div_ceil(scenario.nodes);
        let mut cluster = Self {
            scenario,
            rng: scenario.rng.clone(),
            now: LONG_AGO,
            pods: BTreeMap::new(),
            holds: BTreeMap::new(),
            is_cordoned: vec![false; scenario.nodes],
            capacity: if scenario.has_spare_capacity {
                usize::MAX
            } else {
                tight
            },
            first_nodes: BTreeMap::new(),
            counts: vec![0; scenario.sets.len()],
            changes: Vec::new(),
        };

        for node in 0..scenario.nodes {
            cluster.set_cordon(node, false);
        }
        for role in roles {
            cluster.create(role);
        }
        while cluster.now < 0 {
            cluster.tick();
        }
        cluster
    }

    pub(super) fn set_cordon(&mut self, node: usize, is_cordoned: bool) {
        self.is_cordoned[node] = is_cordoned;
        let object = json!({"metadata": {"name": format!("node-{node}")}, "spec": {"unschedulable": is_cordoned}});
        self.publish(Change::Node(project::node(&parse(object))));
    }

    pub(super) fn publish(&mut self, change: Change) {
        self.changes.push((self.now, change));
    }

    pub(super) fn evict(&mut self, name: &str) {
        let pod = Pod {
            evicted_at: Some(self.now),
            ..self.pods[name].clone()
        };
        if let Role::Neighbor(_) = pod.role {
            self.create(pod.role);
        }
        self.store(pod);
    }

    pub(super) fn members(&self, of_set: usize) -> impl Iterator<Item = &Pod> {
        let pods = self.pods.values();
        pods.filter(move |pod| matches!(pod.role, Role::Member { set, .. } if set == of_set))
    }

    /// Lets one second pass.
    pub(super) fn tick(&mut self) {
        self.now += 1;

        for pod in self.pods.clone().into_values() {
            let stop = if pod.ended_at.is_some() {
                0
            } else {
                self.scenario.stop
            };
            if pod.evicted_at.is_some_and(|at| self.now >= at + stop) {
                self.pods.remove(&pod.name);
                self.publish(Change::PodDeleted(self.view(&pod)));
            } else if pod.evicted_at.is_none() {
                let advanced = self.advanced(pod.clone());
                if advanced != pod {
                    self.store(advanced);
                }
            }
        }
        for set in 0..self.scenario.sets.len() {
            self.reconcile_set(set);
        }
    }

    /// Schedules, starts or ends a pod.
    fn advanced(&mut self, mut pod: Pod) -> Pod {
        if pod.node.is_none() {
            pod.node = self.find_node(&pod);
            pod.is_unschedulable = pod.node.is_none();
            if let Some(node) = pod.node {
                pod.bound_at = self.now;
                self.first_nodes.entry(pod.name.clone()).or_insert(node);
            }
            return pod;
        }

        let startup = match pod.role {
            Role::Member { set, .. } => self.scenario.sets[set].startup,
            _ => 2,
        };
        let is_broken = self.member_kind(&pod) == Some(Member::Broken) && pod.created_at > 0;
        if self.now >= pod.bound_at + startup && !is_broken {
            pod.ready_at.get_or_insert(self.now);
        }
        if pod.role
            == (Role::Job {
                ends_at: Some(self.now),
            })
        {
            pod.ended_at = Some(self.now);
        }
        pod
    }

    fn member_kind(&self, pod: &Pod) -> Option<Member> {
        let Role::Member { set, ordinal } = pod.role else {
            return None;
        };
        Some(self.scenario.sets[set].members[ordinal])
    }

    fn find_node(&mut self, pod: &Pod) -> Option<usize> {
        let required = match self.member_kind(pod) {
            Some(Member::Pinned) => self.first_nodes.get(&pod.name),
            _ => None,
        };
        let has_capacity = |node: usize| {
            let running = self
                .pods
                .values()
                .filter(|it| it.node == Some(node) && it.ended_at.is_none());
            running.count() < self.capacity
        };

        // A pinned member has a priority that always gets it its node.
        let nodes: Vec<usize> = (0..self.scenario.nodes)
            .filter(|node| !self.is_cordoned[*node])
            .filter(|node| required.map_or_else(|| has_capacity(*node), |it| it == node))
            .collect();
        (!nodes.is_empty()).then(|| self.rng.choose(&nodes))
    }

    fn reconcile_set(&mut self, set: usize) {
        let spec = &self.scenario.sets[set];
        for ordinal in 0..spec.members.len() {
            let existing = self.pods.get(&format!("{}-{ordinal}", spec.name));
            let is_serving = existing.is_some_and(Pod::is_serving);
            if existing.is_none() {
                self.create(Role::Member { set, ordinal });
            }
            if !is_serving && !spec.is_parallel {
                break;
            }
        }

        let count = self.members(set).count();
        if std::mem::replace(&mut self.counts[set], count) == count {
            return;
        }
        let status_write =
            json!({"time": after(self.now), "fieldsV1": {"f:status": {"f:replicas": {}}}});
        let object = json!({
            "metadata": {"namespace": NAMESPACE, "name": spec.name, "uid": spec.name, "managedFields": [status_write]},
            "spec": {
                "replicas": spec.members.len(),
                "podManagementPolicy": if spec.is_parallel { "Parallel" } else { "OrderedReady" },
            },
            "status": {"replicas": count},
        });
        self.publish(Change::Set(Box::new(project::stateful_set(&parse(object)))));
    }

    fn create(&mut self, role: Role) {
        let uid = self.changes.len().to_string();
        let name = match role {
            Role::Job { .. } => format!("job{uid}-a"),
            Role::Worker { .. } => format!("worker{uid}-a"),
            Role::Member { set, ordinal } => format!("{}-{ordinal}", self.scenario.sets[set].name),
            Role::Neighbor(number) => format!("web{number}-{uid}"),
        };
        self.store(Pod {
            name,
            uid,
            role,
            created_at: self.now,
            node: None,
            bound_at: 0,
            is_unschedulable: false,
            ready_at: None,
            ended_at: None,
            evicted_at: None,
        });
    }

    fn store(&mut self, pod: Pod) {
        self.publish(Change::Pod(self.view(&pod)));
        self.pods.insert(pod.name.clone(), pod);
    }

    fn view(&self, pod: &Pod) -> Box<PodView> {
        let (api_version, kind, restart_policy) = match pod.role {
            Role::Job { .. } => ("batch/v1", "Job", "Never"),
            Role::Worker { .. } => ("actions.github.com/v1alpha1", "EphemeralRunner", "Never"),
            Role::Member { .. } => ("apps/v1", "StatefulSet", "Always"),
            Role::Neighbor(_) => ("apps/v1", "ReplicaSet", "Always"),
        };
        let (owner, _) = pod.name.rsplit_once('-').unwrap();
        let is_worker = matches!(pod.role, Role::Worker { .. });

        let object = json!({
            "metadata": {
                "namespace": NAMESPACE, "name": pod.name, "uid": pod.uid,
                "labels": is_worker.then(|| json!({"actions-ephemeral-runner": "True"})),
                "creationTimestamp": after(pod.created_at),
                "deletionTimestamp": pod.evicted_at.map(|at| after(at + 30)),
                "deletionGracePeriodSeconds": pod.evicted_at.map(|_| 30),
                "ownerReferences": [{"apiVersion": api_version, "kind": kind, "name": owner, "uid": owner, "controller": true}],
            },
            "spec": {"nodeName": pod.node.map(|node| format!("node-{node}")), "restartPolicy": restart_policy},
            "status": self.status(pod),
        });
        Box::new(project::pod(&parse(object), false))
    }

    fn status(&self, pod: &Pod) -> Value {
        let condition = |kind, is_true, reason, at| {
            let status = if is_true { "True" } else { "False" };
            json!({"type": kind, "status": status, "reason": reason, "lastTransitionTime": after(at)})
        };

        if let Some(at) = pod.ended_at {
            let container = json!({"name": "main", "state": {"terminated": {"reason": "Completed", "finishedAt": after(at)}}});
            return json!({"phase": "Succeeded", "containerStatuses": [container]});
        }
        if pod.node.is_none() {
            let unschedulable = pod
                .is_unschedulable
                .then(|| condition("PodScheduled", false, "Unschedulable", self.now));
            return json!({"phase": "Pending", "conditions": Vec::from_iter(unschedulable)});
        }

        let mut conditions = vec![
            condition("PodScheduled", true, "", pod.bound_at),
            condition(
                "Ready",
                pod.ready_at.is_some(),
                "",
                pod.ready_at.unwrap_or(pod.bound_at),
            ),
        ];
        conditions.extend(
            pod.evicted_at
                .map(|at| condition("DisruptionTarget", true, "EvictionByEvictionAPI", at)),
        );
        json!({"phase": "Running", "startTime": after(pod.bound_at), "conditions": conditions})
    }
}

fn parse<T: serde::de::DeserializeOwned>(object: Value) -> T {
    serde_json::from_value(object).unwrap()
}
