//! Model-based tests of surges, without a cluster.
//!
//! Like [`crate::model`], but for a Deployment with several replicas and one revision. The model covers drains,
//! external changes to the replica count, an autoscaler, deadlines, two controllers with stale caches, failed writes,
//! lost responses and webhook restarts. This module simulates Kubernetes ([`Cluster`]), including the order in which a
//! ReplicaSet removes pods. [`belay`] runs Belay, [`laws`] checks the invariants, and [`histories`] generates
//! *histories*, which are random sequences of steps.

mod belay;
mod histories;
mod laws;

use std::collections::BTreeSet;

use jiff::Timestamp;

use self::belay::{Leader, Replica};
use self::laws::Invariants;
use crate::cost::{CostOwner, CostPod, HELD_POD_COST, Readiness, removal};
use crate::handover::LivePod;
use crate::ownership::{Key, Record};
use crate::testing::{after, deployment, pod, replica_set};
use crate::view::hold::HoldView;
use crate::view::{
    AutoscalerView, DeploymentView, ObjectRef, PodPhase, PodView, ScaleDownMark, ScalerKind,
};

const SET: &str = "7d9f";
const NODES: [&str; 5] = ["node-0", "node-1", "node-2", "node-3", "node-4"];
/// The initial replica count.
const REPLICAS: i32 = 3;

/// The settings that are fixed for one history.
#[derive(Clone, Debug)]
struct Config {
    /// `surgeReplicas`.
    max_surge: i32,
    min_ready: i32,
    /// `readinessDeadlineSeconds`.
    deadline_seconds: u32,
    /// The autoscaler's maximum, or `None` if there is no autoscaler.
    maximum: Option<i32>,
    /// Whether cordoning a node triggers a handover (`trigger: OnDoom`).
    starts_on_node_removal: bool,
}

/// A stored pod, with its simulated kubelet state.
#[derive(Clone, Debug)]
struct Pod {
    view: PodView,
    deletion_cost: Option<Box<str>>,
    record: Record,
    version: u64,
    created: Timestamp,
    /// When the pod becomes ready, or `None` if it never does.
    ready_at: Option<i64>,
    gone_at: Option<i64>,
}

/// The objects stored in the API server.
#[derive(Clone, Debug)]
struct Cluster {
    deployment: DeploymentView,
    autoscaler: Option<AutoscalerView>,
    /// The replica count that the autoscaler computes from the load.
    load: i32,
    /// `spec.replicas` of the ReplicaSet.
    desired: i32,
    pods: Vec<Pod>,
    holds: Vec<HoldView>,
    cordoned: BTreeSet<&'static str>,
    serial: u64,
}

/// The simulated cluster, Belay's processes and the clock.
struct World {
    config: Config,
    /// In seconds since [`crate::testing::START`].
    time: i64,
    /// Whether protection is disabled.
    unprotected: bool,
    /// How long a new pod takes to become ready, or `None` if it never does.
    startup: Option<i64>,
    cluster: Cluster,
    /// Past cluster states that a stale cache can show.
    history: Vec<Cluster>,
    replicas: [Replica; 2],
    leaders: [Leader; 2],
    invariants: Invariants,
}

impl Cluster {
    fn new(config: &Config) -> Self {
        let object = ObjectRef {
            namespace: "shop".into(),
            name: "web".into(),
            uid: "scaler-uid".into(),
            resource_version: "1".into(),
        };
        let autoscaler = config.maximum.map(|maximum| AutoscalerView {
            scaler_kind: ScalerKind::HorizontalPodAutoscaler,
            object,
            target: "web".into(),
            minimum: Some(REPLICAS),
            generated_minimum: None,
            maximum,
            paused: false,
            surge: None,
        });
        Self {
            deployment: DeploymentView {
                replicas: REPLICAS,
                min_ready_seconds: config.min_ready,
                ..deployment("shop", "web")
            },
            autoscaler,
            load: 1,
            desired: REPLICAS,
            pods: Vec::new(),
            holds: Vec::new(),
            cordoned: BTreeSet::new(),
            serial: 1000,
        }
    }

    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    fn deployment_written(&mut self) {
        self.deployment.resource_version = self.next_serial().to_string();
    }

