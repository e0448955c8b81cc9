//! Evicts a pinned pod last: a pod that can run only on its node is held while Belay holds another pod on that node.
//!
//! An evicted pinned pod is down until its node returns, so every hold on the node would lengthen its outage. kubectl
//! sends all evictions concurrently, so a pod that Belay *would* hold counts too, for [`UNREQUESTED_GRACE`].
//!
//! Nothing is stored in the API. The other holds have durable deadlines, and this hold ends with them. A pod never waits
//! for a pod that is itself waiting here ([`Candidate::waits_for`]), so two pinned pods cannot hold each other.
//!
//! # Held evictions
//!
//! - `PinnedPodLast`: The pod can run only on its node, so Belay allows its eviction after the node's other holds have
//!   ended. The message names the pod that it is waiting for. There is no EvictionHold. To evict the pod now, annotate
//!   it with `belay.dev/handover=Off`.

#[cfg(test)]
mod tests;

use std::time::Duration;

use jiff::Timestamp;

use crate::answer::{Allowed, Answer, Held};
use crate::busy::eviction::{PassReason, Step};
use crate::drain::Moment;
use crate::eviction::{BusyRuleResult, EvictionOutcome};
use crate::hold::{self, Facts, Request, Rules};
use crate::node_removal::{NodeRemoval, client_deadline};
use crate::policy::{self, Unsupported};
use crate::view::{PodView, Strategy};

/// How long a pinned pod waits for pods that have no EvictionHold. A client that evicts one pod at a time, or only some
/// pods, does not request their eviction until the pinned pod is gone.
pub const UNREQUESTED_GRACE: Duration = Duration::from_secs(30);

/// What another pod on the node is held for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Its replacement starts while it runs.
    Handover,
    /// Its `Recreate` Deployment is restarted.
    Recreate,
    /// A busy rule holds it.
    Busy,
}

/// Another pod on the node that Belay holds or would hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Neighbor {
    /// The pod's `namespace/name`.
    pub name: String,
    pub cause: Cause,
    /// Whether the pod has an open EvictionHold.
    pub is_recorded: bool,
    /// The latest time at which the pod is released.
    pub deadline: Timestamp,
}

impl Neighbor {
    /// Returns the neighbor if `outcome`, the result of a real eviction request for it, is a hold.
    pub fn from_outcome(namespace: &str, outcome: &EvictionOutcome, strategy: Option<Strategy>) -> Option<Self> {
        let held = outcome.answer.held()?;
        let cause = match strategy {
            _ if outcome.is_decided_by_rule => Cause::Busy,
            Some(Strategy::Recreate) => Cause::Recreate,
            _ => Cause::Handover,
        };
        let name = format!("{namespace}/{}", held.victim);
        Some(Self { name, cause, is_recorded: outcome.record.is_none(), deadline: held.deadline })
    }
}

/// A pod that is held if it is pinned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Candidate {
    /// A rule for jobs selects the pod, so it can take a job while it waits.
    pub can_become_busy: bool,
}

impl Candidate {
    /// Returns the candidate if the pod is ready, and would otherwise stop now: its eviction would be allowed without a
    /// hold, or would restart its `Recreate` Deployment. A pod that was held and released is not held again.
    pub fn new(
        request: &Request<'_>,
        rules: &Rules,
        by_rule: &BusyRuleResult,
        facts: &Facts<'_>,
        now: Moment,
    ) -> Option<Self> {
        let can_become_busy = match by_rule {
            BusyRuleResult::NoRule | BusyRuleResult::Evaluated(Step::Pass(PassReason::Recovered)) => false,
            BusyRuleResult::Evaluated(Step::Pass(_)) => true,
            BusyRuleResult::NotSynced | BusyRuleResult::Evaluated(_) => return None,
        };
        facts.victim?.ready_since?;
        if policy::evictor_matches(&rules.ignore_evictors, request.evictor) || rules.ignores_restarter(request.evictor)
        {
            return None;
        }
        let by_policy = hold::decide(&Request { dry_run: false, ..*request }, rules, facts, None, now);
        let would_stop = match by_policy.answer {
            Answer::Allow(Allowed::Unsupported(why)) => why != Unsupported::ZeroReplicas,
            Answer::Allow(Allowed::NotProtected | Allowed::InvalidOptIn(_) | Allowed::NoController) => true,
            Answer::Allow(_) => false,
            Answer::Hold(_) => by_policy.record.is_some() && strategy(facts) == Some(Strategy::Recreate),
        };
        would_stop.then_some(Self { can_become_busy })
    }

