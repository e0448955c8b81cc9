//! The holds of a surge's victims: which are still open, and what becomes of those that are not.

use std::collections::BTreeSet;

use jiff::Timestamp;

use super::capacity::{Capacity, awaited, stays};
use super::scale_target::ScaleTarget;
use crate::action::Action;
use crate::answer::Held;
use crate::drain;
use crate::handover::hold_status::{
    abandon, complete, complete_if_victim_stayed, completed, is_abandoned, note_awaited, release,
};
use crate::handover::plan::{Input, Plan};
use crate::handover::{LivePod, Workload};
use crate::policy::{Trigger, Unsupported};
use crate::view::PodView;
use crate::view::hold::{HoldStatus, HoldTrigger, HoldView, Outcome, Phase, REFUSED};
use crate::view::surge::SurgeRecord;

/// An open hold, and its victim, which stands.
#[derive(Clone, Copy, Debug)]
pub(super) struct Open<'a> {
    pub(super) hold: &'a HoldView,
    pub(super) victim: &'a PodView,
}

/// The victims of a workload.
#[derive(Debug, Default)]
pub(super) struct Victims<'a> {
    /// Those that need a stand-in, the first asked for first.
    pub(super) open: Vec<Open<'a>>,
    /// UIDs of those that were let go in this surge, by their hold or by the record, and still stand. One that was let go
    /// before it and stays, since its drainer gave up, serves like any other pod.
    pub(super) let_go: BTreeSet<&'a str>,
    /// Those that were let go by the record and are to go with a replica that has yet to go; their holds are open.
    pub(super) due: Vec<Open<'a>>,
    /// UIDs of those that the surge was raised for and whose holds are not seen: they are not seen yet, or were deleted.
    pub(super) unseen: BTreeSet<&'a str>,
    /// Only a live read tells whether one of the latter still stands.
    pub(super) needs_live_pods: bool,
    /// When the eviction of any of them was last asked for; absent where there is none, or one that nobody need ask for.
    last_asked: Option<Timestamp>,
    /// One of them is to go whether anybody asks or not: its node is about to.
    urgent: bool,
}

impl Victims<'_> {
    /// When all of them count as abandoned; absent where none can be, or where there is none.
    pub(super) fn abandoned_at(&self, input: &Input<'_>) -> Option<Timestamp> {
        let last = self.last_asked.filter(|_| !self.urgent)?;
        Some(last.saturating_add(input.rules.abandon_after).unwrap_or(Timestamp::MAX))
    }
}

/// When the eviction of a victim was last asked for, or might have been: who is let go is given as much time as who asks.
fn last_requested_at(hold: &HoldView) -> Timestamp {
    hold.status.released_at.into_iter().fold(drain::last_request(hold), Timestamp::max)
}

