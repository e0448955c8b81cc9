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
    replacements: Backoffs,
    /// Replacements launched in the last hour, with the time their command finished.
    launched: Vec<(Replacement, Timestamp)>,
}

/// The failure count and backoff expiry for each name.
#[derive(Clone, Debug, Default)]
struct Backoffs(BTreeMap<String, (u32, Timestamp)>);

impl Backoffs {
    fn record_failure(&mut self, name: &str, now: Timestamp) {
        self.0
            .retain(|_, (_, until)| now.duration_since(*until) < RESET_AFTER);
        let (failures, until) = self.0.entry(name.to_owned()).or_insert((0, now));
        *until = now
            .saturating_add(FIRST_BACKOFF * (1 << (*failures).min(MAX_DOUBLINGS)))
            .unwrap_or(now);
        *failures += 1;
    }

    fn failure_count(&self, name: &str) -> u32 {
        self.0.get(name).map_or(0, |(failures, _)| *failures)
    }

    fn active_at(&self, now: Timestamp) -> Vec<String> {
        self.0
            .iter()
            .filter(|(_, (_, until))| now < *until)
            .map(|(name, _)| name.clone())
            .collect()
    }
}

impl PoolRotation {
    /// Records a completed or withdrawn command. `unplanned` lists the NodeClaims that Karpenter created in the
    /// command's pools during the drain.
    pub fn record_finished(&mut self, execution: &Execution, unplanned: &[String], now: Timestamp) {
        self.record_turn(&execution.node_pools);
        // The next replacement could cause another unplanned node, and then undo the savings again.
        if !unplanned.is_empty() {
            self.back_off_from_replacements(execution, now);
        }
        // An unplanned node may host the very pods that were moved, so it inherits the sources' failure count. If this
        // repeats, the backoff grows each time.
        let prior_failures = execution
            .sources
            .iter()
            .map(|source| self.nodes.failure_count(&source.node_claim))
            .max();
        for claim in unplanned {
            self.nodes
                .0
                .insert(claim.clone(), (prior_failures.unwrap_or_default(), now));
            self.nodes.record_failure(claim, now);
        }
        self.launched.retain(|(new, _)| {
            execution
                .sources
                .iter()
                .all(|source| source.node_claim != new.node_claim)
        });
        let Some(withdrawal) = &execution.withdrawal else {
            return self
                .launched
                .extend(execution.replacements.iter().map(|new| (new.clone(), now)));
        };
        execution
            .sources
            .iter()
            .for_each(|source| self.nodes.record_failure(&source.node_claim, now));
        // These failures would recur when replacing other nodes, so back off from all replacements in the NodePool.
        if matches!(
            withdrawal.reason,
            Reason::ReplacementFailed
                | Reason::ReplacementChanged
                | Reason::WriteRefused
                | Reason::NoPlace
                | Reason::TimedOut
        ) {
            self.back_off_from_replacements(execution, now);
        }
    }

    /// Returns the NodeClaims of withdrawn commands whose backoff has recently expired.
    pub fn claims_to_retry(&self, now: Timestamp) -> Vec<String> {
        let is_due = |until: Timestamp| until <= now && now.duration_since(until) < RESET_AFTER;
        self.nodes
            .0
            .iter()
            .filter(|(_, (_, until))| is_due(*until))
            .map(|(name, _)| name.clone())
            .collect()
    }

    fn back_off_from_replacements(&mut self, execution: &Execution, now: Timestamp) {
        let pools: BTreeSet<&String> = execution
            .replacements
            .iter()
            .map(|one| &one.node_pool)
            .collect();
        for pool in pools {
            self.replacements.record_failure(pool, now);
        }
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
        for pool in undone
            .iter()
            .map(|one| &one.node_pool)
            .collect::<BTreeSet<_>>()
        {
            self.replacements.record_failure(pool, now);
        }
        undone
    }

    /// Returns the sets of pools to plan for, in order, until one yields a command: the pools that have not had a turn,
    /// then each other pool, longest wait first, then all pools together, to find commands that span pools.
    pub fn order(&self, pools: &[String]) -> Vec<Vec<String>> {
        let waiting: Vec<String> = pools
            .iter()
            .filter(|pool| !self.served.contains(pool))
            .cloned()
            .collect();
        let served = self
            .served
            .iter()
            .filter(|pool| pools.contains(pool))
            .map(|pool| vec![pool.clone()]);
        let mut order: Vec<Vec<String>> = [waiting]
            .into_iter()
            .filter(|set| !set.is_empty())
            .chain(served)
            .collect();
        if order.len() > 1 {
            order.push(pools.to_vec());
        }
        order
    }

    /// Returns the NodeClaims of recently withdrawn commands, and those that Karpenter created during a drain.
    pub fn claims_in_backoff(&self, now: Timestamp) -> Vec<String> {
        self.nodes.active_at(now)
    }

    /// Returns the pools in which a replacement recently failed.
    pub fn replacements_in_backoff(&self, now: Timestamp) -> Vec<String> {
        self.replacements.active_at(now)
    }
}
