//! The eviction decision for a pod that a busy rule selects.
//!
//! It protects pods from eviction clients that do not read hints. A busy pod is held based on the cache. An idle pod is
//! checked again with a live read, because a job may have just been assigned. Each webhook replica computes the
//! deadline itself, as the earliest of those given by the EvictionHold, the pod, its node, the eviction client and the
//! replica's memory. To *retire* an idle pod is to delete its owner (`onIdle: DeleteOwner`).
//!
//! # Held evictions
//!
//! - `PodBusy`: The pod is running a job, or waits for another member to recover. Wait for the job or cancel it, or check
//!   that member. For a busy rule, `belay explain pod` shows which expression matched.
//!   The message includes the kubelet's reason if the pod's containers have not started.
//! - `PodStarting`: The pod's state is `Starting`, or Belay has not seen its owner yet. No action is needed.
//! - `PodStateUnknown`: An expression of the busy rule failed, or the pod's owner is missing or cannot be read, and the
//!   rule's `onUnknown` is `Busy`. The message includes the error.
//! - `OwnerRetiring`: The pod is idle. Its owner is being deleted, and the owner's finalizer decides when the pod is
//!   removed. If this persists, check what the owner is waiting for.

mod recreated;

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

pub use self::recreated::ORIGINAL_POD_GONE;
use super::default_policy::DefaultInputs;
use super::describe::describe_state;
use super::evictor_timeout::evictor_timeout_warning;
use super::hints::recorded_busy_since;
use super::members::{Condition, needs_same_node};
use super::node_drain::{DRAIN_ABANDONED_AFTER, NodeDrain, awaiting_cordon};
use super::objects::OwnerLookup;
use super::rule::{OnBusy, OnIdle, OnUnknown, Rule, State};
use super::state::{StateInputs, evaluate_state, is_exempt};
use super::turns;
use super::verdict::{StateReason, Verdict};
use belay_holds::answer::{Allowed, Answer, Held};
use belay_holds::eviction::busy::{AWAITING_TURN, Decision, PassReason, ReplicaMemory, Step};
use belay_holds::evictors::Evictor;
use belay_holds::handover::default_policy::client_without_retries;
use belay_holds::hold::{Request, Rules};
use belay_holds::node_removal::client_deadline;
use belay_holds::policy::{Skipped, evictor_matches};
use belay_holds::request_series::DEFAULT_ABANDON_AFTER;
use belay_holds::time::{COMPONENT_WAIT, later};
use belay_holds::view::hold::{HoldReason, HoldSpec, HoldView, Phase, WorkloadRef, deadline};
use belay_holds::view::{GroupKind, PodPhase};
use belay_holds::{evictors, node_removal};
use belay_kube_rules::Moment;

/// Upper bound on the time that the controller takes to mark a busy pod. It normally takes seconds.
const HINTS_WRITTEN_WITHIN: SignedDuration = SignedDuration::from_secs(60);

/// How long a `Retire` hold can stay pending before it stops blocking the eviction. It stays pending if there is no
/// leader, a permission is missing, or the owner has other pods. Much longer than a leader change (about 15 seconds).
const RETIRE_PICKUP_TIMEOUT: SignedDuration = SignedDuration::from_secs(60);

/// The pod's rule, state inputs and holds.
#[derive(Clone, Debug)]
pub struct Facts<'a> {
    pub rule: &'a Rule,
    pub state_inputs: StateInputs<'a>,
    /// The pod's `Busy` hold.
    pub busy: Option<&'a HoldView>,
    /// The pod's `Retire` hold.
    pub retire: Option<&'a HoldView>,
    /// The latest hold of an earlier pod with the same name.
    pub predecessor: Option<&'a HoldView>,
    /// The drain state of the pod's node.
    pub node: NodeDrain,
    /// The known eviction client that tainted the pod's node.
    pub tainted_by: Option<&'static Evictor>,
    /// The source of `state_inputs`.
    pub source: ReadSource<'a>,
}