/// Ends the holds that are to end whatever comes of the surge, and says which victims are left.
pub(super) fn sort<'a>(
    input: &Input<'a>,
    workload: &'a Workload<'a>,
    unsupported: Option<Unsupported>,
    holds: &[(&'a HoldView, Option<&'a PodView>)],
    plan: &mut Plan,
) -> Victims<'a> {
    let now = input.now;
    let deployment = workload.deployment;
    let scale_target = ScaleTarget::of(workload);
    let record = scale_target.record;
    let mut victims = Victims::default();
    let recorded = record.iter().flat_map(|record| &record.released);
    victims.let_go.extend(recorded.map(String::as_str).filter(|uid| is_running(workload, uid)));
    let is_seen = |uid: &&str| holds.iter().any(|(hold, _)| hold.spec.victim_uid == **uid);
    let awaited = record.iter().flat_map(|record| &record.awaited);
    let unseen: Vec<&str> = awaited.map(String::as_str).filter(|uid| !is_seen(uid)).collect();
    // Pods that are not in the cache may not be there yet.
    victims.needs_live_pods = input.live.is_none() && unseen.iter().any(|uid| !is_running(workload, uid));
    let is_gone = |uid: &&str| {
        let is_read = |live: &LivePod| live.pod.is_active() && &*live.pod.uid == *uid;
        !is_running(workload, uid) && input.live.is_some_and(|live| !live.iter().any(is_read))
    };
    victims.unseen.extend(unseen.into_iter().filter(|uid| !is_gone(uid)));
    victims.urgent = victims.unseen.iter().any(|uid| will_be_recreated(input, workload, uid));
    // Where the hold of one was deleted, nothing else tells when it was asked for.
    let is_kept = !victims.let_go.is_empty() || !victims.unseen.is_empty();
    victims.last_asked = record.filter(|_| is_kept).map(|record| record.since);
    let mut spent = 0;
    for (hold, victim) in holds.iter().copied() {
        let standing = victim.filter(|victim| !victim.terminating);
        let of_this = deployment.uid == hold.spec.workload.uid;
        let is_let_go = victims.let_go.contains(hold.spec.victim_uid.as_str());
        let sequence = match (hold.status.phase, standing) {
            (Phase::Completed, _) => completed(input, hold, victim, plan),
            (Phase::Released, _) => released(input, workload, hold, victim, plan),
            _ if !of_this => release(hold, Outcome::VictimGone, "its Deployment is gone".to_owned(), now),
            (_, None) => victim_gone(workload, hold, record, now),
            (_, Some(victim)) if is_let_go && scale_target.lag(deployment) > 0 && now < hold.spec.deadline => {
                victims.due.push(Open { hold, victim });
                plan.wake(hold.spec.deadline);
                Vec::new()
            }
            (_, Some(_)) if is_let_go => handed_over(hold, now),
            (_, Some(_)) if unsupported.is_some_and(Unsupported::ends_holds) => {
                let why = unsupported.map(Unsupported::advice).unwrap_or_default();
                release(hold, Outcome::NotNeeded, why, now)
            }
            (_, Some(_)) if now >= hold.spec.deadline => {
                let why = format!("no stand-in was available by {}", hold.spec.deadline.strftime("%H:%M:%SZ"));
                release(hold, Outcome::Expired, hold.status.ending_message(&why), now)
            }
            (_, Some(_)) if record.is_none() && unsupported.is_some() && spare_pods(input, workload, hold) > spent => {
                spent += 1;
                handed_over(hold, now)
            }
            (_, Some(_)) if record.is_none() && is_abandoned(input, hold, plan) => abandon(hold, now),
            (_, Some(victim)) => {
                victims.open.push(Open { hold, victim });
                Vec::new()
            }
        };
        let is_open = sequence.is_empty() && !hold.status.phase.is_released();
        if let Some(victim) = standing.filter(|_| of_this) {
            let ended_at = hold.status.released_at.unwrap_or(now);
            if !is_open && record.is_some_and(|record| ended_at > record.since) {
                victims.let_go.insert(&victim.uid);
            }
            if is_open || victims.let_go.contains(&*victim.uid) {
                // What is released in this very step was just asked for, as it were.
                let asked = if is_open || hold.status.phase.is_released() { last_requested_at(hold) } else { now };
                victims.last_asked = victims.last_asked.max(Some(asked));
                victims.urgent |= is_open && is_urgent(workload, hold);
            }
        }
        plan.add(sequence);
    }
    victims
}

/// Where somebody else has added what no surge could: how many pods came during this hold, on nodes that stay, that no
/// other victim was let go for. None until all replicas are available.
fn spare_pods(input: &Input<'_>, workload: &Workload<'_>, hold: &HoldView) -> usize {
    if workload.deployment.replicas == 1 || !is_fully_available(workload, input.now) {
        return 0;
    }
    let since = Some(hold.spec.requested_at);
    let came = workload.active_pods().filter(|pod| pod.ready_since >= since && stays(workload, pod.node.as_deref()));
    came.count().saturating_sub(input.holds.iter().filter(|(other, _)| other.status.released_at >= since).count())
}

/// The pod is there, and not going.
fn is_running(workload: &Workload<'_>, uid: &str) -> bool {
    workload.pods.iter().any(|pod| &*pod.uid == uid && !pod.terminating && !pod.is_finished())
}

/// Nobody need ask for it: its node is about to go. (Who responds to an EvictionRequest asks for as long as that stands.)
fn is_urgent(workload: &Workload<'_>, hold: &HoldView) -> bool {
    hold.spec.trigger == HoldTrigger::NodeRemoval && workload.node_removals.contains_key(hold.spec.victim_node.as_str())
}

/// Its hold is made again by itself, since its node is still about to go: the surge goes on meanwhile.
fn will_be_recreated(input: &Input<'_>, workload: &Workload<'_>, uid: &str) -> bool {
    let acts = input.protection.is_some_and(|protection| protection.settings.trigger == Trigger::OnNodeRemoval);
    let node = workload.pods.iter().find(|pod| &*pod.uid == uid).and_then(|pod| pod.node.as_deref());
    acts && node.is_some_and(|node| workload.node_removals.contains_key(node))
}

