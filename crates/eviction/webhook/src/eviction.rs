//! `POST /validate/eviction`: decides whether a pod can be evicted now.
//!
//! [`belay_holds::eviction`] lists the checks, and combines their results. This module runs the checks in that order,
//! with the replica's cache and in-memory state. It then updates that state and the metrics, and queues holds (denied
//! evictions) for the recorder, which stores them as EvictionHolds.

use std::time::Duration;

use belay_busy_rules::eviction as busy_eviction;
use belay_busy_rules::eviction::Facts;
use belay_holds::answer::{Answer as Decided, Held};
use belay_holds::drain::{Drain, LocalHoldState};
use belay_holds::eviction::busy::Step;
use belay_holds::eviction::{self, BusyRuleResult};
use belay_holds::evictors::pace::Pace;
use belay_holds::hold;
use belay_holds::view::hold::{HoldView, Phase};
use belay_kube_rules::Moment;
use futures::FutureExt as _;
use tokio::time::Instant;

use super::memory::PodMemoryGuard;
use super::review::{AdmissionResponse, Denial, Eviction, Request};
use super::{Handlers, limits, pinned, stale_cache, unseen_policy};
use belay_cache::live::busy_rule::BusyRuleCheck;
use belay_cache::live::pods::{LiveReader, READ_TIMEOUT};
use belay_cache::settings::Settings;
use belay_client::watch;

/// The entry of the webhook configuration through which a review arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    /// `eviction.hold.belay.dev`.
    First,
    /// A standby entry. It holds pods like the first entry, but counts no reviews and returns no warnings. It does not
    /// remember releases, because the first entry may be called a moment later and would no longer know the reason for
    /// the release.
    Standby,
}

/// Handles the review of an eviction.
pub async fn answer(handlers: &Handlers, request: &Request<'_>, entry: Entry) -> AdmissionResponse {
    answer_after(handlers, request, entry, Duration::ZERO).await
}

/// Handles the review immediately, as if each read from the API server had timed out. Returns `None` if the cache has not
/// synced.
pub(super) fn answer_from_cache(
    handlers: &Handlers,
    request: &Request<'_>,
    entry: Entry,
) -> Option<AdmissionResponse> {
    answer_after(handlers, request, entry, Duration::MAX).now_or_never()
}

/// Handles a review that has already used `waited` of its time for reads.
async fn answer_after(
    handlers: &Handlers,
    request: &Request<'_>,
    entry: Entry,
    waited: Duration,
) -> AdmissionResponse {
    let eviction: Eviction<'_> = request.parse_object().unwrap_or_default();
    let request = &hold_request(request, &eviction);

    // All reads of one review share one time limit.
    let started = Instant::now();
    let live = || {
        let elapsed = waited.saturating_add(started.elapsed());
        let reader = handlers.live.as_ref()?;
        Some(reader.with_elapsed(elapsed))
    };

    // Endpoints lag, so a replica that just started can receive requests before it syncs. Wait for the sync, because an
    // eviction cannot be undone.
    if !handlers.is_synced() {
        watch::synced_within(&handlers.health, READ_TIMEOUT).await;
    }
    let settings = &handlers.settings.load_full();

    let signal_check =
        stale_cache::hold_for_unseen_signal(handlers, settings, request, live().as_ref()).await;
    let (signal_hold, signal_warning) = hold_or_warning(signal_check);
    let is_policy_unseen =
        unseen_policy::is_cache_behind(handlers, settings, request, live().as_ref()).await;
    let by_rule = check_busy_rule(handlers, entry, settings, request, live().as_ref()).await;
    let pinned_check = pinned::hold_if_pinned(
        handlers,
        entry == Entry::First,
        settings,
        request,
        &by_rule,
        live().as_ref(),
    )
    .await;
    let (pinned_hold, pinned_warning) = hold_or_warning(pinned_check);

    let outcome = eviction::decide(by_rule, || match pinned_hold {
        Some(held) => Some(unrecorded_hold(held)),
        None => check_policy(handlers, entry, settings, request),
    });
    if outcome.is_decided_by_rule {
        extend_drain_without_policy(handlers, settings, request);
    }

    let stale_check = stale_cache::hold_if_stale(
        handlers,
        settings,
        request,
        outcome.is_allowed_by_rule,
        is_policy_unseen,
        &outcome.answer,
        live().as_ref(),
    )
    .await;
    let (stale_hold, read_warning) = hold_or_warning(stale_check);
    let unseen_hold_warning = stale_cache::unseen_hold_warning(handlers, &outcome.answer);

    let mut response = match outcome.answer_to(request, stale_hold.or(signal_hold)) {
        Some(answer) => reply(handlers, entry, request, answer),
        None => AdmissionResponse::default(),
    };
    if entry == Entry::First {
        if let Some(warning) = unseen_hold_warning {
            response.warnings = vec![warning];
        }
        response.warnings.extend(signal_warning);
        response.warnings.extend(read_warning);
        response.warnings.extend(pinned_warning);
    }
    response
}

