//! Generates a small cluster and a sequence of drains from a seed.
//!
//! Workloads compete for capacity only by priority, because a race would decide which of them loses. A Deployment that Belay can
//! hand over always finds a node, because its hold would otherwise last until the deadline.

use belay_e2e::node_agent::{IDLE_IMAGE, READY_AFTER};
use belay_e2e::world::merge;
use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

pub(super) const HOSTNAME: &str = "kubernetes.io/hostname";

pub(super) const ZONE: &str = "topology.kubernetes.io/zone";

/// The annotation that opts a Deployment in to handovers.
pub(super) const HANDOVER: &str = "belay.dev/handover";

/// Key of the label and taint on the nodes of a test's namespace.
pub(super) const OWNER: &str = "test.belay.dev/namespace";

/// The CPUs of a node. Two pods with [`Placement::Large`] fit.
pub(super) const NODE_CPUS: &str = "4";

/// The name of the workload with [`Placement::Spread`].
pub(super) const SPREAD: &str = "spread";

/// The names of the workloads with [`Placement::Urgent`] and [`Placement::Expendable`]. The first is also a PriorityClass.
pub(super) const URGENT: &str = "urgent";
pub(super) const VICTIM: &str = "victim";

/// The name of the workload with [`Extra::OverQuota`], and of the PriorityClass that its quota is scoped to.
pub(super) const LIMITED: &str = "limited";

/// One generated cluster and its drains.
#[derive(Debug)]
pub(super) struct Scenario {
    pub(super) seed: u64,
    pub(super) nodes: usize,
    pub(super) order: Order,
    pub(super) workloads: Vec<Workload>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// Drains all nodes except the last. They are all cordoned first, and remain so.
    Named,
    /// Like [`Self::Named`], but one command drains the nodes without a pause.
    BackToBack,
    /// Like [`Self::Named`], but the nodes are drained concurrently.
    Concurrent,
    /// Drains every node, and uncordons it before the next drain.
    Rolling,
    /// Drains two nodes. A new node joins before each drain, and the drained node is then deleted.
    Surge,
    /// Deletes the first node and its pods without evictions.
    Outage,
    /// Like [`Self::Outage`], for all nodes of the first zone.
    ZoneOutage,
}

impl Order {
    pub(super) fn is_outage(self) -> bool {
        matches!(self, Self::Outage | Self::ZoneOutage)
    }
}

/// A node, and the pods that count for one workload's placement on it.
pub(super) struct Occupancy {
    pub(super) is_first_node: bool,
    pub(super) is_in_first_zone: bool,
    pub(super) has_urgent_pod: bool,
    /// The workload's pods on the node, and the lowest number on any node.
    pub(super) on_node: (usize, usize),
    /// The same for zones.
    pub(super) in_zone: (usize, usize),
}

#[derive(Debug)]
pub(super) struct Workload {
    /// The name of the object, and the `app` label of its pods.
    pub(super) name: String,
    pub(super) kind: Kind,
    pub(super) placement: Placement,
    pub(super) replicas: usize,
    budget: Budget,
    extra: Extra,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Deployment,
    StatefulSet,
    Pod,
    /// Runs one pod that never finishes.
    Job,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    Anywhere,
    /// All replicas start on the first node, and can move to any node.
    Stacked,
    /// A node selector allows only the first node.
    Pinned,
    /// A required anti-affinity allows one replica per node.
    OnePerNode,
    /// The CPU request allows two replicas per node.
    Large,
    /// A required topology spread constraint over the hostname, with `maxSkew: 1`. It also counts cordoned nodes.
    Spread,
    /// The same over the zone.
    ZoneSpread,
    /// The pods mount a volume in the first zone.
    ZonalVolume,
    /// The pod starts on the first node, and fits on another only by preempting a pod that is [`Self::Expendable`].
    Urgent,
    /// One pod on each of the other nodes.
    Expendable,
}

