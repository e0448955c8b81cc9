//! Predicts the webhook's response to an eviction, for `explain` and `forecast`.

use std::time::Duration;

use belay_busy_rules::eviction as busy_eviction;
use belay_cache::index::Index;
use belay_cache::settings::Settings;
use belay_holds::eviction::{self, BusyRuleResult, EvictionOutcome};
use belay_holds::hold;
use belay_kube_rules::Moment;
use jiff::Timestamp;

/// Returns the outcome of a drain's eviction request at `now`, without the webhook's checks for a pinned pod and for a
/// stale cache. `evictor` is the client's user name, or empty if it is unknown. Without `busy`, no busy rule is evaluated.
/// Without `index`, no policy is evaluated.
pub fn predict(
    namespace: &str,
    name: &str,
    evictor: &str,
    settings: &Settings,
    busy: Option<&busy_eviction::Facts<'_>>,
    index: Option<&Index>,
    now: Timestamp,
) -> EvictionOutcome {
    let request = hold::Request {
        namespace,
        name,
        uid: None,
        dry_run: false,
        evictor,
        grace_period_seconds: None,
    };
    let moment = Moment {
        wall: now,
        uptime: Duration::ZERO,
    };

    let by_rule = match busy {
        Some(facts) => {
            let step = busy_eviction::decide(&request, &settings.rules, facts, None, moment);
            BusyRuleResult::Evaluated(step)
        }
        None => BusyRuleResult::NoRule,
    };
    let by_policy = |index: &Index| {
        index.with_eviction_facts(namespace, name, &settings.default_policy, true, |facts| {
            let in_drain = hold::Facts {
                assumes_drain: true,
                ..facts.clone()
            };
            hold::decide(&request, &settings.rules, &in_drain, None, moment)
        })
    };

    eviction::decide(by_rule, || index.map(by_policy))
}