/// Combines a review and its Eviction object. The pod's name and namespace in the review take precedence.
fn hold_request<'a>(request: &'a Request<'_>, eviction: &'a Eviction<'_>) -> hold::Request<'a> {
    let meta = eviction.metadata.as_ref();
    let name = request
        .name
        .as_deref()
        .or(meta.and_then(|meta| meta.name.as_deref()))
        .filter(|name| limits::is_name(name))
        .unwrap_or_default();
    let namespace = request
        .namespace
        .as_deref()
        .or(meta.and_then(|meta| meta.namespace.as_deref()))
        .filter(|namespace| limits::is_name(namespace))
        .unwrap_or_default();

    hold::Request {
        namespace,
        name,
        uid: eviction.uid(),
        dry_run: request.is_dry_run() || eviction.is_dry_run(),
        evictor: request.user(),
        grace_period_seconds: eviction.grace_period_seconds(),
    }
}

/// Separates the result of a check that reads from the API server. A failed check holds nothing, and its error is a
/// warning for the eviction client.
fn hold_or_warning(check: Result<Option<Held>, String>) -> (Option<Held>, Option<String>) {
    match check {
        Ok(held) => (held, None),
        Err(warning) => (None, Some(warning)),
    }
}

/// Returns a decision that denies the eviction, and creates no EvictionHold.
fn unrecorded_hold(held: Held) -> hold::Decision {
    hold::Decision {
        answer: Decided::Hold(held),
        memory: None,
        record: None,
    }
}

/// Evaluates the busy rule that selects the pod, using this replica's in-memory state.
async fn check_busy_rule(
    handlers: &Handlers,
    entry: Entry,
    settings: &Settings,
    request: &hold::Request<'_>,
    live: Option<&LiveReader>,
) -> BusyRuleResult {
    if !handlers.are_governed_pods_synced() {
        return BusyRuleResult::NotSynced;
    }

    let check = BusyRuleCheck {
        index: &handlers.index,
        health: &handlers.rule_health,
        live,
        rules: &settings.rules,
        now: handlers.clock.now().wall,
    };
    check
        .evaluate(request, |facts| {
            decide_by_rule(handlers, entry, settings, request, facts)
        })
        .await
}

/// Decides by the pod's busy rule, and queues the EvictionHold if the decision has one. Stores the resulting state,
/// except for a release through a standby entry.
fn decide_by_rule(
    handlers: &Handlers,
    entry: Entry,
    settings: &Settings,
    request: &hold::Request<'_>,
    facts: &Facts<'_>,
) -> Step {
    let now = handlers.clock.now();
    let mut memory = handlers.busy_victims.lock();
    let uid = &facts.state_inputs.pod.uid;
    let remembered = memory.get(uid);
    let step = busy_eviction::decide(request, &settings.rules, facts, remembered.as_ref(), now);
    let Step::Decided(decision) = &step else {
        return step;
    };

    let may_remember = entry == Entry::First || decision.release().is_none();
    if may_remember && let Some(updated) = decision.memory {
        memory.put(uid, updated);
    }
    if let Some(spec) = &decision.record {
        handlers.recorder.record(request.namespace, spec.clone());
    }

    step
}

/// Evaluates the policy that protects the pod's Deployment. Returns `None` if handovers are disabled.
fn check_policy(
    handlers: &Handlers,
    entry: Entry,
    settings: &Settings,
    request: &hold::Request<'_>,
) -> Option<hold::Decision> {
    if !settings.hold_enabled {
        return None;
    }

    let now = handlers.clock.now();
    let decision = handlers.index.with_eviction_facts(
        request.namespace,
        request.name,
        &settings.default_policy,
        handlers.is_synced(),
        |facts| decide_by_policy(handlers, entry, settings, request, facts, now),
    );
    Some(decision)
}

