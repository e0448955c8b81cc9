//! The EvictionRequest responder. It reconciles a pod when one of its Evictions or holds changes or a status report is
//! due, and executes the actions from `belay_holds::lifecycle::respond`.
//!
//! Eviction objects exist only if the API server serves them ([`belay_holds::lifecycle`]). The webhook handles all
//! other evictions.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use belay_busy_rules::eviction as busy_eviction;
use belay_holds::action::Action;
use belay_holds::eviction::{self, EvictionOutcome};
use belay_holds::hold;
use belay_holds::lifecycle::{
    EvictionAnswer, EvictionView, Input, Plan, has_begun, respond, withdrawn,
};
use belay_holds::view::hold::HoldView;
use belay_kube_rules::Moment;
use jiff::Timestamp;
use tokio_util::sync::CancellationToken;

use super::Shared;
use super::queue::{self, PendingWrites, RETRY, Reconciler};
use belay_cache::index::{PodEvictions, PodKey};
use belay_cache::live::busy_rule::BusyRuleCheck;
use belay_cache::live::pods::LiveReader;
use belay_cache::live::removal::await_signal;
use belay_cache::rule_health::RuleHealth;
use belay_client::call::ApplyError;
use belay_client::clock::Clock;
use belay_client::watch::{Health, settled};

/// When to check again whether the cache shows a node's removal signal.
const CACHE_RETRY: Duration = Duration::from_secs(1);

/// The controller that responds to EvictionRequests.
pub struct Controller {
    pub shared: Shared,
    /// Health of the Eviction watch.
    pub evictions: Health,
    /// Health of the watches that busy rules need.
    pub rule_health: RuleHealth,
    /// Confirms an idle pod's state with live reads.
    pub live: LiveReader,
    /// Writes that the cache does not reflect yet.
    pub pending_writes: PendingWrites<PodKey>,
}

/// The cached Evictions and holds for one pod name.
struct EvictionState {
    evictions: Vec<EvictionView>,
    holds: Vec<HoldView>,
    /// Names of the holds whose handovers have started.
    started_holds: BTreeSet<String>,
}

impl EvictionState {
    fn from_cache(cached: &PodEvictions<'_>) -> Self {
        let started_holds = cached
            .holds
            .iter()
            .filter(|hold| has_begun(hold, cached.workload))
            .map(|hold| hold.name.clone())
            .collect();
        Self {
            evictions: cached
                .evictions
                .iter()
                .map(|&eviction| eviction.clone())
                .collect(),
            started_holds,
            holds: cached.holds.iter().map(|&hold| hold.clone()).collect(),
        }
    }

    /// Returns the UIDs and resource versions of the holds and the Evictions.
    fn versions(&self) -> impl Iterator<Item = (String, String)> {
        let holds = self
            .holds
            .iter()
            .map(|hold| (hold.uid.clone(), hold.resource_version.clone()));
        let evictions = self.evictions.iter().map(|EvictionView { object, .. }| {
            (object.uid.clone(), object.resource_version.clone())
        });
        holds.chain(evictions)
    }
}

impl Controller {
    /// Runs until `stop` is cancelled, then finishes the reconciles in progress.
    pub fn run(self, stop: CancellationToken) -> crate::ControlLoop {
        Box::pin(async move {
            let leadership = Arc::clone(&self.shared.leadership);
            let health = self.shared.health.clone();

            // A rule's watch may never sync, but wait for slow ones so that their objects are not treated as missing.
            let rules = self
                .rule_health
                .pods
                .iter()
                .chain(self.rule_health.inputs.iter().flatten());
            if settled(rules.chain([&self.evictions]), &stop).await {
                queue::run(self, &leadership, &health, stop).await;
            }
        })
    }

    async fn reconcile_pod(&self, key: &PodKey) -> Option<Timestamp> {
        let now = Clock::wall();
        if !self.evictions.is_synced() {
            // An Eviction that is not cached may still exist, so keep its hold. The next list enqueues the pod.
            return None;
        }

        let cached = self
            .shared
            .index
            .with_evictions(key, EvictionState::from_cache);
        if self.pending_writes.is_cache_stale(key, cached.versions()) {
            return now.saturating_add(RETRY).ok();
        }
        if cached.evictions.is_empty() && cached.holds.is_empty() {
            self.pending_writes.forget(key);
            return None;
        }

        let plans = self.decide(&cached, now).await;
        let retry_at = self
            .perform_plans(key, &plans, &cached.evictions, now)
            .await;
        // After a failure, use its retry delay. An earlier attempt would probably fail again.
        retry_at.or_else(|| plans.iter().filter_map(|plan| plan.wake_at).min())
    }

    /// Returns a plan for the holds of withdrawn requests, followed by one plan for each Eviction.
    async fn decide(&self, cached: &EvictionState, now: Timestamp) -> Vec<Plan> {
        let holds: Vec<_> = cached.holds.iter().collect();
        let evictions: Vec<_> = cached.evictions.iter().collect();
        let has_started = |hold: &HoldView| cached.started_holds.contains(&hold.name);

        let mut plans = vec![Plan {
            sequences: withdrawn(&evictions, &holds, has_started),
            ..Plan::default()
        }];

        for eviction in evictions {
            let begun = holds
                .iter()
                .any(|hold| hold.spec.victim_uid == eviction.pod_uid && has_started(hold));
            let input = Input {
                eviction,
                holds: &holds,
                begun,
                decision: None,
                now,
            };

            let mut plan = respond(&input);
            if plan.needs_answer {
                plan = match self.answer_eviction(eviction, now).await {
                    Some(answer) => respond(&Input {
                        decision: Some(&answer),
                        ..input
                    }),
                    None => Plan {
                        wake_at: now.checked_add(CACHE_RETRY).ok(),
                        ..Plan::default()
                    },
                };
            }
            plans.push(plan);
        }
        plans
    }

