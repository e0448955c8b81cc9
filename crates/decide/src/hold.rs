//! What the policy of a workload says of the eviction of one of its pods.
//!
//! [`decide`] is what every webhook replica computes, from its cache and its own short memory, without asking
//! anybody: so a hold ends in time with the leader dead, the API server away or the record lost. The order of
//! the questions is the order of `docs/eviction-hold.md`; each answer names its reason, which is the metric
//! label, and what an operator reads at the drainer.

#[cfg(test)]
mod tests;
pub mod unseen;

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::answer::{Allowed, Answer, Held};
use crate::drain::{self, Drain, Memory, Moment};
use crate::evictors;
use crate::handover::{Situation, Workload, scale, situation};
use crate::policy::{self, Mode, Protection, Unsupported};
use crate::view::hold::{HoldReason, HoldSpec, HoldTrigger, HoldView, Outcome, WorkloadRef, deadline};
use crate::view::{PodPhase, PodView, Strategy};

/// How long a replica holds a victim whose record it cannot see in the API.
///
/// The record is what bounds a hold across restarts of replicas. Where it cannot be written (rights missing,
/// API server refusing), a hold has only this replica's memory, so it must be short: long enough for a write
/// that is retried through an API server restart (under 10 s measured), far shorter than any drainer's patience.
pub const UNRECORDED_GRACE: Duration = Duration::from_secs(30);

/// An eviction request, as far as the decision cares.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// Namespace of the pod.
    pub namespace: &'a str,
    /// Name of the pod.
    pub name: &'a str,
    /// `deleteOptions.preconditions.uid`, where the client sent one.
    pub uid: Option<&'a str>,
    /// By URL or in the body's `deleteOptions`.
    pub dry_run: bool,
    /// `userInfo.username`; empty where absent.
    pub evictor: &'a str,
}

/// What the platform configured.
#[derive(Clone, Debug)]
pub struct Rules {
    /// Namespaces whose pods are never held: Belay's own, `kube-system`, and those of the configuration.
    pub excluded_namespaces: Vec<String>,
    /// User names whose evictions always pass; a trailing `*` matches a prefix.
    pub ignore_evictors: Vec<String>,
    /// Evictions by programs that restart or resize pods pass, but for busy pods.
    pub ignore_restarters: bool,
    /// A request after so long without one begins a new drain.
    pub abandon_after: SignedDuration,
}

impl Default for Rules {
    fn default() -> Self {
        Self {
            excluded_namespaces: Vec::new(),
            ignore_evictors: Vec::new(),
            ignore_restarters: false,
            abandon_after: drain::DEFAULT_ABANDON_AFTER,
        }
    }
}

impl Rules {
    /// A program that restarts or resizes pods asks, and such are let through: they want a new pod and not an empty node,
    /// have their own rules about how many may be missing, and would be answered with a rollout each time.
    fn ignores_restarter(&self, user: &str) -> bool {
        self.ignore_restarters && evictors::recognise(user).is_some_and(|evictor| evictor.restarts)
    }

    /// Pods of this namespace are never held, nor told anything of.
    pub fn excludes(&self, namespace: &str) -> bool {
        self.excluded_namespaces.iter().any(|excluded| excluded == namespace)
    }
}

/// What the replica's cache knows about the victim.
#[derive(Clone, Debug, Default)]
pub struct Facts<'a> {
    /// The caches hold the cluster's state; false right after a start.
    pub synced: bool,
    /// The pod of that name.
    pub victim: Option<&'a PodView>,
    /// Its Deployment with what belongs to it.
    pub workload: Option<&'a Workload<'a>>,
    /// The Deployment's protection.
    pub protection: Option<&'a Protection>,
    /// The victim's recorded hold.
    pub hold: Option<&'a HoldView>,
    /// Why the annotation of its workload does not protect it.
    pub mistake: Option<&'a str>,
    /// The controller's Deployment asks for no replica. A Lease without a holder says less: the next leader may be on its way.
    pub controller_is_stopped: bool,
}

/// The decision: what to answer, and what to keep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The answer.
    pub answer: Answer,
    /// What the replica is to remember of this victim from now on; absent where nothing changes.
    pub memory: Option<Memory>,
    /// A hold to be recorded in the API, where none of this drain is seen there; one that is seen has to go first.
    pub record: Option<HoldSpec>,
}