#[derive(Clone, Copy, Debug)]
enum Budget {
    Absent,
    MaxUnavailable(usize),
    MinAvailable(usize),
    MinAvailablePercent(usize),
    /// `maxUnavailable: 1` with `unhealthyPodEvictionPolicy: AlwaysAllow`.
    AlwaysAllow,
    /// Two budgets that each allow one eviction.
    Overlapping,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Extra {
    Plain,
    NeverReady,
    EmptyDir,
    /// Has the handover annotation, which has no effect without Belay.
    OptedIn,
    /// Like [`Self::OptedIn`], with the method `Detach`.
    Detached,
    /// A ResourceQuota allows one pod less than the workload has.
    OverQuota,
    /// Nothing removes the pod's finalizer.
    Finalizer,
}

impl Scenario {
    pub(super) fn from_seed(seed: u64) -> Self {
        let mut rng = SeededRng::from_seed(seed);
        let nodes = rng.choose(&[2, 3, 3]);
        let without_surge = rng.choose(&[Order::Named, Order::Rolling]);
        // The seed selects the rarer cases directly, so that a short run covers them.
        let order = match seed % 5 {
            0 => Order::Surge,
            2 if seed % 10 == 7 => Order::ZoneOutage,
            2 => Order::Outage,
            3 if seed % 10 == 3 => Order::Concurrent,
            3 => Order::BackToBack,
            _ => without_surge,
        };
        let nodes = if matches!(order, Order::Concurrent | Order::BackToBack) {
            3
        } else {
            nodes
        };
        let mut scenario = Self {
            seed,
            nodes,
            order,
            workloads: Vec::new(),
        };
        if seed.is_multiple_of(3) && order != Order::BackToBack {
            // The budget blocks the first drain, so there is always a fix to apply. An outage must ignore the budget.
            let replicas = 1 + rng.below(2);
            scenario.workloads.push(Workload {
                name: "closed".to_owned(),
                kind: rng.choose(&[Kind::Deployment, Kind::StatefulSet]),
                placement: Placement::Stacked,
                replicas,
                budget: rng.choose(&[
                    Budget::MinAvailable(replicas),
                    Budget::MaxUnavailable(0),
                    Budget::Overlapping,
                ]),
                extra: Extra::Plain,
            });
        }
        let count = 2 + rng.below(3);
        while scenario.workloads.len() < count {
            let workload = scenario.generate_workload(&mut rng);
            scenario.workloads.push(workload);
        }
        if scenario.applies_fixes() {
            // The first drain causes an outage, whose fix does not require Belay.
            scenario.workloads.push(Workload {
                name: "unprotected".to_owned(),
                kind: Kind::StatefulSet,
                placement: Placement::Stacked,
                replicas: 2,
                budget: Budget::Absent,
                extra: Extra::Plain,
            });
        }
        if seed % 7 == 4 && order != Order::BackToBack {
            // With more replicas than nodes, the order of the evictions would decide whether a replacement fits.
            scenario.workloads.push(Workload {
                name: SPREAD.to_owned(),
                kind: if scenario.has_belay() {
                    Kind::StatefulSet
                } else {
                    Kind::Deployment
                },
                placement: Placement::Spread,
                replicas: nodes - rng.below(2),
                budget: rng.choose(&[Budget::Absent, Budget::MaxUnavailable(1)]),
                extra: Extra::Plain,
            });
        }
        if seed % 7 == 1 {
            scenario.workloads.push(Workload {
                name: "job".to_owned(),
                kind: Kind::Job,
                placement: rng.choose(&[Placement::Anywhere, Placement::Stacked]),
                replicas: 1,
                budget: Budget::Absent,
                extra: Extra::Plain,
            });
        }
        if !scenario.applies_fixes() && order != Order::BackToBack {
            scenario.add_obstacle(&mut rng);
        }
        scenario
    }

