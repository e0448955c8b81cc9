//! Decides which pool runs the next command. A new leader starts with empty state, which costs at most one attempt out
//! of turn.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};

use super::{Execution, Reason, Replacement};

/// How long a withdrawn command is not retried. Doubles with each further failure.
const FIRST_BACKOFF: SignedDuration = SignedDuration::from_mins(2);

/// Caps the backoff at about an hour.
const MAX_DOUBLINGS: u32 = 5;

/// A backoff resets if no failure occurs for this long after it expires.
const RESET_AFTER: SignedDuration = SignedDuration::from_hours(1);

/// The pool order and backoffs that result from earlier commands.
#[derive(Clone, Debug, Default)]
pub struct PoolRotation {
    /// Pools that have run a command, most recent last.
    served: Vec<String>,
    /// Keyed by NodeClaim name.
    nodes: Backoffs,
    /// Keyed by NodePool name.
    replacements: Backoffs,
    /// Replacements launched in the last hour, with the time their command finished.
    launched: Vec<(Replacement, Timestamp)>,
}

#[derive(Clone, Copy, Debug)]
struct Backoff {
    failures: u32,
    until: Timestamp,
}

impl Backoff {
    /// Returns whether the backoff is active, or expired so recently that another failure would double it.
    fn is_remembered(&self, now: Timestamp) -> bool {
        now.duration_since(self.until) < RESET_AFTER
    }
}

/// The backoff for each name.
#[derive(Clone, Debug, Default)]
struct Backoffs(BTreeMap<String, Backoff>);

impl Backoffs {
    fn record_failure(&mut self, name: &str, now: Timestamp) {
        self.0.retain(|_, backoff| backoff.is_remembered(now));

        let backoff = self.0.entry(name.to_owned()).or_insert(Backoff {
            failures: 0,
            until: now,
        });
        let length = FIRST_BACKOFF * (1 << backoff.failures.min(MAX_DOUBLINGS));
        backoff.until = now.saturating_add(length).unwrap_or(now);
        backoff.failures += 1;
    }

    /// Records a failure as if `failures` others had preceded it.
    fn record_failure_after(&mut self, name: &str, failures: u32, now: Timestamp) {
        self.0.insert(
            name.to_owned(),
            Backoff {
                failures,
                until: now,
            },
        );
        self.record_failure(name, now);
    }

    fn failure_count(&self, name: &str) -> u32 {
        self.0.get(name).map_or(0, |backoff| backoff.failures)
    }

    fn active_at(&self, now: Timestamp) -> Vec<String> {
        self.0
            .iter()
            .filter(|(_, backoff)| now < backoff.until)
            .map(|(name, _)| name.clone())
            .collect()
    }

    fn recently_expired_at(&self, now: Timestamp) -> Vec<String> {
        self.0
            .iter()
            .filter(|(_, backoff)| backoff.until <= now && backoff.is_remembered(now))
            .map(|(name, _)| name.clone())
            .collect()
    }
}

impl PoolRotation {
    /// Records a completed or withdrawn command. `unplanned` lists the NodeClaims that Karpenter created in the
    /// command's pools during the drain.
    pub fn record_finished(&mut self, execution: &Execution, unplanned: &[String], now: Timestamp) {
        self.record_turn(&execution.node_pools);
        self.back_off_from_unplanned(execution, unplanned, now);

        // A replacement that Belay itself selected for removal was not undone by Karpenter.
        let sources = &execution.sources;
        self.launched.retain(|(new, _)| {
            sources
                .iter()
                .all(|source| source.node_claim != new.node_claim)
        });

        if let Some(withdrawal) = &execution.withdrawal {
            self.back_off_from_withdrawn(execution, withdrawal.reason, now);
        } else {
            let launched = execution.replacements.iter().map(|new| (new.clone(), now));
            self.launched.extend(launched);
        }
    }