impl Decision {
    fn allow(reason: Allowed) -> Self {
        Self { answer: Answer::Allow(reason), memory: None, record: None }
    }
}

/// What the policy says of one eviction request. Of a dry run nothing is kept; [`crate::eviction`] words its answer.
pub fn decide(
    request: &Request<'_>,
    rules: &Rules,
    facts: &Facts<'_>,
    memory: Option<&Memory>,
    now: Moment,
) -> Decision {
    if rules.excludes(request.namespace) {
        return Decision::allow(Allowed::ExcludedNamespace);
    }
    if !facts.synced {
        return Decision::allow(Allowed::NotSynced);
    }
    let mut decision = decide_for_pod(request, rules, facts, memory, now);
    if let Answer::Hold(held) = &mut decision.answer
        && facts.controller_is_stopped
    {
        held.message.push_str("; note: Belay's controller is scaled to zero");
    }
    if request.dry_run { Decision { memory: None, record: None, ..decision } } else { decision }
}

fn decide_for_pod(
    request: &Request<'_>,
    rules: &Rules,
    facts: &Facts<'_>,
    memory: Option<&Memory>,
    now: Moment,
) -> Decision {
    let Some(victim) = facts.victim else {
        return Decision::allow(Allowed::UnknownPod);
    };
    match needs_no_protection(request, victim) {
        Some(Allowed::NotReady) if must_run_alone(facts, victim) => {}
        Some(reason) => return Decision::allow(reason),
        None => {}
    }
    let (Some(workload), Some(protection)) = (facts.workload, facts.protection) else {
        return Decision::allow(
            facts.mistake.map_or(Allowed::NotProtected, |why| Allowed::InvalidOptIn(why.to_owned())),
        );
    };
    let ignored = |patterns: &[String]| policy::evictor_matches(patterns, request.evictor);
    if ignored(&rules.ignore_evictors)
        || ignored(&protection.settings.ignore_evictors)
        || rules.ignores_restarter(request.evictor)
    {
        return Decision::allow(Allowed::IgnoredEvictor);
    }
    let hold = facts.hold.filter(|hold| hold.is_of(HoldReason::Handover, &victim.uid));
    let drain = Drain::of(&victim.uid, memory, hold, workload.deployment, rules.abandon_after, now);
    let unsupported = policy::supported(workload.deployment, &protection.settings, workload.autoscaler).err();
    match unsupported {
        Some(why) if why.ends_holds() || !drain.has_begun() => Decision::allow(Allowed::Unsupported(why)),
        None if facts.controller_is_stopped && !drain.has_begun() => Decision::allow(Allowed::NoController),
        _ => hold_or_release(request, victim, workload, protection, unsupported, &drain, now),
    }
}

/// The ReplicaSet of an evicted pod starts the next one at once, which `Recreate` forbids while this one runs, Ready or
/// not. But on a node that does not answer a restart would wait for its end for ever.
fn must_run_alone(facts: &Facts<'_>, victim: &PodView) -> bool {
    victim.phase == PodPhase::Running
        && facts.workload.is_some_and(|workload| {
            workload.deployment.strategy == Strategy::Recreate
                && victim.node.as_deref().is_some_and(|node| !workload.unreachable_nodes.contains(node))
        })
}

