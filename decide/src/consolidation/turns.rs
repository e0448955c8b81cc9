//! Whose command comes next. A new leader begins anew with this, which costs at most one attempt out of turn.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};

use super::{Execution, Reason};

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
    nodes: Backoffs,
    replacements: Backoffs,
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

    fn at(&self, now: Timestamp) -> Vec<String> {
        self.0.iter().filter(|(_, (_, until))| now < *until).map(|(name, _)| name.clone()).collect()
    }
}

impl Turns {
    /// A command has ended, well or not.
    pub fn ended(&mut self, execution: &Execution, now: Timestamp) {
        self.served.retain(|pool| !execution.node_pools.contains(pool));
        self.served.extend(execution.node_pools.iter().cloned());
        let Some(withdrawal) = &execution.withdrawal else { return };
        execution.sources.iter().for_each(|source| self.nodes.failed(&source.node, now));
        // It would fail for the next nodes as well.
        if let Some(replacement) = &execution.replacement
            && matches!(withdrawal.reason, Reason::ReplacementFailed | Reason::WriteRefused)
        {
            self.replacements.failed(&replacement.node_pool, now);
        }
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

    /// The nodes of commands that were withdrawn lately.
    pub fn nodes_in_backoff(&self, now: Timestamp) -> Vec<String> {
        self.nodes.at(now)
    }

    /// The pools of which a replacement failed lately.
    pub fn replacements_in_backoff(&self, now: Timestamp) -> Vec<String> {
        self.replacements.at(now)
    }
}