    /// Adds a workload whose replacement depends on a volume, a zone, a quota, preemption or a finalizer.
    fn add_obstacle(&mut self, rng: &mut SeededRng) {
        let budget = rng.choose(&[Budget::Absent, Budget::MaxUnavailable(1)]);
        let workload = |name: &str, kind, placement, replicas, budget, extra| Workload {
            name: name.to_owned(),
            kind,
            placement,
            replicas,
            budget,
            extra,
        };
        let can_hang = matches!(
            self.order,
            Order::Named | Order::Rolling | Order::Concurrent
        );
        let added = match self.seed % 11 {
            0 | 2 | 6 => workload(
                "zonal",
                Kind::StatefulSet,
                Placement::ZonalVolume,
                1 + rng.below(2),
                budget,
                Extra::Plain,
            ),
            1 | 8 => workload(
                LIMITED,
                Kind::Deployment,
                Placement::Anywhere,
                2,
                budget,
                Extra::OverQuota,
            ),
            4 | 9 if can_hang => workload(
                "held",
                Kind::Pod,
                Placement::Stacked,
                1,
                Budget::Absent,
                Extra::Finalizer,
            ),
            3 | 5 => {
                self.workloads
                    .retain(|other| other.placement != Placement::Large);
                self.workloads.push(workload(
                    URGENT,
                    Kind::Deployment,
                    Placement::Urgent,
                    1,
                    Budget::Absent,
                    Extra::Plain,
                ));
                workload(
                    VICTIM,
                    Kind::Deployment,
                    Placement::Expendable,
                    self.nodes - 1,
                    Budget::Absent,
                    Extra::Plain,
                )
            }
            _ => workload(
                "zones",
                Kind::StatefulSet,
                Placement::ZoneSpread,
                2,
                budget,
                Extra::Plain,
            ),
        };
        self.workloads.push(added);
    }

    /// Returns whether the drains run with Belay installed.
    pub(super) fn has_belay(&self) -> bool {
        !self.seed.is_multiple_of(2)
    }

    /// Returns whether the suggested fixes are applied before the first drain.
    pub(super) fn applies_fixes(&self) -> bool {
        self.seed.is_multiple_of(3) && !self.order.is_outage() && self.order != Order::BackToBack
    }

    pub(super) fn drains(&self) -> usize {
        match self.order {
            Order::Named | Order::BackToBack | Order::Concurrent => self.nodes - 1,
            Order::Rolling => self.nodes,
            Order::Surge => 2,
            Order::Outage | Order::ZoneOutage => 0,
        }
    }

    fn generate_workload(&self, rng: &mut SeededRng) -> Workload {
        let has_large = self
            .workloads
            .iter()
            .any(|workload| workload.placement == Placement::Large);
        let free = rng.choose(&[Placement::Anywhere, Placement::Stacked]);
        let constrained_kind = if self.has_belay() {
            Kind::StatefulSet
        } else {
            rng.choose(&[Kind::Deployment, Kind::StatefulSet])
        };
        let few = 1 + rng.below(3);
        let (kind, placement, replicas, extra) = match rng.below(12) {
            0 => (Kind::Pod, free, 1, Extra::Plain),
            1 => (Kind::Deployment, free, few, Extra::NeverReady),
            2 => (
                constrained_kind,
                Placement::Pinned,
                1 + rng.below(2),
                Extra::Plain,
            ),
            3 => (
                constrained_kind,
                Placement::OnePerNode,
                self.nodes - rng.below(2),
                Extra::Plain,
            ),
            4 if !has_large => (
                constrained_kind,
                Placement::Large,
                2 * self.nodes - rng.below(3),
                Extra::Plain,
            ),
            5 | 6 => (Kind::StatefulSet, free, few, Extra::Plain),
            7..=9 => (Kind::Deployment, free, few, Extra::OptedIn),
            _ => (
                Kind::Deployment,
                free,
                few,
                rng.choose(&[Extra::Plain, Extra::EmptyDir]),
            ),
        };
        let budget = match (kind, extra, rng.below(12)) {
            (Kind::Pod, _, _) | (_, _, 0..=3) => Budget::Absent,
            (_, Extra::NeverReady, 4..=6) => Budget::AlwaysAllow,
            (_, Extra::NeverReady, _) | (_, _, 4..=7) => Budget::MaxUnavailable(1),
            (_, _, 8) => Budget::MinAvailable(1),
            (_, _, 9) => Budget::MinAvailablePercent(rng.choose(&[50, 80])),
            (_, _, 10) => Budget::MaxUnavailable(rng.choose(&[0, 2])),
            _ => Budget::Overlapping,
        };
        // kubectl would not reach the second node after a blocked drain.
        let (placement, budget, extra) = match (self.order, extra) {
            (Order::BackToBack, Extra::NeverReady) => (free, Budget::Absent, extra),
            (Order::BackToBack, _) if matches!(budget, Budget::MaxUnavailable(1)) => {
                (free, budget, extra)
            }
            (Order::BackToBack, _) => (free, Budget::Absent, extra),
            // A budget that allows no eviction also denies that of a detached pod.
            (_, Extra::OptedIn)
                if matches!(
                    budget,
                    Budget::Absent | Budget::MinAvailable(1) | Budget::MaxUnavailable(1)
                ) && self.seed % 4 == 1 =>
            {
                (placement, budget, Extra::Detached)
            }
            _ => (placement, budget, extra),
        };
        Workload {
            name: format!("app{}", self.workloads.len()),
            kind,
            placement,
            replicas,
            budget,
            extra,
        }
    }
}

impl Workload {
    /// Returns whether a node accepts another pod of the workload.
    pub(super) fn fits(&self, node: &Occupancy) -> bool {
        let (present, fewest) = node.on_node;
        match self.placement {
            Placement::Anywhere | Placement::Stacked | Placement::Urgent => true,
            Placement::Pinned => node.is_first_node,
            Placement::OnePerNode => present == 0,
            Placement::Large => present < 2,
            Placement::Spread => present == fewest,
            Placement::ZoneSpread => node.in_zone.0 == node.in_zone.1,
            Placement::ZonalVolume => node.is_in_first_zone,
            Placement::Expendable => present == 0 && !node.has_urgent_pod,
        }
    }