/// The source of a pod's state inputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadSource<'a> {
    /// The cache.
    Cached,
    /// The cache, for a prediction that makes no live read.
    Predicted,
    /// The cache, although its watches have this problem.
    Unsynced(&'a str),
    /// A live read from the API server.
    Live,
    /// The cache, because the live read failed with this error.
    Failed(&'a str),
}

/// Evaluates the rule for one eviction request, or asks the caller for a live read.
///
/// A dry run stores nothing. [`belay_holds::eviction`] formats its response.
pub fn decide(
    request: &Request<'_>,
    rules: &Rules,
    facts: &Facts<'_>,
    memory: Option<&ReplicaMemory>,
    now: Moment,
) -> Step {
    match decide_for_pod(request, rules, facts, memory, now) {
        Step::Decided(decision) if request.dry_run => {
            Step::decided(Decision::unstored(decision.answer))
        }
        step => step,
    }
}

fn decide_for_pod(
    request: &Request<'_>,
    rules: &Rules,
    facts: &Facts<'_>,
    memory: Option<&ReplicaMemory>,
    now: Moment,
) -> Step {
    let pod = facts.state_inputs.pod;
    if request.uid.is_some_and(|uid| uid != &*pod.uid) {
        return Step::decided(Decision::allow(Allowed::UidMismatch));
    }
    if pod.terminating {
        return Step::decided(Decision::allow(Allowed::Terminating));
    }
    if pod.is_finished() {
        return Step::decided(decide_finished(facts, now.wall));
    }
    if let Some(decision) = recreated::decide(request, facts, memory, now) {
        return Step::decided(decision);
    }
    if pod.node.is_none() {
        return Step::decided(Decision::allow(Allowed::Pending));
    }
    if evictor_matches(&rules.ignore_evictors, request.evictor) {
        return Step::decided(Decision::allow(Allowed::IgnoredEvictor));
    }

    if let Some(reason) = ignored_by_default_policy(request, rules, facts) {
        return Step::Pass(PassReason::Exempt(reason));
    }

    let verdict = evaluate_or_assume_busy(facts, now.wall);
    let check = EvictionCheck {
        request,
        facts,
        verdict: &verdict,
        memory,
        now,
    };
    check.decide_by_state()
}

/// Allows the eviction of a finished pod. The default policy first gives the owner of a held job time to see the result.
fn decide_finished(facts: &Facts<'_>, now: Timestamp) -> Decision {
    let inputs = &facts.state_inputs;
    if let Some(seen_at) = inputs.default.and_then(DefaultInputs::result_seen_at)
        && let Some(hold) = facts.busy
        && let until = seen_at.min(hold.spec.deadline)
        && now < until
    {
        let awaited = "the job has ended; waiting for its owner to see the result".to_owned();
        let held = Held::new(&inputs.pod.name, "PodBusy", awaited, until, now);
        return Decision::unstored(Answer::Hold(held));
    }
    Decision::allow(Allowed::Finished)
}

/// Returns the reason to allow the eviction if the rule is one of the default policy, which gives this client no holds.
fn ignored_by_default_policy(
    request: &Request<'_>,
    rules: &Rules,
    facts: &Facts<'_>,
) -> Option<Allowed> {
    let default = facts.state_inputs.default?;
    if rules.ignores_evictor(request.evictor) {
        return Some(Allowed::IgnoredEvictor);
    }
    client_without_retries(default.settings, request.evictor, default.removal)
}

/// Evaluates the pod's state. If the inputs could not be read, a rule with `onUnknown: Busy` treats the pod as busy,
/// unless it is a recovery rule and the pod is not ready.
fn evaluate_or_assume_busy(facts: &Facts<'_>, now: Timestamp) -> Verdict {
    let rule = facts.rule;
    let is_unreadable = matches!(
        facts.source,
        ReadSource::Failed(_) | ReadSource::Unsynced(_)
    );
    let is_ready = facts.state_inputs.pod.ready_since.is_some();
    if is_unreadable && rule.spec.on_unknown == OnUnknown::Busy && !is_exempt(rule, is_ready) {
        return Verdict {
            state: State::Busy,
            reason: StateReason::OwnerMissing,
            changes_at: None,
        };
    }

    evaluate_state(rule, &facts.state_inputs, now)
}

/// Returns whether the pod has a namespaced owner. Belay never deletes a cluster-scoped owner, because a user who can
/// create pods in one namespace could list any cluster-scoped object as their owner.
fn has_deletable_owner(inputs: &StateInputs<'_>) -> bool {
    matches!(inputs.owner, OwnerLookup::Owner(owner) if !owner.namespace.is_empty())
}

fn is_owner_terminating(inputs: &StateInputs<'_>) -> bool {
    matches!(inputs.owner, OwnerLookup::Owner(owner) if owner.terminating)
}

/// Returns whether a `Retire` hold has been pending for [`RETIRE_PICKUP_TIMEOUT`].
fn is_not_picked_up(hold: &HoldView, now: Timestamp) -> bool {
    hold.status.phase == Phase::Pending
        && now >= later(hold.spec.requested_at, RETIRE_PICKUP_TIMEOUT)
}

/// One eviction request for a pod whose state has been evaluated.
struct EvictionCheck<'a> {
    request: &'a Request<'a>,
    facts: &'a Facts<'a>,
    verdict: &'a Verdict,
    memory: Option<&'a ReplicaMemory>,
    now: Moment,
}