/// The victim is let go, since enough others serve.
pub(super) fn handed_over(hold: &HoldView, now: Timestamp) -> Vec<Action> {
    release(hold, Outcome::HandedOver, "enough others are available without it".to_owned(), now)
}

/// The victim is going or gone before its hold was released.
fn victim_gone(workload: &Workload<'_>, hold: &HoldView, record: Option<&SurgeRecord>, now: Timestamp) -> Vec<Action> {
    let uid = hold.spec.victim_uid.as_str();
    let newest = workload.newest().and_then(|newest| newest.template_hash.as_deref());
    let rolled = !hold.spec.victim_hash.is_empty() && newest.is_some_and(|newest| newest != hold.spec.victim_hash);
    let enough = match record {
        Some(record) => {
            let let_go = record.released.iter().map(String::as_str).collect();
            record.released.iter().any(|released| released == uid)
                || Capacity::seen(workload, let_go, now).suffices_without(uid, record)
        }
        None => hold.status.restarted_at.is_some() && is_fully_available(workload, now),
    };
    let (outcome, message) = if enough {
        (Outcome::HandedOver, "enough others are available without it")
    } else if now >= hold.spec.deadline {
        (Outcome::Expired, "it went at its deadline, before a stand-in was available")
    } else if rolled && workload.newest_pods().any(|pod| pod.ready_since.is_some()) {
        (Outcome::HandedOver, "the rollout of its Deployment replaces it")
    } else {
        (Outcome::VictimGone, "the victim was removed by somebody else")
    };
    release(hold, outcome, message.to_owned(), now)
}

/// As many pods are available as the Deployment asks for.
fn is_fully_available(workload: &Workload<'_>, now: Timestamp) -> bool {
    let available = Capacity::seen(workload, BTreeSet::new(), now).available();
    i32::try_from(available).unwrap_or(i32::MAX) >= workload.deployment.replicas
}

/// A released hold is completed when its victim is gone and the workload is whole again.
fn released(
    input: &Input<'_>,
    workload: &Workload<'_>,
    hold: &HoldView,
    victim: Option<&PodView>,
    plan: &mut Plan,
) -> Vec<Action> {
    if let Some(victim) = victim {
        return complete_if_victim_stayed(input, hold, victim, plan);
    }
    let now = input.now;
    let steps = complete(hold, is_fully_available(workload, now), plan, now);
    if steps.is_empty() {
        wake_when_available(workload, plan, now);
    }
    steps
}

/// Pods become available by time alone.
pub(super) fn wake_when_available(workload: &Workload<'_>, plan: &mut Plan, now: Timestamp) {
    let pods = workload.pods.iter().filter(|pod| !pod.terminating && !pod.is_finished());
    let coming = pods.filter_map(|pod| pod.available_at(workload.deployment.min_ready_seconds)).filter(|at| *at > now);
    if let Some(at) = coming.min() {
        plan.wake(at);
    }
}

/// What an open hold says while it waits.
pub(super) fn waiting(
    input: &Input<'_>,
    workload: &Workload<'_>,
    open: &Open<'_>,
    unsupported: Option<Unsupported>,
) -> HoldStatus {
    let Open { hold, victim } = open;
    let awaited = awaited(workload, victim, input.now);
    let told = Held::awaiting_stand_in(workload, victim, &awaited, hold.spec.deadline, input.now);
    let refusal = input.refused.map(|why| format!("no replica can be added to stand in for it{REFUSED}{why}"));
    let told = told.with_blocker(victim, unsupported, refusal.as_deref(), input.now);
    HoldStatus { phase: Phase::Active, reason: told.reason.to_owned(), message: told.awaited, ..hold.status.clone() }
}

/// Nothing to do but to wait; what is awaited is written down when it changes.
pub(super) fn wait(
    input: &Input<'_>,
    workload: &Workload<'_>,
    open: &Open<'_>,
    unsupported: Option<Unsupported>,
    plan: &mut Plan,
) {
    plan.wake(open.hold.spec.deadline);
    let Open { hold, .. } = open;
    // A hold that knows of a surge which is not there any more counts as interrupted. So it is told only of one that
    // knows of it: that one does not end before it by mistake.
    let surge = ScaleTarget::of(workload).record.filter(|record| record.awaited.contains(&hold.spec.victim_uid));
    let restarted_at = hold.status.restarted_at.or(surge.map(|record| record.since));
    let status = HoldStatus { restarted_at, ..waiting(input, workload, open, unsupported) };
    plan.add(note_awaited(workload.deployment, hold, status));
}