/// Decides by the workload's policy, and stores the resulting state. A standby entry does not store a new release.
/// Queues the EvictionHold if the decision has one, and otherwise extends the current drain.
fn decide_by_policy(
    handlers: &Handlers,
    entry: Entry,
    settings: &Settings,
    request: &hold::Request<'_>,
    facts: &hold::Facts<'_>,
    now: Moment,
) -> hold::Decision {
    let mut memory = handlers.victims.lock();
    let remembered = facts.victim.and_then(|victim| memory.get(&victim.uid));
    let mut decision = hold::decide(request, &settings.rules, facts, remembered.as_ref(), now);
    let Some(victim) = facts.victim else {
        return decision;
    };

    match decision.record.take() {
        Some(spec) => {
            let previous = facts.hold.map(HoldView::object);
            handlers.recorder.replace(request.namespace, previous, spec);
        }
        None => extend_drain(handlers, settings, request, facts, &mut memory, now),
    }

    if let Some(updated) = decision.memory {
        let was_released = remembered.is_some_and(|memory| memory.released);
        let may_remember_release = entry == Entry::First || was_released;
        let state = LocalHoldState {
            released: updated.released && may_remember_release,
            ..updated
        };
        memory.put(&victim.uid, state);
    }

    decision
}

/// Calls [`extend_drain`] for an eviction that a busy rule decided, which does not reach [`decide_by_policy`].
fn extend_drain_without_policy(
    handlers: &Handlers,
    settings: &Settings,
    request: &hold::Request<'_>,
) {
    handlers.index.with_eviction_facts(
        request.namespace,
        request.name,
        &settings.default_policy,
        true,
        |facts| {
            let mut memory = handlers.victims.lock();
            let now = handlers.clock.now();
            extend_drain(handlers, settings, request, facts, &mut memory, now);
        },
    );
}

/// Records an eviction request against the drain of the pod's handover, if there is one. This keeps the drain active,
/// even after the release and while a busy rule decides the response. Ignores dry runs, terminating pods and requests
/// for another UID.
fn extend_drain(
    handlers: &Handlers,
    settings: &Settings,
    request: &hold::Request<'_>,
    facts: &hold::Facts<'_>,
    memory: &mut PodMemoryGuard<'_, LocalHoldState>,
    now: Moment,
) {
    let (Some(victim), Some(workload)) = (facts.victim, facts.workload) else {
        return;
    };
    let is_for_other_pod = request.uid.is_some_and(|uid| uid != &*victim.uid);
    if request.dry_run || victim.terminating || is_for_other_pod {
        return;
    }

    let remembered = memory.get(&victim.uid);
    let drain = Drain::current(
        &victim.uid,
        remembered.as_ref(),
        facts.hold,
        workload.deployment,
        settings.rules.abandon_after,
        now,
    );

    if let Some(state) = drain.memory {
        let extended = LocalHoldState {
            last: now.uptime,
            ..state
        };
        memory.put(&victim.uid, extended);
    }
    if let Some(hold) = drain.hold
        && hold.status.phase != Phase::Completed
    {
        handlers.recorder.record_retry(hold, now);
    }
}

/// Converts a decision to a response. Only the first entry counts and logs it.
fn reply(
    handlers: &Handlers,
    entry: Entry,
    request: &hold::Request<'_>,
    answer: Decided,
) -> AdmissionResponse {
    let namespace = request.namespace;
    let name = request.name;

    match answer {
        Decided::Allow(_) if entry == Entry::Standby => AdmissionResponse::default(),
        Decided::Hold(held) if entry == Entry::Standby => {
            deny(held, Pace::after(None, Duration::ZERO), request)
        }
        Decided::Allow(allowed) => {
            handlers
                .metrics
                .eviction_reviewed("Allow", allowed.reason());
            tracing::debug!(%namespace, pod = %name, reason = allowed.reason(), "eviction allowed");

            AdmissionResponse {
                warnings: allowed.warning().into_iter().collect(),
                ..AdmissionResponse::default()
            }
        }
        Decided::Hold(held) => {
            handlers.metrics.eviction_reviewed("Hold", held.reason);
            tracing::debug!(%namespace, pod = %name, reason = held.reason, "eviction held");

            let key = [namespace, name, request.evictor].join("/");
            let mut paces = handlers.paces.lock();
            let pace = Pace::after(paces.get(&key), handlers.clock.now().uptime);
            paces.put(&key, pace);

            deny(held, pace, request)
        }
    }
}

fn deny(held: Held, pace: Pace, request: &hold::Request<'_>) -> AdmissionResponse {
    let retry_after_seconds = held
        .retry_after_seconds
        .or_else(|| pace.retry_after_seconds(request.evictor));

    let denial = Denial {
        message: held.message,
        cause: held.reason,
        awaited: held.awaited,
        retry_after_seconds,
    };
    AdmissionResponse {
        denial: Some(denial),
        ..AdmissionResponse::default()
    }
}
