//! Whose command comes next. A new leader begins anew with this, which costs at most one attempt out of turn.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};

use super::{Execution, Reason, Replacement};

/// So long a command that was withdrawn is not tried again; twice as long each further time.
const FIRST_BACKOFF: SignedDuration = SignedDuration::from_mins(2);

/// At most about an hour.
const DOUBLINGS: u32 = 5;

/// What has not failed again for so long after its backoff begins with the first one again.
const FORGOTTEN: SignedDuration = SignedDuration::from_hours(1);

/// What the commands so far mean for the next one.
#[derive(Clone, Debug, Default)]
pub struct Turns {
    /// The pools that had a command, the latest last.
    served: Vec<String>,
    /// By the NodeClaims' names.
    nodes: Backoffs,
    replacements: Backoffs,
    /// The replacements of the last hour, with the ends of their commands.
    launched: Vec<(Replacement, Timestamp)>,
}

/// By name: how often it failed, and until when it is left alone.
#[derive(Clone, Debug, Default)]
struct Backoffs(BTreeMap<String, (u32, Timestamp)>);

impl Backoffs {
    fn failed(&mut self, name: &str, now: Timestamp) {
        self.0.retain(|_, (_, until)| now.duration_since(*until) < FORGOTTEN);
        let (times, until) = self.0.entry(name.to_owned()).or_insert((0, now));
        *until = now.saturating_add(FIRST_BACKOFF * (1 << (*times).min(DOUBLINGS))).unwrap_or(now);
        *times += 1;
    }

    fn times(&self, name: &str) -> u32 {
        self.0.get(name).map_or(0, |(times, _)| *times)
    }

    fn at(&self, now: Timestamp) -> Vec<String> {
        self.0.iter().filter(|(_, (_, until))| now < *until).map(|(name, _)| name.clone()).collect()
    }
}

impl Turns {
    /// A command has ended, well or not. `unplanned` are the NodeClaims that Karpenter has created in its pools during its drain.
    pub fn ended(&mut self, execution: &Execution, unplanned: &[String], now: Timestamp) {
        self.served.retain(|pool| !execution.node_pools.contains(pool));
        self.served.extend(execution.node_pools.iter().cloned());
        // Such a node may hold the very pods that were moved. Where that happens again and again, it happens ever more seldom.
        let before = execution.sources.iter().map(|source| self.nodes.times(&source.node_claim)).max();
        for claim in unplanned {
            self.nodes.0.insert(claim.clone(), (before.unwrap_or_default(), now));
            self.nodes.failed(claim, now);
        }
        self.launched.retain(|(new, _)| execution.sources.iter().all(|source| source.node_claim != new.node_claim));
        let Some(withdrawal) = &execution.withdrawal else {
            return self.launched.extend(execution.replacement.clone().map(|new| (new, now)));
        };
        execution.sources.iter().for_each(|source| self.nodes.failed(&source.node_claim, now));
        // It would fail for the next nodes as well.
        if let Some(replacement) = &execution.replacement
            && matches!(
                withdrawal.reason,
                Reason::ReplacementFailed | Reason::WriteRefused | Reason::NoPlace | Reason::TimedOut
            )
        {
            self.replacements.failed(&replacement.node_pool, now);
        }
    }

    /// Backs off from the pools of replacements that Karpenter has removed again: the two disagree on what is cheaper, and would
    /// go on replacing each other's nodes. Answers those replacements.
    pub fn back_off_from_undone(
        &mut self,
        is_undone: impl Fn(&Replacement) -> bool,
        now: Timestamp,
    ) -> Vec<Replacement> {
        self.launched.retain(|(_, since)| now.duration_since(*since) < FORGOTTEN);
        let undone: Vec<Replacement> =
            self.launched.extract_if(.., |(new, _)| is_undone(new)).map(|(new, _)| new).collect();
        for new in &undone {
            self.replacements.failed(&new.node_pool, now);
        }
        undone
    }

    /// The sets of these pools to plan over, until one has a command: those that had no turn yet, then each of the others,
    /// who has waited longest first, then all together, for what only nodes of several pools can do.
    pub fn order(&self, pools: &[String]) -> Vec<Vec<String>> {
        let waiting: Vec<String> = pools.iter().filter(|pool| !self.served.contains(pool)).cloned().collect();
        let served = self.served.iter().filter(|pool| pools.contains(pool)).map(|pool| vec![pool.clone()]);
        let mut order: Vec<Vec<String>> = [waiting].into_iter().filter(|set| !set.is_empty()).chain(served).collect();
        if order.len() > 1 {
            order.push(pools.to_vec());
        }
        order
    }

    /// The NodeClaims of commands that were withdrawn lately, and those that came unplanned.
    pub fn claims_in_backoff(&self, now: Timestamp) -> Vec<String> {
        self.nodes.at(now)
    }

    /// The pools of which a replacement failed lately.
    pub fn replacements_in_backoff(&self, now: Timestamp) -> Vec<String> {
        self.replacements.at(now)
    }
}
