//! Generates a workload, its nodes and an eviction client from a seed.

use std::time::Duration;

use belay_testing::chance::SeededRng;

/// Seconds that a pod with a preStop sleep keeps serving.
pub(super) const PRE_STOP: u64 = 6;

/// The policy's `readinessDeadlineSeconds`. It is longer than Belay's wait for an unschedulable replacement.
pub(super) const DEADLINE: u64 = 100;

/// Everything that the two drains of a pair have in common.
#[derive(Clone, Debug)]
pub(super) struct Case {
    pub(super) seed: u64,
    /// The policy's `handover`.
    pub(super) handover: &'static str,
    pub(super) replicas: usize,
    /// The number of pods on the drained node, which is in zone `a`. Every other pod fills a node of its own.
    pub(super) drained_pods: usize,
    /// The zones of the empty nodes.
    pub(super) spare_zones: &'static [&'static str],
    /// How long a pod takes to become ready.
    pub(super) start: Duration,
    pub(super) strategy: Strategy,
    pub(super) rollout: Rollout,
    /// How many more pods a ResourceQuota allows.
    pub(super) quota_headroom: Option<usize>,
    pub(super) placement: Placement,
    pub(super) budget: Option<Budget>,
    /// How many more replicas a HorizontalPodAutoscaler allows.
    pub(super) autoscaler_headroom: Option<usize>,
    pub(super) hook: Hook,
    pub(super) self_healing: Option<SelfHealing>,
    /// Whether an admission policy denies every update of the Deployment.
    pub(super) is_frozen: bool,
    pub(super) client: Client,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Strategy {
    Default,
    /// `maxSurge` and `maxUnavailable`.
    Rolling(i32, i32),
    Recreate,
}

/// The state of the Deployment's rollout when the drain starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rollout {
    Complete,
    Paused,
    /// The new pods never become ready, and the progress deadline has passed.
    Failed,
    InProgress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    Anywhere,
    /// A required spread over zones. The pods also prefer zone `b`, so a scheduler that counts a held pod breaks it.
    ZoneSpread,
    PreferredZoneSpread,
    HostSpread,
    HostAntiAffinity,
    ZoneAntiAffinity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Budget {
    MaxUnavailable(usize),
    MinAvailable(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hook {
    None,
    Sleep,
    /// Only a container that serves no requests has the preStop sleep.
    SleepInSidecar,
}

/// A GitOps tool that reverts drift.
#[derive(Clone, Copy, Debug)]
pub(super) struct SelfHealing {
    /// Whether the Deployment has Argo CD's tracking annotation.
    pub(super) is_visible: bool,
    pub(super) delay: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Client {
    Kubectl,
    /// `kubectl drain --grace-period`, for pods whose preStop sleep would take ten minutes.
    KubectlWithGracePeriod,
    /// Taints the node, and retries each eviction every second, as Karpenter does at first.
    Eager,
    /// Cordons the node, and retries each eviction every 10 seconds, as Cluster Autoscaler does.
    Slow,
    /// Evicts one pod, and waits until it is deleted before it evicts the next.
    Sequential,
    /// Requests each eviction once, and then removes the remaining pods by force, as a reboot does.
    Once,
}

impl Case {
    pub(super) fn generate(seed: u64) -> Self {
        use {Client::*, Placement::*};
        let rng = &mut SeededRng::from_seed(seed);
        let replicas: usize = rng.choose(&[1, 1, 2, 2, 3, 4]);
        let placements = [ZoneSpread, ZoneSpread, PreferredZoneSpread, HostSpread, HostAntiAffinity, ZoneAntiAffinity];
        let placement = sometimes(rng, 2, &placements).filter(|it| *it != ZoneAntiAffinity || replicas <= 2);
        let strategies = [Strategy::Rolling(1, 0), Strategy::Rolling(0, 1), Strategy::Rolling(1, 1)];
        let strategy = sometimes(rng, 15, &[Strategy::Recreate]).or(sometimes(rng, 2, &strategies));
        // With Recreate, a rollout leaves no old pod to drain.
        let rollout = sometimes(rng, 3, &[Rollout::Paused, Rollout::Failed, Rollout::InProgress])
            .filter(|it| *it == Rollout::Paused || strategy != Some(Strategy::Recreate));
        let is_rolling_out = rollout == Some(Rollout::InProgress);
        let budgets = [
            Budget::MaxUnavailable(1),
            Budget::MaxUnavailable(1),
            Budget::MinAvailable(replicas - 1),
            Budget::MinAvailable(1),
            Budget::MaxUnavailable(0),
        ];
        let healers = [(true, 2), (false, 2), (false, 0)]
            .map(|(is_visible, delay)| SelfHealing { is_visible, delay: Duration::from_secs(delay) });
        let client =
            rng.choose(&[Kubectl, Kubectl, Kubectl, KubectlWithGracePeriod, Eager, Eager, Slow, Sequential, Once]);
        // The drain must start before the rollout has replaced a pod.
        let start = Duration::from_secs(rng.choose(&[1, 3, 8]).max(if is_rolling_out { 8 } else { 0 }));
        Self {
            seed,
            handover: rng.choose(&["Auto", "Detach"]),
            replicas,
            drained_pods: if placement.is_some() { 1 } else { 1 + rng.below(replicas) },
            spare_zones: sometimes(rng, 4, &[&[][..], &["a"], &["b"]]).unwrap_or(&["a", "b"]),
            start,
            strategy: strategy.unwrap_or(Strategy::Default),
            rollout: rollout.unwrap_or(Rollout::Complete),
            quota_headroom: sometimes(rng, 6, &[0, 1]).filter(|_| !is_rolling_out),
            placement: placement.unwrap_or(Anywhere),
            budget: sometimes(rng, 3, &budgets),
            autoscaler_headroom: sometimes(rng, 4, &[0, 3]),
            hook: sometimes(rng, 4, &[Hook::None, Hook::SleepInSidecar]).unwrap_or(Hook::Sleep),
            self_healing: sometimes(rng, 4, &healers),
            is_frozen: rng.one_in(12) && !is_rolling_out,
            client,
        }
    }

    /// Returns the zones of the nodes that run one pod each. With the drained node, they are spread evenly.
    pub(super) fn other_zones(&self) -> impl Iterator<Item = &'static str> {
        ["b", "a"].into_iter().cycle().take(self.replicas - self.drained_pods)
    }

    /// Returns whether a second pod is ruled out, so that Belay stops the old pod before its replacement starts.
    pub(super) fn stops_first(&self) -> bool {
        self.strategy == Strategy::Recreate && self.handover == "Auto" && self.replicas == 1
    }
}

/// Returns one of `choices` with a probability of 1 in `times`.
fn sometimes<T: Copy>(rng: &mut SeededRng, times: usize, choices: &[T]) -> Option<T> {
    rng.one_in(times).then(|| rng.choose(choices))
}
