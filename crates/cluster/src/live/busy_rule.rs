//! Collects the inputs of a pod's busy rule from the cache and, if the pod looks idle, again from the API server.

use belay_decide::busy::eviction::{Facts, ReadSource, Step};
use belay_decide::busy::{Rule, StateInputs};
use belay_decide::eviction::BusyRuleResult;
use belay_decide::hold;
use belay_decide::view::hold::{HoldReason, HoldView};
use jiff::Timestamp;

use super::pods::LiveReader;
use crate::cache::index::{BusyFacts, GovernedPod, Index, PodKey, find_hold};
use crate::watch::RuleHealth;

/// The context for evaluating a pod's busy rule.
pub struct BusyRuleCheck<'a> {
    pub index: &'a Index,
    /// The health of the watches that busy rules need.
    pub health: &'a RuleHealth,
    /// The reader that confirms an idle pod's state. `None` if there is no API server connection.
    pub live: Option<&'a LiveReader>,
    /// The cluster-wide eviction settings.
    pub rules: &'a hold::Rules,
    pub now: Timestamp,
}

impl BusyRuleCheck<'_> {
    /// Evaluates the pod's busy rule. Calls `decide` a second time if it requests a live read.
    pub async fn evaluate(&self, asked: &hold::Request<'_>, decide: impl FnMut(&Facts<'_>) -> Step) -> BusyRuleResult {
        if self.rules.excludes(asked.namespace) {
            return BusyRuleResult::NoRule;
        }
        if !self.health.are_governed_pods_synced() {
            return BusyRuleResult::NotSynced;
        }
        self.step(asked, decide).await.map_or(BusyRuleResult::NoRule, BusyRuleResult::Evaluated)
    }

    async fn step(&self, asked: &hold::Request<'_>, mut decide: impl FnMut(&Facts<'_>) -> Step) -> Option<Step> {
        if self.index.rules().is_empty() {
            return None;
        }
        let key = PodKey::new(asked.namespace, asked.name);
        let (step, pod, number) = self.index.busy(&key, |BusyFacts { governed, holds, .. }| {
            let GovernedPod { rule_index: number, rule, inputs: seen, .. } = governed?;
            let pod = seen.pod.clone();
            let asked_known = self.health.inputs_ready(number);
            let read = asked_known.as_ref().err().map_or(ReadSource::Cached, |problem| ReadSource::Failed(problem));
            let facts = facts(rule, seen, &holds, read);
            Some((decide(&facts), pod, number))
        })?;
        let Step::ReadLive = step else { return Some(step) };
        let rule = self.index.rules().get(number)?;
        let read = match self.live {
            Some(live) => live.read(rule, &pod, self.now).await,
            None => Err("no connection to an API server".to_owned()),
        };
        self.index.busy(&key, |BusyFacts { governed, holds, .. }| {
            let (seen, read) = match (&read, governed) {
                (Ok(live), _) => (live.state_inputs(rule), ReadSource::Live),
                (Err(problem), Some(cached)) => (cached.inputs, ReadSource::Failed(problem)),
                (Err(_), None) => return None,
            };
            Some(decide(&facts(rule, seen, &holds, read)))
        })
    }
}

/// Builds the facts for a pod. `holds` can include holds of other pods with the same name.
pub fn facts<'a>(rule: &'a Rule, seen: StateInputs<'a>, holds: &[&'a HoldView], read: ReadSource<'a>) -> Facts<'a> {
    let of = |reason| find_hold(holds, reason, seen.pod);
    Facts { rule, busy: of(HoldReason::Busy), retire: of(HoldReason::Retire), state_inputs: seen, source: read }
}