    /// Returns whether the pod waits for a neighbor. `is_recorded` means that the neighbor's hold has started.
    pub fn waits_for(self, cause: Cause, is_recorded: bool) -> bool {
        match cause {
            Cause::Handover => true,
            // Until its hold starts, the neighbor can be a candidate itself.
            Cause::Recreate => is_recorded,
            // Two such pods could take jobs in turn, each while it waits for the other.
            Cause::Busy => !self.can_become_busy,
        }
    }
}

/// Returns the strategy of a protected pod's workload.
pub fn strategy(facts: &Facts<'_>) -> Option<Strategy> {
    facts.workload.map(|workload| workload.deployment.strategy)
}

/// Returns whether a controller of this kind recreates an evicted pod, which then waits for its node. The pods of a
/// DaemonSet, and mirror pods, which their Node owns, also run on a cordoned node.
pub fn is_recreated_after_drain(controller_kind: Option<&str>) -> bool {
    controller_kind.is_some_and(|kind| !matches!(kind, "DaemonSet" | "Node"))
}

/// A pod that can run only on a node that is being removed.
#[derive(Clone, Copy, Debug)]
pub struct PinnedPod<'a> {
    pub pod: &'a PodView,
    pub removal: &'a NodeRemoval,
    /// `spec.terminationGracePeriodSeconds`.
    pub grace_period_seconds: Option<i64>,
}

/// A webhook replica's in-memory state for a pinned pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    /// When the drain's first request arrived.
    first: Timestamp,
    /// Uptime at the first request of the drain, or at the last request that found a recorded hold. A busy pod's
    /// handover starts only after its job, and has no EvictionHold until its next eviction request.
    grace_started: Duration,
    /// Uptime at the latest request.
    last: Duration,
}

/// The response to a pinned pod's eviction request, and the state to store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// `None` if the pod has nothing to wait for.
    pub held: Option<Held>,
    pub memory: Memory,
}

/// Decides the eviction of a pinned pod. `neighbors` are the pods that it [waits for](Candidate::waits_for).
pub fn decide(
    request: &Request<'_>,
    rules: &Rules,
    pinned: &PinnedPod<'_>,
    neighbors: &[Neighbor],
    memory: Option<Memory>,
    now: Moment,
) -> Decision {
    let PinnedPod { pod, removal, grace_period_seconds } = *pinned;
    let elapsed = |since: Duration| now.uptime.saturating_sub(since);
    let memory = memory.filter(|memory| elapsed(memory.last) < rules.abandon_after.unsigned_abs());
    let unrequested = memory.filter(|_| !neighbors.iter().any(|neighbor| neighbor.is_recorded));
    let memory = Memory {
        first: memory.map_or(now.wall, |memory| memory.first),
        grace_started: unrequested.map_or(now.uptime, |memory| memory.grace_started),
        last: now.uptime,
    };
    let node_deadlines = [
        removal.until_for(grace_period_seconds),
        client_deadline(request.evictor, removal.tainted_by, memory.first, grace_period_seconds),
    ];
    let deadline = neighbors.iter().map(|neighbor| neighbor.deadline).max();
    let deadline = deadline.map(|latest| node_deadlines.into_iter().flatten().fold(latest, Timestamp::min));
    let deadline = deadline.filter(|at| now.wall < *at && elapsed(memory.grace_started) < UNREQUESTED_GRACE);
    let awaited = neighbors.iter().max_by_key(|neighbor| (neighbor.is_recorded, neighbor.deadline));
    let held = awaited.zip(deadline).map(|(neighbor, deadline)| {
        Held::with_message(pod, "PinnedPodLast", describe(neighbor, neighbors.len() - 1), None, deadline, now.wall)
    });
    Decision { held, memory }
}

fn describe(awaited: &Neighbor, others: usize) -> String {
    let event = match awaited.cause {
        _ if !awaited.is_recorded => "eviction",
        Cause::Handover => "handover",
        Cause::Recreate => "restart",
        Cause::Busy => "job",
    };
    let others = if others == 0 { String::new() } else { format!(" and {others} more") };
    format!(
        "the pod can run only on this node, so it is evicted last; waiting for the {event} of pod {}{others}",
        awaited.name
    )
}
