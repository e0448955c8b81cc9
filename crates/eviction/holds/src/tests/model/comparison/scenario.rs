//! The dimensions of a drain. All times are in seconds.

use belay_testing::chance::SeededRng;

use crate::policy::Mode;
use crate::testing::KARPENTER_USER;

/// The drain of `node-1`, which runs pods of a Deployment and can run the members of a StatefulSet.
#[derive(Clone, Debug)]
pub(super) struct Scenario {
    /// Otherwise the default policy covers the Deployment.
    pub(super) has_opted_in: bool,
    /// `None` is `Auto`.
    pub(super) method: Option<Mode>,
    pub(super) workload: Application,
    pub(super) startup: Start,
    pub(super) budget: Option<MinAvailable>,
    /// How many more pods the namespace's quota allows, if it has one.
    pub(super) spare_quota: Option<usize>,
    pub(super) capacity: Capacity,
    pub(super) neighbor: Option<Neighbor>,
    pub(super) client: Client,
    pub(super) interruption: Option<Interruption>,
    /// How long each cache lags.
    pub(super) lag: u8,
    /// A change by another client, and when it happens.
    pub(super) concurrent: Option<(Change, i64)>,
    /// The `gracePeriodSeconds` of the evictions.
    pub(super) eviction_grace: Option<i64>,
    /// A single replica's new pod crashes while another pod has a lock. Its budget has `maxUnavailable: 1`, unless it has
    /// another one.
    pub(super) has_lock: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Application {
    pub(super) replicas: i32,
    /// Otherwise the pods are spread over the nodes.
    pub(super) is_on_one_node: bool,
    pub(super) min_ready: i64,
    pub(super) has_pre_stop_hook: bool,
    pub(super) grace_period: i64,
    /// Otherwise a pod stops within two seconds.
    pub(super) needs_grace_period: bool,
}

/// How a new pod of the Deployment starts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Start {
    pub(super) seconds: i64,
    /// A startup probe allows twice that time.
    pub(super) is_declared: bool,
    /// The running pods were briefly unready long after their start.
    pub(super) has_flapped: bool,
    pub(super) crashes: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MinAvailable {
    One,
    AllReplicas,
}

/// The free capacity of the other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Capacity {
    Plenty,
    OnePod,
    Full,
    AllCordoned,
}

/// A StatefulSet in the same namespace, which Belay does not protect.
#[derive(Clone, Copy, Debug)]
pub(super) struct Neighbor {
    pub(super) members: usize,
    /// Its pods can run only on `node-1`.
    pub(super) is_pinned: bool,
    /// A new pod of the Deployment becomes ready only while the first member is ready.
    pub(super) is_dependency: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Client {
    Kubectl,
    /// `kubernetes.core.k8s_drain`, which fails at the first denial.
    Ansible,
    Draino,
    ClusterAutoscaler,
    Karpenter,
}

/// The node is a Spot instance, and gets its notice when the drain starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interruption {
    /// AWS Node Termination Handler taints the node.
    Tainted,
    /// Only a label shows that the node is a Spot instance on AWS.
    Unannounced,
    /// The handler of an Azure Spot VM taints the node.
    Short,
}

