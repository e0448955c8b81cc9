//! Rechecks a pod against the API server if a stale cache could wrongly allow its eviction.

use belay_busy_rules::{OnBusy, is_exempt};
use belay_client::connection::RECONNECTED_WITHIN;
use belay_holds::answer::{Allowed, Answer as Decided, Held};
use belay_holds::eviction::EvictionOutcome;
use belay_holds::hold;
use belay_holds::hold::stale_cache::{self, PodProtection};
use belay_holds::node_affinity::TEMPLATE_HASH_LABEL;
use belay_holds::time::COMPONENT_WAIT;
use belay_holds::view::{PodView, Strategy};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::Handlers;
use super::eviction_review::EvictionReview;
use super::memory::StaleSince;
use belay_cache::index::{WorkloadKey, derive_workload_name};
use belay_cache::live::removal::await_signal;
use belay_cache::populate::HOLDS_WATCH;
use belay_cache::{held_pod, project};

// Holds that wait for the cache must outlast the recovery.
const _: () = assert!(RECONNECTED_WITHIN.as_secs() < COMPONENT_WAIT.as_secs().unsigned_abs());

/// The protection of a pod that only a handover protects, and only while it is ready.
const BY_POLICY: PodProtection = PodProtection {
    rule: false,
    policy: true,
    unready: false,
};

/// Returns a short hold if the cache would allow the eviction, but a live read shows that the pod may be protected.
/// `is_policy_unseen` means that a policy reports the workload as protected, although the cache does not.
///
/// If the read fails, the pod is held only if the cache or `is_policy_unseen` shows that a handover would protect it.
/// If it is not held, the cached decision applies, and the error is a warning for the eviction client.
pub(super) async fn hold_if_stale(
    review: EvictionReview<'_>,
    cached: &EvictionOutcome,
    is_policy_unseen: bool,
) -> Result<Option<Held>, String> {
    // A live read can only add a hold, so an eviction that is already held needs none.
    if cached.answer.held().is_some() || !review.can_hold() {
        return Ok(None);
    }

    // A pod that was held is already cached. Do not override its deadline or release.
    let may_be_stale = review.with_facts(|facts| {
        stale_cache::may_be_stale(&cached.answer, facts.victim, review.now().wall)
            && !was_held(review.handlers, facts)
    });
    if !is_policy_unseen && !may_be_stale {
        return Ok(None);
    }

    let Some(reader) = review.live() else {
        return Ok(None);
    };
    let request = review.request;
    let pod = match reader.read_pod(request.namespace, request.name).await {
        Ok(Some(pod)) => pod,
        Ok(None) => return Ok(None),
        Err(problem) => {
            return match hold_unread_pod(review, is_policy_unseen) {
                Some(held) => Ok(Some(held)),
                None => Err(report_failure(request, "pod", &problem)),
            };
        }
    };

    let view = project::pod(&pod, false);
    let meta = &pod.metadata;
    let by_policy = policy_protection(review, meta);
    // If the cache already shows the pod as running but not ready, the decision has accounted for that.
    let is_cached_as_unready = cached.answer == Decided::Allow(Allowed::NotReady);
    let protection = PodProtection {
        rule: !cached.is_allowed_by_rule
            && has_holding_rule(review.handlers, meta, view.ready_since.is_some()),
        policy: by_policy.may_be_protected || is_policy_unseen,
        unready: by_policy.strategy == Some(Strategy::Recreate) && !is_cached_as_unready,
    };
    Ok(hold_briefly(review, &view, protection))
}

/// Returns a short hold if the default policy protects the pod, and the cache may lack the removal signal of its node. If
/// the node still cannot be read when that hold ends, the error is a warning for the eviction client.
pub(super) async fn hold_for_unseen_signal(
    review: EvictionReview<'_>,
) -> Result<Option<Held>, String> {
    let Some(reader) = review.live() else {
        return Ok(None);
    };
    if !review.can_hold() {
        return Ok(None);
    }

    let request = review.request;
    let Some(unseen) =
        await_signal(&review.handlers.index, review.settings, request, &reader).await
    else {
        return Ok(None);
    };
    // A job can run without being ready.
    let protection = PodProtection {
        unready: unseen.pod.has_running_job(),
        ..BY_POLICY
    };
    match (
        hold_briefly(review, &unseen.pod, protection),
        unseen.problem,
    ) {
        (None, Some(problem)) => Err(report_failure(request, "pod's node", &problem)),
        (held, _) => Ok(held),
    }
}

/// Holds a pod that could not be read, if a handover would protect it once it is ready.
fn hold_unread_pod(review: EvictionReview<'_>, is_policy_unseen: bool) -> Option<Held> {
    if !review.settings.hold_enabled {
        return None;
    }

    let now = review.now().wall;
    let view = review.with_facts(|facts| {
        stale_cache::assume_ready(review.request, facts, is_policy_unseen, now)
    })?;
    hold_briefly(review, &view, BY_POLICY)
}

