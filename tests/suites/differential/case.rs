//! Describes a cluster and its upgrade, and generates one from a seed.

use std::time::Duration;

use belay_testing::chance::SeededRng;

/// The name of the workload that others can need.
pub(super) const DATABASE: &str = "db";

/// Everything that the two upgrades of a pair have in common.
#[derive(Clone, Debug)]
pub(super) struct Case {
    pub(super) name: String,
    pub(super) is_generated: bool,
    /// Each node's capacity for [`Trait::Slots`].
    pub(super) nodes: Vec<u32>,
    pub(super) workloads: Vec<Workload>,
    /// The nodes that each step drains concurrently.
    pub(super) steps: Vec<Vec<usize>>,
    /// The time between the end of a drain and the uncordon.
    pub(super) maintenance: Duration,
    /// Whether each step waits for the pods that the previous step displaced.
    pub(super) waits_for_pods: bool,
    pub(super) limit: Limit,
    /// What a user does during the first drain.
    pub(super) interference: Option<Interference>,
}

/// The seconds after which an unfinished drain ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    /// The drain has failed.
    Timeout(u64),
    /// The user has canceled the drain, which is not a failure.
    Cancel(u64),
}

impl Limit {
    pub(super) fn duration(self) -> Duration {
        let (Self::Timeout(seconds) | Self::Cancel(seconds)) = self;
        Duration::from_secs(seconds)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Interference {
    /// Starts a rollout of the first workload whose pods never become ready.
    BadRollout,
    Cordon(usize),
}

#[derive(Clone, Debug)]
pub(super) struct Workload {
    pub(super) name: String,
    /// The initial node of each replica.
    pub(super) nodes: Vec<usize>,
    /// The seconds that a pod takes to become ready.
    pub(super) startup: u64,
    /// The seconds that a pod takes to terminate.
    pub(super) shutdown: u64,
    pub(super) traits: Vec<Trait>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trait {
    /// Has no HandoverPolicy.
    Unprotected,
    /// Is a StatefulSet with a local PersistentVolume.
    Pinned,
    /// Has an init container that waits for the database.
    NeedsDatabaseToStart,
    /// Is ready only while the database is.
    NeedsDatabaseToBeReady,
    /// Has a PodDisruptionBudget with this `maxUnavailable`.
    MaxUnavailable(u32),
    /// Has a PodDisruptionBudget with `minAvailable: 50%`.
    HalfAvailable,
    HostPort,
    /// Must run on the same node as the other pods with this trait.
    PodAffinity,
    /// Has a scheduling gate, and a queue that admits only as many pods as there are replicas.
    Gated,
    /// Only this many pods are ready at a time. With 1, only the leader is ready.
    MaxReady(usize),
    /// A pod crashes while another pod runs.
    FileLock,
    /// Is applied server-side without force, also during each drain.
    ServerSideApply,
    /// Is a Helm release, which is upgraded during the drain and after it.
    Helm,
    /// Another tool's webhook changes each update of its pods.
    Webhook(Mutation),
    Recreate,
    HostSpread,
    ZoneSpread,
    AntiAffinity,
    /// Has a ResourceQuota that allows no additional pod.
    Quota,
    Autoscaler,
    /// Has a KEDA ScaledObject that is not ready and has no HorizontalPodAutoscaler.
    BrokenScaledObject,
    Paused,
    /// Has a rollout whose pod never becomes ready, and whose progress deadline has passed.
    FailedRollout,
    /// Has a rollout whose pod never becomes ready, and that has just started.
    StuckRollout,
    /// Requests this much of an extended resource.
    Slots(u32),
    HighPriority,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mutation {
    /// Changes the spec, so that the API server rejects the update.
    Spec,
    Label,
    Annotation,
}

/// The traits that complicate a handover. A generated workload has at most one, and no two workloads have the same.
const OBSTACLES: [Trait; 18] = [
    Trait::HostPort,
    Trait::PodAffinity,
    Trait::Gated,
    Trait::MaxReady(1),
    Trait::FileLock,
    Trait::ServerSideApply,
    Trait::Webhook(Mutation::Spec),
    Trait::Webhook(Mutation::Label),
    Trait::Webhook(Mutation::Annotation),
    Trait::Recreate,
    Trait::HostSpread,
    Trait::ZoneSpread,
    Trait::AntiAffinity,
    Trait::Quota,
    Trait::Autoscaler,
    Trait::Paused,
    Trait::FailedRollout,
    Trait::Slots(1),
];

impl Workload {
    pub(super) fn new(name: &str, nodes: &[usize], traits: &[Trait]) -> Self {
        Self {
            name: name.to_owned(),
            nodes: nodes.to_vec(),
            startup: 10,
            shutdown: 2,
            traits: traits.to_vec(),
        }
    }

    pub(super) fn has(&self, wanted: Trait) -> bool {
        self.traits.contains(&wanted)
    }

    /// Returns whether a tool applies the manifest again during the upgrade.
    pub(super) fn has_applier(&self) -> bool {
        self.has(Trait::ServerSideApply) || self.has(Trait::Helm)
    }

    /// Returns whether a generated workload's replacement can become ready only after the old pod is deleted.
    pub(super) fn excludes_replacement(&self) -> bool {
        use Trait::{FileLock, Gated, MaxReady, PodAffinity, Quota, Slots};
        self.traits.iter().any(|it| {
            matches!(
                it,
                FileLock | Gated | MaxReady(_) | PodAffinity | Quota | Slots(_)
            )
        })
    }

    /// Returns the number of ready pods while no node is drained.
    pub(super) fn normally_ready(&self) -> usize {
        if self.has(Trait::MaxReady(1)) {
            1
        } else {
            self.nodes.len()
        }
    }
}

impl Case {
    /// Returns a case that drains only the first node.
    pub(super) fn new(name: &str, nodes: usize, workloads: Vec<Workload>) -> Self {
        Self {
            name: name.to_owned(),
            is_generated: false,
            nodes: vec![0; nodes],
            workloads,
            steps: vec![vec![0]],
            maintenance: Duration::from_secs(10),
            waits_for_pods: false,
            // A hold that lasts for the default `readinessDeadlineSeconds` still lets the drain finish.
            limit: Limit::Timeout(700),
            interference: None,
        }
    }

    pub(super) fn generate(seed: u64) -> Self {
        let rng = &mut SeededRng::from_seed(seed);
        let (nodes, count) = (4 + rng.below(3), 5 + rng.below(6));
        let mut case = Self::new(&format!("seed-{seed}"), nodes, Vec::new());
        case.add_database_and_client(rng);
        case.workloads
            .push(Workload::new("web", &[rng.below(nodes)], &[]));
        let mut obstacles = OBSTACLES.to_vec();
        while case.workloads.len() < count {
            let obstacle = obstacles.swap_remove(rng.below(obstacles.len()));
            case.add_workload(rng, obstacle);
        }
        // Pod affinity adds two workloads. The first one is also valid without the second.
        case.workloads.truncate(count);
        for workload in &mut case.workloads {
            workload.startup = rng.choose(&[2, 4, 8]);
            workload.shutdown = rng.choose(&[1, 2, 5]);
        }
        let order: Vec<usize> = (0..nodes).collect();
        let steps = order
            .chunks(1 + rng.below(2))
            .map(<[usize]>::to_vec)
            .collect();
        Self {
            is_generated: true,
            steps,
            waits_for_pods: !rng.one_in(4),
            ..case
        }
    }

    /// Gives kubectl the order and the waits of `belay drain`, which would otherwise win just by being slower.
    pub(super) fn one_node_at_a_time(self) -> Self {
        let steps = self
            .steps
            .iter()
            .flatten()
            .map(|&node| vec![node])
            .collect();
        Self {
            steps,
            waits_for_pods: true,
            ..self
        }
    }

    fn add_database_and_client(&mut self, rng: &mut SeededRng) {
        let node = rng.below(self.nodes.len());
        let traits: &[Trait] = if rng.one_in(5) {
            &[Trait::Unprotected]
        } else {
            &[Trait::Unprotected, Trait::Pinned]
        };
        self.workloads
            .push(Workload::new(DATABASE, &[node], traits));
        let need = rng.choose(&[Trait::NeedsDatabaseToStart, Trait::NeedsDatabaseToBeReady]);
        let client_node = if rng.one_in(4) {
            rng.below(self.nodes.len())
        } else {
            node
        };
        self.workloads
            .push(Workload::new("client", &[client_node], &[need]));
    }

    fn add_workload(&mut self, rng: &mut SeededRng, obstacle: Trait) {
        let replicas = match obstacle {
            Trait::PodAffinity | Trait::FileLock | Trait::Recreate | Trait::Slots(_) => 1,
            Trait::MaxReady(_) => 1 + rng.below(2),
            Trait::HostPort | Trait::HostSpread | Trait::ZoneSpread | Trait::AntiAffinity => {
                2 + rng.below(2)
            }
            _ => 1 + rng.below(3),
        };
        let first = rng.below(self.nodes.len() - replicas + 1);
        let nodes: Vec<usize> = (first..first + replicas).collect();
        let name = format!("app-{}", self.workloads.len());
        let mut workload = Workload::new(&name, &nodes, &[obstacle]);
        // A budget that counts a pod that is never ready would block both drains.
        if workload.normally_ready() > 1 && obstacle != Trait::FailedRollout && !rng.one_in(3) {
            workload
                .traits
                .push(rng.choose(&[Trait::HalfAvailable, Trait::MaxUnavailable(1)]));
        }
        workload
            .traits
            .extend(rng.one_in(8).then_some(Trait::Unprotected));
        self.workloads.push(workload);
        match obstacle {
            Trait::PodAffinity => {
                self.workloads.push(Workload::new(
                    &format!("{name}-peer"),
                    &nodes,
                    &[obstacle, Trait::Unprotected],
                ));
            }
            Trait::Slots(slots) => self.nodes[first] = slots,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests;