impl EvictionCheck<'_> {
    fn decide_by_state(&self) -> Step {
        let inputs = &self.facts.state_inputs;
        let can_retire =
            self.facts.rule.spec.on_idle == OnIdle::DeleteOwner && has_deletable_owner(inputs);
        let retire_hold = self
            .facts
            .retire
            .filter(|hold| hold.is_for(HoldReason::Retire, &inputs.pod.uid));
        let is_retire_stalled =
            retire_hold.is_some_and(|hold| is_not_picked_up(hold, self.now.wall));

        let is_retiring =
            is_owner_terminating(inputs) || (retire_hold.is_some() && !is_retire_stalled);

        match self.verdict.state {
            State::Done => Step::Pass(PassReason::Idle),
            // The owner is being deleted, and its finalizer decides when the pod is removed.
            _ if can_retire && is_retiring => self.hold(HoldReason::Retire, retire_hold),
            State::Busy | State::Starting => self.decide_busy_or_starting(),
            State::Idle => self.decide_idle(can_retire && !is_retire_stalled),
        }
    }

    fn decide_busy_or_starting(&self) -> Step {
        if self.facts.rule.spec.on_busy == OnBusy::Allow {
            return Step::Pass(PassReason::NotHeld);
        }

        // Only a live read shows whether the unscheduled member needs this pod's node.
        if self.verdict.state == State::Busy
            && let StateReason::Member(member) = &self.verdict.reason
            && member.condition == Condition::Unscheduled
            && let Some(step) = self.step_if_unconfirmed()
        {
            return step;
        }

        // The pod has not started, so no work can be lost.
        let pod = self.facts.state_inputs.pod;
        if self.verdict.state == State::Starting && pod.phase == PodPhase::Pending {
            return Step::Pass(PassReason::NotStarted);
        }

        let recorded = self
            .facts
            .busy
            .filter(|hold| hold.is_for(HoldReason::Busy, &pod.uid));
        self.hold(HoldReason::Busy, recorded)
    }

    fn decide_idle(&self, should_retire: bool) -> Step {
        if let Some(step) = self.step_if_unconfirmed() {
            return step;
        }
        if should_retire {
            return self.hold(HoldReason::Retire, None);
        }
        match &self.verdict.reason {
            StateReason::Exempt(reason) => return Step::Pass(PassReason::Exempt(reason.clone())),
            StateReason::MajorityRemains => {
                return Step::Pass(PassReason::Exempt(Allowed::OtherPodAvailable));
            }
            _ => {}
        }
        let spec = &self.facts.rule.spec;
        if !spec.wait_for.is_recovery() {
            return Step::Pass(PassReason::Idle);
        }

        // A drain can restart this webhook replica. Until its watches sync, a live read replaces the cache, but that
        // read does not include related objects.
        let can_replace_cache =
            matches!(self.facts.source, ReadSource::Unsynced(_)) && spec.related.is_none();
        if can_replace_cache {
            Step::ReadLive
        } else if self.awaits_turn() {
            self.hold(HoldReason::Busy, self.facts.busy)
        } else if let Some(default) = self.facts.state_inputs.default
            && let StateReason::MemberOverdue(_) = self.verdict.reason
        {
            let title = default.pod.workload_title();
            Step::Pass(PassReason::Exempt(Allowed::Skipped(
                Skipped::MembersUnavailable,
                title,
            )))
        } else {
            Step::Pass(PassReason::Recovered)
        }
    }

    /// Returns whether the pod could be evicted together with another member, and the leader has not decided yet.
    fn awaits_turn(&self) -> bool {
        let Facts {
            rule,
            state_inputs: inputs,
            busy,
            node,
            ..
        } = self.facts;
        let has_rival = rule.spec.on_busy == OnBusy::Hold
            && node.has_removal_signal()
            && inputs.pod.ready_since.is_some()
            && !inputs.departures.on_removed_nodes.is_empty()
            && !inputs.members.is_some_and(needs_same_node);
        has_rival
            && !busy.is_some_and(|hold| {
                turns::is_granted_or_overdue(hold, inputs.members, self.now.wall)
            })
    }

    /// Returns the step for a state that needs confirmation by a live read, or `None` to decide on the state as it is.
    fn step_if_unconfirmed(&self) -> Option<Step> {
        let is_recovery = self.facts.rule.spec.wait_for.is_recovery();
        match self.facts.source {
            _ if self.facts.rule.is_default => None,
            ReadSource::Cached => Some(Step::ReadLive),
            // Only a live read can end the hold of a pod that waits for an unscheduled member.
            ReadSource::Predicted if is_recovery && self.facts.busy.is_some() => None,
            ReadSource::Predicted => Some(Step::Pass(PassReason::Idle)),
            ReadSource::Unsynced(_) | ReadSource::Live | ReadSource::Failed(_) => None,
        }
    }

    /// Holds the pod, unless its hold was released, has expired or could not be recorded in time. `recorded` is the
    /// EvictionHold for this reason.
    fn hold(&self, reason: HoldReason, recorded: Option<&HoldView>) -> Step {
        let memory = self.updated_memory(reason, recorded.is_some());
        let released = ReplicaMemory {
            released: true,
            ..memory
        };
        let release = |reason| Step::decided(Decision::allow(reason).remembering(released));
        if self.facts.rule.is_default
            && let Some(hold) = recorded
            && hold.status.failed_at().is_some()
        {
            let why = format!("{}: {}", hold.spec.victim_name, hold.status.message);
            return release(Allowed::ReleasedUnreplaced(why));
        }
        if memory.released || recorded.is_some_and(|hold| hold.status.phase.is_released()) {
            return release(Allowed::Released);
        }

        let first_request = memory.first_request;
        let requested_at = match recorded {
            Some(hold) => hold.spec.requested_at.min(first_request.wall),
            None => first_request.wall,
        };
        let until = self.earliest_deadline(&memory, recorded, requested_at);
        let held_for = self.now.uptime.saturating_sub(first_request.uptime);
        if self.now.wall >= until || held_for >= self.max_busy() {
            return release(Allowed::DeadlinePassed);
        }

        // The busy-since annotation on the pod bounds this job's hold as durably as an EvictionHold would.
        let has_stored_deadline = memory.was_recorded || memory.job_started.is_some();
        if !has_stored_deadline && held_for >= COMPONENT_WAIT.unsigned_abs() {
            return release(Allowed::NotRecorded);
        }

        let record = recorded
            .is_none()
            .then(|| self.hold_spec(reason, requested_at, until));
        Step::decided(Decision {
            answer: Answer::Hold(self.denial(reason, until)),
            memory: Some(memory),
            record,
        })
    }

    fn max_busy(&self) -> Duration {
        Duration::try_from(self.facts.rule.spec.max_busy).unwrap_or(Duration::MAX)
    }

    /// Returns the earliest deadline that the replica's memory, the EvictionHold, the job, the node or the client sets.
    fn earliest_deadline(
        &self,
        memory: &ReplicaMemory,
        recorded: Option<&HoldView>,
        requested_at: Timestamp,
    ) -> Timestamp {
        let max_busy_seconds = u32::try_from(self.max_busy().as_secs()).unwrap_or(u32::MAX);
        let of_memory = deadline(memory.first_request.wall, max_busy_seconds);

        let of_hold = recorded.map(|hold| hold.spec.deadline);
        let of_job = memory
            .job_started
            .map(|since| later(since, self.facts.rule.spec.max_busy));
        let of_node = self.facts.node.deadline();
        let of_client = client_deadline(
            self.request.evictor,
            self.facts.tainted_by,
            requested_at,
            self.facts.state_inputs.pod.grace_period_seconds,
        );

        let of_default_policy = self.facts.state_inputs.default.and_then(|default| {
            default.deadline(&self.hold_spec(HoldReason::Busy, requested_at, of_memory))
        });

        [of_hold, of_job, of_node, of_client, of_default_policy]
            .into_iter()
            .flatten()
            .fold(of_memory, Timestamp::min)
    }

    /// Returns the replica's memory after this request. It starts again if the stored memory does not apply.
    fn updated_memory(&self, reason: HoldReason, is_recorded: bool) -> ReplicaMemory {
        let is_job = reason == HoldReason::Busy && !self.facts.rule.spec.wait_for.is_recovery();
        let job_started = if is_job {
            recorded_busy_since(self.facts.state_inputs.pod)
        } else {
            None
        };

        let remembered = self
            .memory
            .filter(|memory| self.memory_applies(memory, reason, job_started));
        ReplicaMemory {
            first_request: remembered.map_or(self.now, |memory| memory.first_request),
            last_request: self.now.uptime,
            job_started,
            reason: Some(reason),
            was_recorded: is_recorded || remembered.is_some_and(|memory| memory.was_recorded),
            released: remembered.is_some_and(|memory| memory.released),
        }
    }

    /// Returns whether the stored memory applies to the current job, drain or owner deletion.
    fn memory_applies(
        &self,
        memory: &ReplicaMemory,
        reason: HoldReason,
        job_started: Option<Timestamp>,
    ) -> bool {
        if memory.reason != Some(reason) {
            return false;
        }

        let since_last_request = self.now.uptime.saturating_sub(memory.last_request);
        let is_same_drain = since_last_request < DRAIN_ABANDONED_AFTER.unsigned_abs();
        if let Some(default) = self.facts.state_inputs.default {
            // An uncordon ends a drain, however soon the next one starts.
            let has_same_signal = default
                .removal
                .is_some_and(|removal| removal.since <= memory.first_request.wall);
            return is_same_drain && has_same_signal;
        }

        // No annotation separates two attempts to retire a pod, or two recoveries. After a long pause in the requests,
        // only the EvictionHold preserves the deadline.
        if reason == HoldReason::Retire {
            return since_last_request < DEFAULT_ABANDON_AFTER.unsigned_abs();
        }
        if self.facts.rule.spec.wait_for.is_recovery() {
            return is_same_drain;
        }

        match (memory.job_started, job_started) {
            // Without an EvictionHold, the controller can miss the drain and write a new busy-since for the next job.
            (Some(_), Some(_)) if is_same_drain => true,
            // The controller has now written busy-since, presumably for the job of the first request. A time after this
            // limit is treated as another job's, as after an abandoned drain or a long startup.
            (None, Some(since)) => since <= later(memory.first_request.wall, HINTS_WRITTEN_WITHIN),
            (previous, current) => previous == current,
        }
    }

    fn hold_spec(&self, reason: HoldReason, requested_at: Timestamp, until: Timestamp) -> HoldSpec {
        let pod = self.facts.state_inputs.pod;
        HoldSpec {
            victim_name: pod.name.to_string(),
            victim_uid: pod.uid.to_string(),
            victim_node: pod.node.as_deref().unwrap_or_default().to_owned(),
            reason,
            workload: self.workload_ref(),
            evictor: self.request.evictor.to_owned(),
            tainted_by: self.facts.tainted_by,
            grace_period_seconds: self.request.grace_period_seconds,
            requested_at,
            deadline: until,
            ..HoldSpec::default()
        }
    }

    /// Returns the owner that the rule resolves, or otherwise the pod's controller.
    fn workload_ref(&self) -> WorkloadRef {
        let reference = |kind: &GroupKind, name: &str, uid: &str| WorkloadRef {
            group: kind.group.to_string(),
            kind: kind.kind.to_string(),
            name: name.to_owned(),
            uid: uid.to_owned(),
        };

        let inputs = &self.facts.state_inputs;
        if let OwnerLookup::Owner(owner) = inputs.owner
            && let Some(owner_rule) = &self.facts.rule.spec.owner
        {
            reference(&owner_rule.kind, &owner.name, &owner.uid)
        } else if let Some(controller) = &inputs.pod.controller {
            reference(&controller.kind, &controller.name, &controller.uid)
        } else {
            WorkloadRef::default()
        }
    }

    fn denial(&self, hold_reason: HoldReason, until: Timestamp) -> Held {
        let now = self.now.wall;
        let name = &self.facts.state_inputs.pod.name;
        let (reason, awaited) = self.reason_and_description(hold_reason);

        let client = evictors::identify(self.request.evictor, self.facts.tainted_by);
        let mut held = Held::new(name, reason, awaited, until, now);
        // The leader usually decides within the client's own call.
        if reason == AWAITING_TURN && self.verdict.state == State::Idle {
            held.retry_after_seconds = Some(1);
        }
        if let Some(warning) = evictor_timeout_warning(client, until.duration_since(now)) {
            held.message = format!("{}; note: {warning}", held.message);
        }
        held
    }

    /// Returns the denial's published reason, and a description of what the hold waits for.
    fn reason_and_description(&self, hold_reason: HoldReason) -> (&'static str, String) {
        let inputs = &self.facts.state_inputs;
        if hold_reason == HoldReason::Retire {
            let owner = match inputs.owner {
                OwnerLookup::Owner(owner) => format!("the pod's owner {}", owner.name),
                OwnerLookup::Missing | OwnerLookup::NotConfigured => "the pod's owner".to_owned(),
            };
            if self.facts.node == NodeDrain::None && !is_owner_terminating(inputs) {
                return (node_removal::AWAITED, awaiting_cordon(&owner));
            }

            let awaited = format!(
                "waiting for the deletion of {owner} to remove the pod without losing a job"
            );
            return ("OwnerRetiring", awaited);
        }

        if let ReadSource::Failed(why) | ReadSource::Unsynced(why) = self.facts.source {
            let awaited =
                format!("failed to read the pod's state ({why}), so the pod is treated as busy");
            return ("PodStateUnknown", awaited);
        }

        if self.verdict.state == State::Idle {
            let awaited = "other members of the StatefulSet are also being drained; waiting for the controller to choose \
                           the next one";
            return (AWAITING_TURN, awaited.to_owned());
        }

        let is_behind = matches!(&self.verdict.reason, StateReason::Member(member) if member.condition == Condition::Leaving);
        let reason = if is_behind {
            AWAITING_TURN
        } else if self.verdict.reason.is_unknown() {
            "PodStateUnknown"
        } else if self.verdict.state == State::Starting {
            "PodStarting"
        } else {
            "PodBusy"
        };
        (
            reason,
            describe_state(self.facts.rule, inputs.pod, self.verdict),
        )
    }
}
