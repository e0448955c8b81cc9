//! What the checks of one eviction request share.

use std::time::Duration;

use belay_cache::live::busy_rule::BusyRuleCheck;
use belay_cache::live::pods::LiveReader;
use belay_cache::settings::Settings;
use belay_holds::hold::{Facts, Request};
use belay_kube_rules::Moment;
use tokio::time::Instant;

use super::Handlers;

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

#[derive(Clone, Copy)]
pub(super) struct EvictionReview<'a> {
    pub(super) handlers: &'a Handlers,
    pub(super) settings: &'a Settings,
    pub(super) request: &'a Request<'a>,
    pub(super) entry: Entry,
    pub(super) started: Instant,
    /// The time that the review had used for reads when it started.
    pub(super) waited: Duration,
}

impl<'a> EvictionReview<'a> {
    pub(super) fn now(self) -> Moment {
        self.handlers.clock.now()
    }

    /// Returns the time that the review has used. All of its reads share one limit.
    pub(super) fn elapsed(self) -> Duration {
        self.waited.saturating_add(self.started.elapsed())
    }

    /// Returns a reader with the time that remains.
    pub(super) fn live(self) -> Option<LiveReader> {
        Some(self.handlers.live.as_ref()?.with_elapsed(self.elapsed()))
    }

    /// Calls `query` with the cached state of the pod.
    pub(super) fn with_facts<R>(self, query: impl FnOnce(&Facts<'_>) -> R) -> R {
        self.handlers.index.with_eviction_facts(
            self.request.namespace,
            self.request.name,
            &self.settings.default_policy,
            self.handlers.is_synced(),
            query,
        )
    }

    /// Returns whether the cache has synced, and the pod's namespace is not excluded.
    pub(super) fn can_hold(self) -> bool {
        self.handlers.is_synced() && !self.settings.rules.excludes(self.request.namespace)
    }

    pub(super) fn busy_rule_check(self, live: Option<&'a LiveReader>) -> BusyRuleCheck<'a> {
        let now = self.now().wall;
        // `kubectl drain --dry-run=server` does not cordon the node.
        let assumes_drain = self.request.dry_run;
        let default = if self.handlers.is_synced() {
            self.settings
                .default_scope(self.request.namespace, assumes_drain, now)
        } else {
            None
        };

        BusyRuleCheck {
            index: &self.handlers.index,
            health: &self.handlers.rule_health,
            live,
            rules: &self.settings.rules,
            default,
            now,
        }
    }
}