    pub(super) fn becomes_ready(&self) -> bool {
        self.extra != Extra::NeverReady
    }

    pub(super) fn has_empty_dir(&self) -> bool {
        self.extra == Extra::EmptyDir
    }

    /// Returns the workload's object and its PodDisruptionBudgets.
    pub(super) fn objects(&self, namespace: &str, first_node: &str) -> Vec<Value> {
        let selector = json!({"matchLabels": {"app": self.name}});
        let template = self.template(namespace, first_node);
        let mut object = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": self.name},
            "spec": {"replicas": self.replicas, "selector": selector, "template": template}});
        match self.kind {
            Kind::Deployment if self.extra == Extra::OptedIn => {
                let mode = if self.replicas == 1 {
                    "Restart"
                } else {
                    "Scale"
                };
                object["metadata"]["annotations"] = json!({HANDOVER: mode});
            }
            Kind::Deployment if self.extra == Extra::Detached => {
                object["metadata"]["annotations"] = json!({HANDOVER: "Detach"});
            }
            Kind::Deployment => {}
            Kind::StatefulSet => {
                // An unschedulable pod would stop an ordered StatefulSet from creating the pods after it.
                let always_fits =
                    matches!(self.placement, Placement::Anywhere | Placement::Stacked);
                let policy = if always_fits {
                    "OrderedReady"
                } else {
                    "Parallel"
                };
                let spec = json!({"serviceName": self.name, "podManagementPolicy": policy});
                merge(&mut object, &json!({"kind": "StatefulSet", "spec": spec}));
            }
            Kind::Pod => {
                object =
                    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": self.name}});
                merge(&mut object, &template);
                if self.extra == Extra::Finalizer {
                    object["metadata"]["finalizers"] = json!(["test.belay.dev/never"]);
                }
            }
            Kind::Job => {
                // The Job does not retry, because its back-off starts at 10 seconds and doubles with each eviction.
                object = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": self.name},
                    "spec": {"backoffLimit": 0, "template": template}});
                object["spec"]["template"]["spec"]["restartPolicy"] = json!("Never");
            }
        }
        let limits = match self.budget {
            Budget::Absent => Vec::new(),
            Budget::MaxUnavailable(count) => vec![json!({"maxUnavailable": count})],
            Budget::MinAvailable(count) => vec![json!({"minAvailable": count})],
            Budget::MinAvailablePercent(percent) => {
                vec![json!({"minAvailable": format!("{percent}%")})]
            }
            Budget::AlwaysAllow => {
                vec![json!({"maxUnavailable": 1, "unhealthyPodEvictionPolicy": "AlwaysAllow"})]
            }
            Budget::Overlapping => vec![json!({"maxUnavailable": 1}); 2],
        };
        let budgets = limits.into_iter().enumerate().map(|(index, mut spec)| {
            spec["selector"] = selector.clone();
            json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
                "metadata": {"name": format!("{}-{index}", self.name)}, "spec": spec})
        });
        let volume = (self.placement == Placement::ZonalVolume).then(|| zonal_volume(namespace));
        volume
            .into_iter()
            .flatten()
            .chain([object])
            .chain(budgets)
            .collect()
    }

    /// Returns the ResourceQuota to create once the pods run.
    pub(super) fn quota(&self) -> Option<Value> {
        let scope = json!({"scopeName": "PriorityClass", "operator": "In", "values": [LIMITED]});
        let quota = json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": LIMITED},
            "spec": {"hard": {"pods": self.replicas - 1}, "scopeSelector": {"matchExpressions": [scope]}}});
        (self.extra == Extra::OverQuota).then_some(quota)
    }

    /// Returns the number of ready pods that the workload's budget requires.
    pub(super) fn required_pods(&self) -> usize {
        match self.budget {
            Budget::Absent => 0,
            Budget::MaxUnavailable(count) => self.replicas.saturating_sub(count),
            Budget::MinAvailable(count) => count,
            Budget::MinAvailablePercent(percent) => (self.replicas * percent).div_ceil(100),
            Budget::AlwaysAllow | Budget::Overlapping => self.replicas - 1,
        }
    }

    pub(super) fn is_detached(&self) -> bool {
        self.extra == Extra::Detached
    }

    pub(super) fn starts_on_first_node(&self) -> bool {
        matches!(self.placement, Placement::Stacked | Placement::Urgent)
    }

    fn template(&self, namespace: &str, first_node: &str) -> Value {
        let labels = json!({"app": self.name});
        let cpu = match self.placement {
            Placement::Large => "1500m",
            Placement::Urgent => "3",
            Placement::Expendable => "2100m",
            _ => "10m",
        };
        let mut spec = json!({
            "terminationGracePeriodSeconds": 2,
            "nodeSelector": {OWNER: namespace},
            "tolerations": [{"key": OWNER, "operator": "Exists"}],
            "containers": [{"name": "main", "image": IDLE_IMAGE, "resources": {"requests": {"cpu": cpu}},
                "lifecycle": {"preStop": {"sleep": {"seconds": 1}}}}],
        });
        if self.placement == Placement::Pinned {
            spec["nodeSelector"][HOSTNAME] = json!(first_node);
        }
        if self.placement == Placement::OnePerNode {
            let term = json!({"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": labels}});
            spec["affinity"] = json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}});
        }
        if self.placement == Placement::ZonalVolume {
            spec["volumes"] =
                json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
        }
        if self.placement == Placement::Urgent || self.extra == Extra::OverQuota {
            spec["priorityClassName"] = json!(self.name);
        }
        if matches!(self.placement, Placement::Spread | Placement::ZoneSpread) {
            let key = if self.placement == Placement::Spread {
                HOSTNAME
            } else {
                ZONE
            };
            spec["topologySpreadConstraints"] = json!([{"topologyKey": key, "maxSkew": 1,
                "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {"matchLabels": labels}}]);
        }
        if self.has_empty_dir() {
            spec["volumes"] = json!([{"name": "scratch", "emptyDir": {}}]);
        }
        // kubectl requests all evictions of a node concurrently, long before the first replacement is ready.
        let ready_after = if self.becomes_ready() { "3s" } else { "never" };
        json!({"metadata": {"labels": labels, "annotations": {READY_AFTER: ready_after}}, "spec": spec})
    }
}

/// Returns the zone of the node at `index`. The first and the third node share one.
pub(super) fn zone(namespace: &str, index: usize) -> String {
    format!("{namespace}-{}", index % 2)
}

/// Returns a PersistentVolume in the first zone, and the claim `data` that is bound to it.
fn zonal_volume(namespace: &str) -> [Value; 2] {
    let in_zone = json!({"matchExpressions": [{"key": ZONE, "operator": "In", "values": [zone(namespace, 0)]}]});
    let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": namespace},
        "spec": {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteMany"], "nfs": {"server": "nfs.invalid", "path": "/"},
            "claimRef": {"namespace": namespace, "name": "data"}, "nodeAffinity": {"required": {"nodeSelectorTerms": [in_zone]}}}});
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteMany"], "volumeName": namespace, "resources": {"requests": {"storage": "1Gi"}}}});
    [volume, claim]
}