    /// Returns the field that users set, which must be restored in the end: the replicas or the autoscaler's minimum.
    fn scaled_field(&self) -> Option<i32> {
        self.autoscaler
            .as_ref()
            .map_or(Some(self.deployment.replicas), |autoscaler| {
                autoscaler.minimum
            })
    }

    fn set_scaled_field(&mut self, value: Option<i32>) {
        let version = self.next_serial().to_string();
        match &mut self.autoscaler {
            Some(autoscaler) => {
                autoscaler.minimum = value;
                autoscaler.object.resource_version = version;
            }
            None => {
                self.deployment.replicas = value.unwrap_or(1);
                self.deployment.generation += 1;
                self.deployment.resource_version = version;
            }
        }
    }

    fn active(&self) -> Vec<usize> {
        (0..self.pods.len())
            .filter(|&at| self.is_active(at))
            .collect()
    }

    fn is_active(&self, index: usize) -> bool {
        let view = &self.pods[index].view;
        !view.terminating && !view.is_finished()
    }

    fn available(&self, now: Timestamp) -> i32 {
        let min_ready = self.deployment.min_ready_seconds;
        self.active()
            .into_iter()
            .filter(|&at| self.pods[at].view.is_available(min_ready, now))
            .count() as i32
    }

    fn find(&self, uid: &str) -> Option<usize> {
        self.pods.iter().position(|pod| &*pod.view.uid == uid)
    }

    /// Marks the pod as terminating.
    fn delete(&mut self, index: usize, time: i64) {
        let version = self.next_serial();
        let pod = &mut self.pods[index];
        pod.view.terminating = true;
        pod.version = version;
        pod.gone_at.get_or_insert(time + 2);
    }

    fn pod_written(&mut self, index: usize) {
        let version = self.next_serial();
        let pod = &mut self.pods[index];
        pod.version = version;
        pod.view.scale_down_mark = ScaleDownMark::read(pod.deletion_cost.as_deref(), &pod.record);
    }
}

impl Pod {
    fn live(&self) -> LivePod {
        LivePod {
            pod: CostPod {
                namespace: self.view.namespace.clone(),
                name: self.view.name.clone(),
                uid: self.view.uid.clone(),
                set: self.view.replica_set.clone(),
                node: self.view.node.clone(),
                phase: self.view.phase,
                terminating: self.view.terminating,
                readiness: self
                    .view
                    .ready_since
                    .map_or(Readiness::NotReady(None), |at| Readiness::Ready(Some(at))),
                restarts: 0,
                sidecar_restarts: 0,
                created: self.created,
                priority: 0,
                cost_owner: CostOwner::read(self.deletion_cost.as_deref(), &self.record),
                movable: true,
                hold: None,
                blocked_since: None,
            },
            value: self.deletion_cost.clone(),
            record: self.record.clone(),
            resource_version: self.version.to_string().into(),
        }
    }

    fn is_marked(&self) -> bool {
        self.record
            .written(&Key::annotation(crate::cost::COST_ANNOTATION))
            == Some(&HELD_POD_COST.to_string())
    }
}

impl World {
    /// Returns a world with three available replicas.
    fn new(config: Config, startup: Option<i64>) -> Self {
        let mut world = Self {
            cluster: Cluster::new(&config),
            config,
            time: 0,
            unprotected: false,
            startup: Some(0),
            history: Vec::new(),
            replicas: Default::default(),
            leaders: Default::default(),
            invariants: Invariants::default(),
        };
        world.checkpoint();
        for _ in 0..20 {
            world.round();
        }
        world.startup = startup;
        world
    }

    fn now(&self) -> Timestamp {
        after(self.time)
    }

    /// Checks the invariants and records the cluster state for the caches. Called after each step.
    fn checkpoint(&mut self) {
        self.check();
        self.history.push(self.cluster.clone());
    }

    /// Runs each Kubernetes controller and advances time by one second.
    fn round(&mut self) {
        self.autoscale();
        self.roll_out();
        self.replicate();
        self.run_pods();
        self.roll_out();
        self.time += 1;
    }

    /// Runs the HorizontalPodAutoscaler controller. It scales up immediately, and down only in [`World::settle`].
    fn autoscale(&mut self) {
        let wanted = self.autoscaled();
        if wanted.is_some_and(|wanted| wanted > self.cluster.deployment.replicas) {
            self.scale_to(wanted);
        }
    }

