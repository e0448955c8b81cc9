//! Fixed situations in which a hold or a handover can make a drain worse.

use std::time::Duration;

use super::case::Trait::{
    BrokenScaledObject, FileLock, Gated, HalfAvailable, Helm, HighPriority, HostPort, HostSpread,
    MaxReady, MaxUnavailable, NeedsDatabaseToStart, Pinned, PodAffinity, Recreate, Slots,
    StuckRollout, Unprotected, Webhook,
};
use super::case::{Case, DATABASE, Interference, Limit, Mutation, Trait, Workload};

pub(super) fn all() -> Vec<Case> {
    [
        restarts(),
        surges(),
        neighbors(),
        stalled_replacements(),
        writes(),
    ]
    .concat()
}

/// Returns a case with three nodes and one protected Deployment, whose first replica is on the drained node.
fn alone(name: &str, replicas: usize, traits: &[Trait]) -> Case {
    Case::new(
        name,
        3,
        vec![Workload::new(
            "web",
            &(0..replicas).collect::<Vec<_>>(),
            traits,
        )],
    )
}

/// Gives a replacement enough time for another event to happen during its startup.
fn slow(mut case: Case) -> Case {
    case.workloads[0].startup = 20;
    case
}

/// A restart bypasses the eviction API.
fn restarts() -> Vec<Case> {
    let slow_shutdown = Workload {
        shutdown: 60,
        ..Workload::new("web", &[0], &[Recreate])
    };
    vec![
        Case {
            limit: Limit::Timeout(120),
            ..alone("a1-recreate-budget", 1, &[Recreate, MaxUnavailable(0)])
        },
        Case::new("a2-recreate-shutdown", 3, vec![slow_shutdown]),
    ]
}

/// An additional pod uses up a budget, or blocks another drain.
fn surges() -> Vec<Case> {
    vec![
        alone("b1-unready-surge", 2, &[MaxUnavailable(1), MaxReady(2)]),
        alone("b1-gated-surge", 2, &[MaxUnavailable(1), Gated]),
        Case {
            nodes: vec![0; 2],
            steps: vec![vec![0], vec![1]],
            maintenance: Duration::ZERO,
            ..alone("b2-host-port", 2, &[HostPort, HalfAvailable])
        },
        Case {
            nodes: vec![0; 4],
            steps: vec![vec![0, 1], vec![2, 3]],
            ..alone("e-concurrent-drains", 3, &[HostSpread])
        },
    ]
}

/// An unprotected pod waits for the held node.
fn neighbors() -> Vec<Case> {
    let database = || Workload::new(DATABASE, &[0], &[Unprotected, Pinned]);
    let large = Workload::new("web", &[0], &[Slots(1)]);
    let client = Workload::new("web", &[0, 1], &[NeedsDatabaseToStart, MaxUnavailable(1)]);
    let peers = [
        ("web", &[PodAffinity][..]),
        ("peer", &[PodAffinity, Unprotected]),
    ];
    vec![
        Case {
            nodes: vec![1, 0, 0],
            ..Case::new("c1-no-capacity", 3, vec![database(), large])
        },
        Case::new("c2-needs-database", 3, vec![database(), client]),
        Case::new(
            "c3-pod-affinity",
            3,
            peers
                .map(|(name, traits)| Workload::new(name, &[0], traits))
                .to_vec(),
        ),
    ]
}

/// The replacement is late, or never becomes ready.
fn stalled_replacements() -> Vec<Case> {
    let urgent = Workload::new("web", &[0], &[Slots(2), HighPriority]);
    let preempted = Workload {
        shutdown: 90,
        ..Workload::new("batch", &[1], &[Slots(1), Unprotected])
    };
    vec![
        alone("d1-webhook-spec", 2, &[Webhook(Mutation::Spec)]),
        alone("d2-webhook-label", 2, &[Webhook(Mutation::Label)]),
        alone("d3-broken-keda", 2, &[BrokenScaledObject]),
        alone("d4-gate", 2, &[Gated]),
        alone("d5-rollout-before", 2, &[StuckRollout]),
        Case {
            interference: Some(Interference::BadRollout),
            ..slow(alone("d6-rollout-during", 1, &[]))
        },
        Case {
            interference: Some(Interference::Cordon(1)),
            steps: vec![vec![0], vec![1]],
            ..slow(alone("d7-cordoned-target", 1, &[]))
        },
        alone("d8-leader", 1, &[MaxReady(1)]),
        alone("d8-leader-and-standby", 2, &[MaxReady(1)]),
        alone("d9-file-lock", 1, &[FileLock]),
        Case {
            nodes: vec![2, 2, 1],
            ..Case::new("d-preemption", 3, vec![urgent, preempted])
        },
    ]
}

/// A handover's writes conflict with another client's, or remain after the drain.
fn writes() -> Vec<Case> {
    vec![
        slow(alone("f1-helm", 2, &[Helm])),
        Case {
            limit: Limit::Cancel(120),
            ..alone("f2-late-cancel", 1, &[MaxReady(1)])
        },
        Case {
            limit: Limit::Cancel(20),
            ..alone("f3-early-cancel", 1, &[MaxReady(1)])
        },
    ]
}
