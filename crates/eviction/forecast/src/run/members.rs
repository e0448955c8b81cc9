//! The holds of the preset `statefulsets`, and the warning for a drain that needs them.
//!
//! The length of each wait is the webhook's [`Condition::longest_wait`].

use belay_busy_rules::members::Condition;
use belay_scheduler::drain::{NodeIndex, PodIndex};
use jiff::SignedDuration;

use super::cluster::Cluster;
use super::grace;
use super::pods::Stage;
use super::recorder::Recorder;
use crate::findings::Description;
use crate::report::FindingReason;
use crate::{advice, messages};

/// The assumed time that an observed startup omits: creating and scheduling the pod, and truncated timestamps.
const OVERHEAD_SECONDS: u64 = 5;

/// A pod's wait for the other members of its StatefulSet. Both values are seconds of the forecast.
struct MemberWait {
    /// Until when the other members are awaited.
    recovered: u64,
    /// When the hold expires.
    deadline: u64,
}

/// Returns the latest time of the first allowed retry, unless a member changes. `None` if the pod is not held.
pub(super) fn member_hold_ends(cluster: &Cluster<'_>, pod: PodIndex) -> Option<u64> {
    let MemberWait {
        recovered,
        deadline,
    } = member_wait(cluster, pod)?;
    let retry = u64::from(cluster.drain_of(pod)?.strategy.retry_seconds);
    let end = (recovered + OVERHEAD_SECONDS).min(deadline) + retry;
    (end > cluster.now).then_some(end)
}

/// Returns the pod's wait for the other members, which can already be over. `None` if no rule holds the pod for
/// them, or if every wait ended before the forecast.
fn member_wait(cluster: &Cluster<'_>, pod: PodIndex) -> Option<MemberWait> {
    let replica = cluster.pods[pod];
    if !replica.is_ready {
        return None;
    }
    let limit = cluster
        .inventory
        .pod(pod)
        .member_hold
        .as_ref()?
        .limit_seconds;

    let mut latest = None;
    let mut is_stalled = false;
    for &other in cluster.pods.siblings(pod) {
        // With `OrderedReady`, a member is not created behind one that does not recover.
        let is_never_created = is_stalled && cluster.pending.uncreated.contains(&other);
        if other == pod || is_never_created {
            continue;
        }
        latest = latest.max(awaited_until(cluster, other, pod, limit));
        if !cluster.pods[other].is_ready {
            is_stalled = true;
        }
    }

    Some(MemberWait {
        recovered: latest?,
        deadline: replica.awaits_members_since.unwrap_or(cluster.now) + u64::from(limit),
    })
}

/// Returns until when `held` waits for `member`. `None` if that time was before the forecast.
fn awaited_until(
    cluster: &Cluster<'_>,
    member: PodIndex,
    held: PodIndex,
    limit: u32,
) -> Option<u64> {
    let inventory = cluster.inventory;
    let facts = inventory.pod(member);
    let replica = cluster.pods[member];

    let needs_held_node = facts.needs_own_node
        && replica.stage == Stage::Unplaced
        && replica
            .removal
            .is_some_and(|removal| cluster.pods[held].stage == Stage::Bound(removal.node));
    let down_since = replica
        .removal
        .map(|removal| removal.second.max(replica.created));
    let (condition, since) = if replica.is_ready {
        (Condition::Ready, replica.ready_since)
    } else if needs_held_node {
        (Condition::NeedsSameNode, down_since)
    } else {
        let terminating_since = facts.is_terminating.then_some(0);
        (Condition::NotReady, down_since.or(terminating_since))
    };

    let min_ready = inventory.workload_of(member).min_ready_seconds.into();
    let wait = condition
        .longest_wait(min_ready, SignedDuration::from_secs(limit.into()))
        .as_secs()
        .unsigned_abs();
    match (since, facts.readiness_age_seconds) {
        (Some(since), _) => Some(since + wait),
        // The member has had its condition since before the forecast.
        (None, Some(age)) => wait.checked_sub(age.into()).filter(|left| *left > 0),
        (None, None) => (!replica.is_ready).then_some(wait),
    }
}