/// Logs a failed read, and returns the warning for the eviction client.
fn report_failure(request: &hold::Request<'_>, object: &str, problem: &str) -> String {
    tracing::warn!(
        namespace = %request.namespace,
        pod = %request.name,
        %problem,
        "failed to read the {object} from the API server; allowing the eviction based on the cache (check the API \
         server's latency, and that the webhook can get pods and nodes)"
    );
    format!(
        "belay: the eviction is allowed based on a cache that may be out of date, because the {object} could not \
         be read: {problem}"
    )
}

/// Holds a protected pod until the cache has had time to catch up.
fn hold_briefly(
    review: EvictionReview<'_>,
    view: &PodView,
    protection: PodProtection,
) -> Option<Held> {
    let now = review.now();
    let rules = &review.settings.rules;
    let mut memory = review.handlers.stale_pods.lock();
    let first = memory.get(&view.uid).map_or(now, |StaleSince(first)| first);

    let held = stale_cache::hold(review.request, rules, view, protection, first, now)?;
    if !review.request.dry_run {
        memory.put(&view.uid, StaleSince(first));
    }
    Some(held)
}

/// Returns the warning for a hold that expired because its EvictionHold never appeared in the cache, if a failing watch
/// can explain that. The EvictionHold may then exist.
pub(super) fn unseen_hold_warning(handlers: &Handlers, answer: &Decided) -> Option<String> {
    if *answer != Decided::Allow(Allowed::NotRecorded) {
        return None;
    }

    let holds_watch = handlers
        .health
        .iter()
        .find(|health| &*health.what == HOLDS_WATCH)?;
    let error = holds_watch.stale_error()?;
    Some(format!(
        "belay: the eviction is allowed because the webhook cannot see the pod's EvictionHold; {error}"
    ))
}

/// Returns whether the pod has an EvictionHold, or this replica remembers holding it for a handover.
fn was_held(handlers: &Handlers, facts: &hold::Facts<'_>) -> bool {
    let is_remembered = |victim: &PodView| handlers.victims.lock().get(&victim.uid).is_some();
    facts.hold.is_some() || facts.victim.is_some_and(is_remembered)
}

/// Returns whether a busy rule that holds busy pods applies to the pod.
fn has_holding_rule(handlers: &Handlers, meta: &ObjectMeta, is_ready: bool) -> bool {
    let rule = handlers
        .matching_rule(meta)
        .and_then(|rule_index| handlers.index.rules().get(rule_index));
    rule.is_some_and(|rule| rule.spec.on_busy == OnBusy::Hold && !is_exempt(rule, is_ready))
}

/// What the cache shows about the policy of a pod that was read from the API server.
#[derive(Default)]
struct PolicyProtection {
    /// The workload's strategy, if the cache shows that its pods are held.
    strategy: Option<Strategy>,
    /// The workload's pods are held, or the cache is too stale to rule that out.
    may_be_protected: bool,
}

fn policy_protection(review: EvictionReview<'_>, meta: &ObjectMeta) -> PolicyProtection {
    if !review.settings.hold_enabled {
        return PolicyProtection::default();
    }

    let label = |key: &str| meta.labels.as_ref()?.get(key).map(String::as_str);
    let detached_from = held_pod::detached_from(meta);
    let replica_set = meta
        .owner_references
        .iter()
        .flatten()
        .chain(&detached_from)
        .find(|owner| owner.controller == Some(true) && owner.kind == "ReplicaSet");
    let Some(workload) = replica_set.and_then(|set| derive_workload_name(&set.name, label)) else {
        return PolicyProtection::default();
    };

    let index = &review.handlers.index;
    let namespace = review.request.namespace;
    let default_policy = &review.settings.default_policy;
    let strategy =
        index.strategy_if_held(namespace, &workload, default_policy, review.request.evictor);

    // The workload and its policy can be as new as the pod, so a stale cache cannot show that the pod is unprotected.
    // A missing Deployment is a sign of a stale cache. A missing Argo Rollout is not, because that watch is optional.
    let is_deployment_missing = label(TEMPLATE_HASH_LABEL).is_some()
        && index
            .with_deployment(
                &WorkloadKey::new(namespace, &workload),
                default_policy,
                |_, _, _| (),
            )
            .is_none();
    let may_be_unseen = is_deployment_missing
        || (review.handlers.stale_error().is_some()
            && index
                .consent(namespace, &workload, default_policy)
                .is_none());

    PolicyProtection {
        strategy,
        may_be_protected: strategy.is_some() || may_be_unseen,
    }
}