impl Interruption {
    /// Returns when the node terminates.
    pub(super) fn notice(self) -> i64 {
        match self {
            Self::Tainted | Self::Unannounced => 120,
            Self::Short => 30,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Rollout,
    /// A rollout whose pods crash.
    FailingRollout,
    ScaleDown,
    /// kubectl drains `node-2`.
    SecondDrain,
}

impl Scenario {
    pub(super) fn draw(seed: u64) -> Self {
        let rng = &mut SeededRng::from_seed(seed);
        let client = rng.choose(&[
            Client::Kubectl,
            Client::Kubectl,
            Client::Kubectl,
            Client::Ansible,
            Client::Draino,
            Client::ClusterAutoscaler,
            Client::Karpenter,
        ]);
        let interruptions = [
            Interruption::Tainted,
            Interruption::Unannounced,
            Interruption::Short,
        ];
        let interruption = sometimes(rng, 5, &interruptions);
        let changes = [
            Change::Rollout,
            Change::FailingRollout,
            Change::ScaleDown,
            Change::SecondDrain,
        ];

        Self {
            has_opted_in: rng.one_in(4),
            method: sometimes(rng, 4, &[Mode::Restart, Mode::Scale, Mode::Detach]),
            workload: Application::draw(rng),
            startup: Start::draw(rng),
            budget: sometimes(rng, 4, &[MinAvailable::One, MinAvailable::AllReplicas]),
            spare_quota: sometimes(rng, 4, &[0, 1]),
            capacity: sometimes(
                rng,
                3,
                &[Capacity::OnePod, Capacity::Full, Capacity::AllCordoned],
            )
            .unwrap_or(Capacity::Plenty),
            neighbor: rng.one_in(2).then(|| Neighbor::draw(rng)),
            client,
            // An autoscaler's own removal of a node is no interruption.
            interruption: interruption.filter(|_| !client.is_autoscaler()),
            lag: rng.choose(&[0, 0, 1, 2]),
            concurrent: sometimes(rng, 3, &changes)
                .map(|change| (change, rng.choose(&[-90, -5, 0, 1, 3, 10, 40]))),
            eviction_grace: sometimes(rng, 8, &[110]),
            has_lock: rng.one_in(8),
        }
    }

    pub(super) fn is_locked(&self) -> bool {
        self.has_lock && self.workload.replicas == 1
    }

    /// Returns the grace period of an evicted pod.
    pub(super) fn grace_period(&self) -> i64 {
        self.eviction_grace.unwrap_or(self.workload.grace_period)
    }

    /// Returns how long a pod takes to stop. The model does not tell an eviction from another deletion.
    pub(super) fn shutdown(&self) -> i64 {
        if self.workload.needs_grace_period {
            self.grace_period()
        } else {
            2
        }
    }

    /// Returns the budget's `minAvailable`, or 0.
    pub(super) fn min_available(&self) -> usize {
        match self.budget {
            None => 0,
            Some(MinAvailable::One) => 1,
            Some(MinAvailable::AllReplicas) => self.workload.replicas as usize,
        }
    }

    /// Returns the replica count after the concurrent change.
    pub(super) fn final_replicas(&self) -> i32 {
        let removed = i32::from(self.change() == Some(Change::ScaleDown));
        (self.workload.replicas - removed).max(1)
    }

    pub(super) fn change(&self) -> Option<Change> {
        self.concurrent.map(|(change, _)| change)
    }
}

/// Returns one of the choices in one of `times` draws.
fn sometimes<T: Copy>(rng: &mut SeededRng, times: usize, choices: &[T]) -> Option<T> {
    rng.one_in(times).then(|| rng.choose(choices))
}

impl Application {
    fn draw(rng: &mut SeededRng) -> Self {
        Self {
            replicas: rng.choose(&[1, 1, 1, 2, 3]),
            is_on_one_node: rng.one_in(2),
            min_ready: rng.choose(&[0, 0, 0, 10, 180]),
            has_pre_stop_hook: rng.one_in(2),
            grace_period: rng.choose(&[10, 30, 30, 90]),
            needs_grace_period: rng.one_in(2),
        }
    }
}

impl Start {
    fn draw(rng: &mut SeededRng) -> Self {
        Self {
            seconds: rng.choose(&[4, 4, 20, 45, 90, 200]),
            is_declared: rng.one_in(2),
            has_flapped: rng.one_in(4),
            crashes: rng.one_in(8),
        }
    }
}

impl Neighbor {
    fn draw(rng: &mut SeededRng) -> Self {
        Self {
            members: 1 + rng.below(2),
            is_pinned: rng.one_in(3),
            is_dependency: rng.one_in(3),
        }
    }
}

impl Client {
    pub(super) fn user(self) -> &'static str {
        match self {
            Self::Kubectl | Self::Ansible => "kubernetes-admin",
            Self::Draino => "system:serviceaccount:kube-system:draino",
            Self::ClusterAutoscaler => "system:serviceaccount:kube-system:cluster-autoscaler",
            Self::Karpenter => KARPENTER_USER,
        }
    }

    /// Returns the field manager of the client's cordon.
    pub(super) fn field_manager(self) -> &'static str {
        match self {
            Self::Ansible => "OpenAPI-Generator",
            _ => "kubectl",
        }
    }

    /// Returns the pause between two requests for a pod.
    pub(super) fn retry_interval(self) -> i64 {
        match self {
            Self::Kubectl | Self::Ansible | Self::Draino => 5,
            Self::ClusterAutoscaler | Self::Karpenter => 10,
        }
    }

    /// Returns after how long the client gives up. Cluster Autoscaler limits only the evictions.
    pub(super) fn timeout(self) -> Option<i64> {
        match self {
            Self::Kubectl | Self::Ansible | Self::Karpenter => None,
            Self::Draino => Some(510),
            Self::ClusterAutoscaler => Some(120),
        }
    }

    /// Returns whether the client deletes the drained node, and adds a node for an unschedulable pod.
    pub(super) fn is_autoscaler(self) -> bool {
        matches!(self, Self::ClusterAutoscaler | Self::Karpenter)
    }
}