/// Returns whether the pod has a hold that is long enough for one member to become available.
pub(super) fn hold_covers_recovery(cluster: &Cluster<'_>, pod: PodIndex) -> bool {
    let inventory = cluster.inventory;
    let recovery = inventory.shortest_stop_seconds(pod)
        + inventory.startup_seconds(pod)
        + u64::from(inventory.workload_of(pod).min_ready_seconds);
    let hold = inventory.pod(pod).member_hold.as_ref();
    hold.is_some_and(|hold| recovery <= u64::from(hold.limit_seconds))
}

/// Returns whether this eviction can follow that of another member too early. The simulated times do not matter,
/// because pods can terminate long before their grace period ends.
pub(super) fn ignores_min_ready(cluster: &Cluster<'_>, pod: PodIndex) -> bool {
    let workload = cluster.inventory.workload_of(pod);
    let needs_min_ready = workload.is_stateful_set() && workload.min_ready_seconds > 0;
    if !needs_min_ready || !cluster.pods[pod].is_ready {
        return false;
    }
    if cluster
        .drain_of(pod)
        .is_none_or(|drain| drain.strategy.is_drain_command)
    {
        return false;
    }

    let is_protected = hold_covers_recovery(cluster, pod)
        && member_wait(cluster, pod).is_none_or(|wait| wait.recovered <= cluster.now);
    let is_removed_member =
        |other: &PodIndex| *other != pod && cluster.pods[*other].removal.is_some();
    !is_protected && cluster.pods.siblings(pod).iter().any(is_removed_member)
}

/// Reports the shortage that is possible if the members on all draining nodes are evicted with this pod. The
/// simulation evicts them one at a time, which takes longest, but the webhook can allow simultaneous requests. Only
/// a budget limits those. Reports nothing for `belay drain`, which checks the other members before each eviction.
pub(super) fn report_simultaneous_evictions(
    cluster: &Cluster<'_>,
    recorder: &mut Recorder<'_>,
    pod: PodIndex,
    node: NodeIndex,
) {
    let inventory = cluster.inventory;
    if inventory.pod(pod).member_hold.is_none() {
        return;
    }
    if cluster
        .drain_of(pod)
        .is_some_and(|drain| drain.strategy.is_drain_command)
    {
        return;
    }

    let is_requested =
        |other: &&PodIndex| cluster.pods[**other].is_ready && cluster.drain_of(**other).is_some();
    let requested = cluster
        .pods
        .siblings(pod)
        .iter()
        .filter(is_requested)
        .count() as u32;
    let together = inventory
        .budgets
        .of(pod)
        .iter()
        .map(|budget| inventory.allowed_evictions(*budget))
        .fold(requested, u32::min);
    if together < 2 {
        return;
    }

    let workload = inventory.pod(pod).workload;
    let downtime = grace::awaited_stop_seconds(cluster, pod) + inventory.startup_seconds(pod);
    let fewest = cluster.pods.ready_pods(workload) - together;
    for reason in inventory.shortages_with(pod, fewest) {
        recorder
            .findings
            .add_possible((workload, reason), std::iter::once(node), fewest, downtime);
    }
}

/// Reports a pod that still waits for another member at the client's timeout.
pub(super) fn report_slow_recovery(
    cluster: &Cluster<'_>,
    recorder: &mut Recorder<'_>,
    pod: PodIndex,
    node: NodeIndex,
) {
    let Some(hold) = &cluster.inventory.pod(pod).member_hold else {
        return;
    };
    let Some(timeout) = cluster.drain_timeout(pod) else {
        return;
    };

    let reason = FindingReason::DrainOutlastsEvictor;
    recorder.describe(pod, reason, || Description {
        message: messages::recovery_outlasts(&hold.rule, timeout),
        fix: advice::RAISE_TIMEOUT.to_owned(),
    });
    recorder.report(pod, reason, node, false);
}