/// Answers for a victim that is protected.
fn hold_or_release(
    request: &Request<'_>,
    victim: &PodView,
    workload: &Workload<'_>,
    protection: &Protection,
    unsupported: Option<Unsupported>,
    drain: &Drain<'_>,
    now: Moment,
) -> Decision {
    let limit = Duration::from_secs(u64::from(protection.settings.readiness_deadline_seconds));
    let first = Memory { first: now, last: now.uptime, limit, released: false };
    let memory = Memory { last: now.uptime, ..drain.memory.unwrap_or(first) };
    let (hold, record) = (drain.binding_hold(), drain.record);
    let release = |reason: Allowed| Decision {
        answer: Answer::Allow(reason),
        memory: Some(Memory { released: true, ..memory }),
        record: None,
    };
    if let Some(failed) = hold.filter(|hold| hold.status.outcome.is_some_and(Outcome::is_failure)) {
        return release(Allowed::ReleasedUnreplaced(failed.allow_message(drain.abandon_after)));
    }
    let scales = protection.settings.mode == Mode::Scale;
    let let_go = scales && scale::is_let_go(workload, &victim.uid);
    if memory.released || let_go || hold.is_some_and(|hold| hold.status.phase.is_released()) {
        return release(Allowed::Released);
    }
    let leaving = victim.node.as_deref().and_then(|node| workload.node_removals.get(node));
    let until = leaving.and_then(|leaving| leaving.until());
    let bounds = Bounds::of(&memory, drain.hold, record.map(|record| (record.requested_at, record.deadline)), until);
    let situation = situation(workload, victim, now.wall);
    // A stand-in serves one victim of several, and only who writes that down may say which.
    if let Situation::Served { by } = situation
        && !scales
    {
        return release(Allowed::ReplacementAvailable { replacement: by.name.to_string() });
    }
    if bounds.passed(&memory, now) {
        return release(Allowed::DeadlinePassed);
    }
    let durable = drain.hold.is_some() || record.is_some();
    if !durable && now.uptime.saturating_sub(memory.first.uptime) >= UNRECORDED_GRACE {
        return release(Allowed::NotRecorded);
    }
    if record.is_some_and(|record| record.second_try && !record.rolled_back) && !scales && situation.is_at_rest() {
        return release(Allowed::Reverted);
    }
    let told = if scales {
        let awaited = scale::awaited(workload, victim, now.wall);
        Held::awaiting_stand_in(workload, victim, &awaited, bounds.deadline, now.wall)
    } else {
        Held::new(workload.deployment, victim, &situation, bounds.deadline, now.wall)
    };
    let refusal = hold.map(|hold| &hold.status).filter(|status| status.is_refused()).map(|status| &*status.message);
    let unsupported = unsupported.filter(|_| workload.deployment.is_observed());
    let answer = Answer::Hold(told.with_blocker(victim, unsupported, refusal, now.wall));
    let spec = hold.is_none().then(|| HoldSpec {
        victim_name: victim.name.to_string(),
        victim_uid: victim.uid.to_string(),
        victim_node: victim.node.as_deref().unwrap_or_default().to_owned(),
        victim_hash: victim.template_hash.as_deref().unwrap_or_default().to_owned(),
        reason: HoldReason::Handover,
        workload: WorkloadRef::of(workload.deployment),
        evictor: request.evictor.to_owned(),
        trigger: HoldTrigger::Eviction,
        requested_at: bounds.requested_at,
        deadline: bounds.deadline,
    });
    Decision { answer, memory: Some(memory), record: spec }
}

/// Victims that serve nobody, or are not the pod that was meant.
fn needs_no_protection(request: &Request<'_>, victim: &PodView) -> Option<Allowed> {
    if request.uid.is_some_and(|uid| uid != &*victim.uid) {
        return Some(Allowed::UidMismatch);
    }
    if victim.terminating {
        return Some(Allowed::Terminating);
    }
    if victim.is_finished() {
        return Some(Allowed::Finished);
    }
    if victim.phase == PodPhase::Pending || victim.node.is_none() {
        return Some(Allowed::Pending);
    }
    if victim.ready_since.is_none() {
        return Some(Allowed::NotReady);
    }
    None
}

/// From when and until when a victim is held, by everything that is known of it. The earliest word counts, so
/// no replica, restart or second record can push the deadline out.
struct Bounds {
    requested_at: Timestamp,
    deadline: Timestamp,
}

impl Bounds {
    /// `until`: when the victim's node goes by itself.
    fn of(
        memory: &Memory,
        hold: Option<&HoldView>,
        record: Option<(Timestamp, Timestamp)>,
        until: Option<Timestamp>,
    ) -> Self {
        let seconds = u32::try_from(memory.limit.as_secs()).unwrap_or(u32::MAX);
        let own = (memory.first.wall, deadline(memory.first.wall, seconds));
        let recorded = hold.map(|hold| (hold.spec.requested_at, hold.spec.deadline));
        let all = [Some(own), recorded, record];
        let known = || all.iter().flatten();
        Self {
            requested_at: known().map(|(at, _)| *at).min().unwrap_or(own.0),
            deadline: known().map(|(_, until)| *until).chain(until).min().unwrap_or(own.1),
        }
    }

    fn passed(&self, memory: &Memory, now: Moment) -> bool {
        now.wall >= self.deadline || now.uptime.saturating_sub(memory.first.uptime) >= memory.limit
    }
}
