//! Holds a pod that can run only on its node while the node has other holds ([`belay_decide::pinned`]).
//!
//! The checks run from cheapest to most expensive. The API server is called only if the pod has a neighbor to wait for.

use belay_cluster::cache::index::{LeavingPod, PodKey};
use belay_cluster::live::busy_rule::BusyRuleCheck;
use belay_cluster::live::pinned::{Placement, ReadError};
use belay_cluster::live::pods::LiveReader;
use belay_cluster::settings::Settings;
use belay_decide::answer::Held;
use belay_decide::busy::eviction::{self as busy_eviction, PassReason, Step};
use belay_decide::eviction::{self, BusyRuleResult};
use belay_decide::hold;
use belay_decide::pinned::{self, Candidate, Neighbor, PinnedPod};
use belay_decide::view::PodView;

use super::Handlers;
use super::memory::PinnedState;

/// Returns a hold if the pod is pinned and has a neighbor to wait for.
///
/// If Belay cannot read the pod's node or lacks a permission, the pod is not held, and the error is a warning for the eviction client.
pub(super) async fn hold_if_pinned(
    handlers: &Handlers,
    settings: &Settings,
    request: &hold::Request<'_>,
    by_rule: &BusyRuleResult,
    live: Option<&LiveReader>,
) -> Result<Option<Held>, String> {
    let Some(live) = live.filter(|_| settings.pinned_pods_last) else { return Ok(None) };
    let (index, namespace, name) = (&handlers.index, request.namespace, request.name);
    let Some(LeavingPod { pod, removal }) = index.possibly_pinned_pod(namespace, name) else { return Ok(None) };
    let known = handlers.pinned_pods.lock().get(&pod.uid).and_then(|state| state.placement);
    let candidate =
        index.with_eviction_facts(namespace, name, &settings.default_policy, handlers.is_synced(), |facts| {
            Candidate::new(request, &settings.rules, by_rule, facts, handlers.clock.now())
        });
    let Some(candidate) = candidate.filter(|_| known != Some(Placement::Free)) else { return Ok(None) };
    let neighbors = awaited_neighbors(handlers, settings, request, &pod, candidate).await;
    if neighbors.is_empty() {
        return Ok(None);
    }
    let removal = match removal {
        None => live.read_removal(&pod).await.map_err(|problem| report_failure(&pod, &problem))?,
        cached => cached,
    };
    let Some(removal) = removal else { return Ok(None) };
    // A pinned pod is read for each request, because a user can opt it out. A failure must not end its hold.
    let placement = match live.read_placement(&pod, known).await {
        Ok(None) => return Ok(None),
        Ok(read) => read,
        Err(ReadError::Denied(problem)) if known.is_none() => return Err(report_failure(&pod, &problem)),
        Err(ReadError::Denied(problem) | ReadError::Unavailable(problem)) => {
            tracing::debug!(%namespace, pod = %name, %problem, "failed to read the placement of a pod; holding the pod");
            known
        }
    };
    let (now, mut states) = (handlers.clock.now(), handlers.pinned_pods.lock());
    // An eviction cannot be undone, and the drain is waiting for the neighbors anyway, so the client retries.
    let decision = match placement.unwrap_or(Placement::Pinned { grace_period_seconds: None }) {
        Placement::Free => None,
        Placement::Pinned { grace_period_seconds } => {
            let memory = states.get(&pod.uid).and_then(|state| state.memory);
            let pinned = PinnedPod { pod: &pod, removal: &removal, grace_period_seconds };
            Some(pinned::decide(request, &settings.rules, &pinned, &neighbors, memory, now))
        }
    };
    if !request.dry_run {
        let memory = decision.as_ref().map(|decision| decision.memory);
        states.put(&pod.uid, PinnedState { placement, memory, last: now.uptime });
    }
    Ok(decision.and_then(|decision| decision.held))
}

async fn awaited_neighbors(
    handlers: &Handlers,
    settings: &Settings,
    request: &hold::Request<'_>,
    pod: &PodView,
    candidate: Candidate,
) -> Vec<Neighbor> {
    let mut others =
        handlers.index.protected_pods_on(pod.node.as_deref().unwrap_or_default(), &settings.default_policy);
    others.remove(&PodKey::new(&pod.namespace, &pod.name));
    let mut neighbors = Vec::new();
    for PodKey { namespace, name } in &others {
        let request = hold::Request { namespace, name, uid: None, dry_run: false, ..*request };
        let neighbor = predict_hold(handlers, settings, &request).await;
        neighbors.extend(neighbor.filter(|neighbor| candidate.waits_for(neighbor.cause, neighbor.is_recorded)));
    }
    neighbors
}

/// Evaluates an eviction from the cache and this replica's memory, and changes neither.
async fn predict_hold(handlers: &Handlers, settings: &Settings, request: &hold::Request<'_>) -> Option<Neighbor> {
    let (index, rules, now) = (&handlers.index, &settings.rules, handlers.clock.now());
    let check = BusyRuleCheck { index, health: &handlers.rule_health, live: None, rules, now: now.wall };
    let by_rule = check.evaluate(request, |facts| {
        let memory = handlers.busy_victims.lock().get(&facts.state_inputs.pod.uid);
        match busy_eviction::decide(request, rules, facts, memory.as_ref(), now) {
            // Only a live read can end the hold of a pod that waits for an unscheduled member.
            Step::ReadLive if facts.rule.spec.wait_for.is_recovery() && facts.busy.is_some() => {
                let (source, state_inputs) = (busy_eviction::ReadSource::Live, facts.state_inputs.clone());
                let facts = busy_eviction::Facts { source, state_inputs, ..*facts };
                busy_eviction::decide(request, rules, &facts, memory.as_ref(), now)
            }
            Step::ReadLive => Step::Pass(PassReason::Idle),
            step => step,
        }
    });
    let by_rule = by_rule.await;
    index.with_eviction_facts(request.namespace, request.name, &settings.default_policy, true, |facts| {
        let memory = facts.victim.and_then(|victim| handlers.victims.lock().get(&victim.uid));
        let outcome = eviction::decide(by_rule, || Some(hold::decide(request, rules, facts, memory.as_ref(), now)));
        Neighbor::from_outcome(request.namespace, &outcome, pinned::strategy(facts))
    })
}

/// Logs a failed read, and returns the warning for the eviction client.
fn report_failure(pod: &PodView, problem: &str) -> String {
    tracing::warn!(
        namespace = %pod.namespace,
        pod = %pod.name,
        %problem,
        "failed to check whether a pod can run only on its node; not holding it for the node's other pods (check the \
         API server's latency, and that the webhook can get nodes, pods, persistentvolumeclaims and persistentvolumes)"
    );
    format!("belay: failed to check whether the pod can run only on its node, so it is not evicted last: {problem}")
}