    fn back_off_from_unplanned(
        &mut self,
        execution: &Execution,
        unplanned: &[String],
        now: Timestamp,
    ) {
        if unplanned.is_empty() {
            return;
        }

        // The next replacement could cause another unplanned node, and then undo the savings again.
        self.back_off_from_replacements(&execution.replacements, now);

        // An unplanned node may host the very pods that were moved, so it inherits the sources' highest failure count.
        // If this repeats, the backoff grows up to its limit.
        let prior_failures = execution
            .sources
            .iter()
            .map(|source| self.nodes.failure_count(&source.node_claim))
            .max()
            .unwrap_or(0);
        for claim in unplanned {
            self.nodes.record_failure_after(claim, prior_failures, now);
        }
    }

    fn back_off_from_withdrawn(&mut self, execution: &Execution, reason: Reason, now: Timestamp) {
        for source in &execution.sources {
            self.nodes.record_failure(&source.node_claim, now);
        }

        // These failures would recur when replacing other nodes, so back off from all replacements in the NodePool.
        if matches!(
            reason,
            Reason::ReplacementFailed
                | Reason::ReplacementChanged
                | Reason::WriteRefused
                | Reason::NoPlace
                | Reason::TimedOut
        ) {
            self.back_off_from_replacements(&execution.replacements, now);
        }
    }

    /// Records one failure for each NodePool of `replacements`.
    fn back_off_from_replacements(&mut self, replacements: &[Replacement], now: Timestamp) {
        let pools: BTreeSet<&String> = replacements
            .iter()
            .map(|replacement| &replacement.node_pool)
            .collect();
        for pool in pools {
            self.replacements.record_failure(pool, now);
        }
    }

    /// Returns the NodeClaims that were recently in [`Self::claims_in_backoff`], but whose backoff has expired.
    pub fn claims_to_retry(&self, now: Timestamp) -> Vec<String> {
        self.nodes.recently_expired_at(now)
    }

    /// Moves these pools behind all others, because they ran a command or a search used up its time on them.
    pub fn record_turn(&mut self, pools: &[String]) {
        self.served.retain(|pool| !pools.contains(pool));
        self.served.extend(pools.iter().cloned());
    }

    /// Backs off from pools whose replacement Karpenter has since removed, and returns those replacements. Belay and
    /// Karpenter disagree on what is cheaper there, and would keep replacing each other's nodes.
    pub fn back_off_from_undone(
        &mut self,
        is_undone: impl Fn(&Replacement) -> bool,
        now: Timestamp,
    ) -> Vec<Replacement> {
        self.launched
            .retain(|(_, since)| now.duration_since(*since) < RESET_AFTER);

        let undone: Vec<Replacement> = self
            .launched
            .extract_if(.., |(new, _)| is_undone(new))
            .map(|(new, _)| new)
            .collect();
        self.back_off_from_replacements(&undone, now);
        undone
    }

    /// Returns the sets of pools to plan for, in order, until one yields a command: the pools that have not had a turn,
    /// then each other pool, longest wait first, then all pools together, to find commands that span pools.
    pub fn order(&self, pools: &[String]) -> Vec<Vec<String>> {
        let mut order = Vec::new();

        let waiting: Vec<String> = pools
            .iter()
            .filter(|pool| !self.served.contains(pool))
            .cloned()
            .collect();
        if !waiting.is_empty() {
            order.push(waiting);
        }

        let served = self.served.iter().filter(|pool| pools.contains(pool));
        order.extend(served.map(|pool| vec![pool.clone()]));

        if order.len() > 1 {
            order.push(pools.to_vec());
        }
        order
    }

    /// Returns the NodeClaims whose backoff is active: the sources of withdrawn commands, and those that Karpenter
    /// created during a drain.
    pub fn claims_in_backoff(&self, now: Timestamp) -> Vec<String> {
        self.nodes.active_at(now)
    }

    /// Returns the pools whose backoff is active, because a replacement failed, was undone or led to an unplanned node.
    pub fn replacements_in_backoff(&self, now: Timestamp) -> Vec<String> {
        self.replacements.active_at(now)
    }
}