    fn autoscaled(&self) -> Option<i32> {
        let autoscaler = self.cluster.autoscaler.as_ref()?;
        Some(
            self.cluster
                .load
                .max(autoscaler.minimum.unwrap_or(1))
                .min(autoscaler.maximum),
        )
    }

    fn scale_to(&mut self, wanted: Option<i32>) {
        let deployment = &mut self.cluster.deployment;
        if let Some(wanted) = wanted.filter(|wanted| *wanted != deployment.replicas) {
            deployment.replicas = wanted;
            deployment.generation += 1;
            self.cluster.deployment_written();
            self.checkpoint();
        }
    }

    /// Lets the autoscaler scale down, as it does after its stabilization window.
    fn settle(&mut self) {
        let wanted = self.autoscaled();
        self.scale_to(wanted);
    }

    /// Runs the Deployment controller once.
    fn roll_out(&mut self) {
        let now = self.now();
        let cluster = &mut self.cluster;
        cluster.desired = cluster.deployment.replicas;
        let (pods, available) = (cluster.active().len() as i32, cluster.available(now));
        let before = cluster.deployment.status;
        let status = &mut cluster.deployment.status;
        (status.replicas, status.updated, status.available) = (pods, pods, available);
        status.observed_generation = cluster.deployment.generation;
        if *status != before {
            cluster.deployment_written();
        }
        self.checkpoint();
    }

    /// Runs the ReplicaSet controller once.
    fn replicate(&mut self) {
        let now = self.now();
        let active = self.cluster.active();
        for _ in active.len() as i32..self.cluster.desired {
            self.create_pod();
        }
        let surplus = active.len().saturating_sub(self.cluster.desired as usize);
        if surplus > 0 {
            let live: Vec<CostPod> = active
                .iter()
                .map(|&at| self.cluster.pods[at].live().pod)
                .collect();
            let pods: Vec<&CostPod> = live.iter().collect();
            let order =
                removal::order(&pods, &[], |at| pods[at].cost_owner.effective(), now).concat();
            let removed: Vec<usize> = order
                .into_iter()
                .take(surplus)
                .map(|place| active[place])
                .collect();
            self.watch_removal(&removed);
            for index in removed {
                self.cluster.delete(index, self.time);
            }
        }
        self.checkpoint();
    }

    fn create_pod(&mut self) {
        let serial = self.cluster.next_serial();
        let view = PodView {
            uid: format!("pod-{serial}").into(),
            node: None,
            phase: PodPhase::Pending,
            ready_since: None,
            created_at: self.now(),
            ..pod(&format!("web-{serial}"), SET, "")
        };
        let (created, version) = (self.now(), serial);
        let ready_at = self.startup.map(|startup| self.time + startup);
        let (value, record) = (None, Record::default());
        self.cluster.pods.push(Pod {
            view,
            deletion_cost: value,
            record,
            version,
            created,
            ready_at,
            gone_at: None,
        });
    }

    /// Runs the scheduler and the kubelets once.
    fn run_pods(&mut self) {
        let (time, now) = (self.time, self.now());
        self.cluster
            .pods
            .retain(|pod| pod.gone_at.is_none_or(|at| at > time));
        for index in 0..self.cluster.pods.len() {
            let pod_count_on = |node: &str| {
                self.cluster
                    .pods
                    .iter()
                    .filter(|pod| pod.view.node.as_deref() == Some(node))
                    .count()
            };
            let schedulable = NODES
                .into_iter()
                .filter(|node| !self.cluster.cordoned.contains(node));
            let emptiest = schedulable.min_by_key(|node| pod_count_on(node));
            let pod = &mut self.cluster.pods[index];
            let before = pod.view.clone();
            if pod.view.node.is_none() && !pod.view.terminating {
                pod.view.node = emptiest.map(Into::into);
                pod.view.unschedulable = emptiest.is_none();
            } else if pod.view.node.is_some() {
                pod.view.phase = PodPhase::Running;
                let is_ready = pod.ready_at.is_some_and(|ready_at| ready_at <= time);
                if is_ready && !pod.view.terminating {
                    pod.view.ready_since = pod.view.ready_since.or(Some(now));
                }
            }
            if pod.view != before {
                self.cluster.pod_written(index);
            }
        }
        self.checkpoint();
    }
}

/// Returns the ReplicaSet, which never changes.
fn only_replica_set() -> crate::view::ReplicaSetView {
    replica_set(SET, 1, None)
}