    /// Executes the plans. If anything failed, returns the time to retry.
    async fn perform_plans(
        &self,
        key: &PodKey,
        plans: &[Plan],
        evictions: &[EvictionView],
        now: Timestamp,
    ) -> Option<Timestamp> {
        let mut retries = Vec::new();
        for plan in plans {
            for sequence in &plan.sequences {
                let Err(error) = self.perform(key, sequence, evictions).await else {
                    continue;
                };
                retries.push(queue::retry_at(&error, now));

                if creates_hold(sequence) && !error.is_benign() && !plan.fallback.is_empty() {
                    // If this also fails, both sequences are retried.
                    let _ = self.perform(key, &plan.fallback, evictions).await;
                }
            }
        }
        retries.into_iter().min()
    }

    async fn perform(
        &self,
        key: &PodKey,
        sequence: &[Action],
        evictions: &[EvictionView],
    ) -> Result<(), ApplyError> {
        let (superseded, result) = self.shared.applier.perform(sequence).await;
        self.pending_writes.add(key, superseded);

        match &result {
            Ok(()) => self.log_decision(key, sequence, evictions),
            Err(error) if error.is_benign() => {
                tracing::debug!(pod = %key, %error, "write skipped; requeueing");
            }
            Err(error) => tracing::warn!(
                pod = %key,
                %error,
                "failed to respond to the EvictionRequest; retrying (if this repeats, check that the controller can \
                 patch evictions/status, and that its clock is within 30s of the API server's)"
            ),
        }
        result
    }

    /// Evaluates an eviction of the pod with the busy rule first, and then with handover policies. Unlike the webhook,
    /// it does not check for a pinned pod or a stale pod. It also remembers nothing, because the hold arrives through
    /// the watch. Returns `None` while the cache lacks the removal signal of the pod's node.
    async fn answer_eviction(
        &self,
        eviction: &EvictionView,
        now: Timestamp,
    ) -> Option<EvictionAnswer> {
        let settings = self.shared.settings.load_full();
        let moment = Moment {
            wall: now,
            uptime: Duration::ZERO,
        };
        let request = hold::Request {
            namespace: &eviction.object.namespace,
            name: &eviction.pod,
            uid: Some(&eviction.pod_uid),
            dry_run: false,
            evictor: &eviction.requesters,
            grace_period_seconds: None,
        };
        let index = &self.shared.index;
        let rules = &settings.rules;

        if let Some(unseen) = await_signal(index, &settings, &request, &self.live).await {
            let problem = unseen.problem?;
            tracing::warn!(
                namespace = %request.namespace, pod = %request.name, %problem,
                "failed to read the pod's node; deciding its eviction from the cache"
            );
        }

        let check = BusyRuleCheck {
            index,
            health: &self.rule_health,
            live: Some(&self.live),
            rules,
            now,
        };
        let by_rule = check
            .evaluate(&request, |facts| {
                busy_eviction::decide(&request, rules, facts, None, moment)
            })
            .await;

        let by_policy = || {
            index.with_eviction_facts(
                request.namespace,
                request.name,
                &settings.default_policy,
                true,
                |facts| hold::decide(&request, rules, facts, None, moment),
            )
        };
        let EvictionOutcome { answer, record, .. } =
            eviction::decide(by_rule, || settings.hold_enabled.then(by_policy));
        Some(EvictionAnswer { answer, record })
    }

    /// Logs and counts the first report for an Eviction, its completion (even if the pod was never held), and the
    /// deletion of a withdrawn request's hold.
    fn log_decision(&self, key: &PodKey, sequence: &[Action], evictions: &[EvictionView]) {
        for action in sequence {
            match action {
                Action::Respond { report, .. } if report.completed.is_some() => {
                    self.shared.metrics.responded("Completed");
                    tracing::info!(
                        pod = %key, why = %report.message,
                        "passed the EvictionRequest to the next responder"
                    );
                }
                Action::Respond { eviction, report } => {
                    let previous = evictions.iter().find(|known| known.object == *eviction);
                    if let Some(previous) = previous
                        && previous.reported.heartbeat.is_none()
                    {
                        self.shared.metrics.responded("Held");
                        tracing::info!(
                            pod = %key, requesters = %previous.requesters, awaited = %report.message,
                            "holding the EvictionRequest"
                        );
                    }
                }
                // A new hold replaces the pod's earlier one, which is not a withdrawal.
                Action::DeleteHold { hold } if !creates_hold(sequence) => {
                    self.shared.metrics.responded("Withdrawn");
                    tracing::info!(pod = %key, hold = %hold.name, "deleted the hold of a withdrawn EvictionRequest");
                }
                _ => {}
            }
        }
    }
}

fn creates_hold(sequence: &[Action]) -> bool {
    sequence
        .iter()
        .any(|action| matches!(action, Action::CreateHold { .. }))
}

impl Reconciler for Controller {
    type Key = PodKey;

    async fn changed(&self) {
        self.shared.dirty.requests_changed().await;
    }

    fn take(&self) -> BTreeSet<PodKey> {
        self.shared.dirty.take_requests()
    }

    fn enqueue_all(&self) {
        self.shared.index.enqueue_eviction_requests();
    }

    async fn reconcile(&self, key: &PodKey) -> Option<Timestamp> {
        self.reconcile_pod(key).await
    }

    fn observe(&self, _leading: bool) {}
}
