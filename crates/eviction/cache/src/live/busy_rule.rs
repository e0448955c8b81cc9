//! Collects the inputs of a pod's busy rule from the cache and, if the pod looks idle, again from the API server.

use belay_busy_rules::eviction::{Facts, ReadSource};
use belay_busy_rules::reconcile::NodeDrain;
use belay_busy_rules::{BusyPod, Rule, StateInputs};
use belay_holds::eviction::BusyRuleResult;
use belay_holds::eviction::busy::Step;
use belay_holds::hold;
use belay_holds::view::hold::{HoldReason, HoldView};
use jiff::Timestamp;

use super::pods::{LiveFacts, LiveReader};
use crate::index::{BusyFacts, DefaultScope, Index, PodKey, find_hold};
use crate::rule_health::RuleHealth;

/// The context for evaluating a pod's busy rule.
pub struct BusyRuleCheck<'a> {
    pub index: &'a Index,
    /// The health of the watches that busy rules need.
    pub health: &'a RuleHealth,
    /// The reader that confirms an idle pod's state. `None` if there is no API server connection.
    pub live: Option<&'a LiveReader>,
    /// The cluster-wide eviction settings.
    pub rules: &'a hold::Rules,
    /// `None` if the default policy's rules do not apply.
    pub default: Option<DefaultScope<'a>>,
    pub now: Timestamp,
}

/// A decision that used only the cache, and what a live read needs to confirm it.
struct CachedDecision {
    step: Step,
    pod: BusyPod,
    rule_index: Option<usize>,
}

impl BusyRuleCheck<'_> {
    /// Evaluates the pod's busy rule with `decide`. If that requests a live read, calls it again after the read.
    pub async fn evaluate(
        &self,
        request: &hold::Request<'_>,
        decide: impl FnMut(&Facts<'_>) -> Step,
    ) -> BusyRuleResult {
        if self.rules.excludes(request.namespace) {
            return BusyRuleResult::NoRule;
        }
        if !self.health.are_governed_pods_synced() {
            return BusyRuleResult::NotSynced;
        }

        match self.step(request, decide).await {
            Some(step) => BusyRuleResult::Evaluated(step),
            None => BusyRuleResult::NoRule,
        }
    }

    /// Decides from the cache, and again after a live read if that decision requests one. Returns `None` if no rule
    /// governs the pod at the start, or if the read failed and no rule governs the pod any more.
    async fn step(
        &self,
        request: &hold::Request<'_>,
        mut decide: impl FnMut(&Facts<'_>) -> Step,
    ) -> Option<Step> {
        if self.index.rules().is_empty() && self.default.is_none() {
            return None;
        }

        let key = PodKey::new(request.namespace, request.name);
        let cached = self.index.busy(&key, self.default, |cached| {
            self.decide_from_cache(cached, &mut decide)
        })?;
        let Step::ReadLive = cached.step else {
            return Some(cached.step);
        };

        let rule = self.index.rules().get(cached.rule_index?)?;
        let live_result = match self.live {
            Some(live) => live.read(rule, &cached.pod, self.now).await,
            None => Err("no connection to an API server".to_owned()),
        };

        self.index.busy(&key, None, |cached| {
            let facts = facts_after_read(rule, cached, &live_result)?;
            Some(decide(&facts))
        })
    }

    fn decide_from_cache(
        &self,
        cached: BusyFacts<'_>,
        decide: impl FnOnce(&Facts<'_>) -> Step,
    ) -> Option<CachedDecision> {
        let governed = cached.governed.as_ref()?;
        let rule_index = governed.rule_index;
        let pod = governed.inputs.pod.clone();

        let readiness = match (rule_index, &governed.rule.spec.related) {
            (None, _) => Ok(()),
            // No live read confirms related objects, so an input watch that keeps failing is treated as unsynced.
            (Some(rule_index), Some(_)) => self.health.inputs_current(rule_index),
            (Some(rule_index), None) => self.health.inputs_ready(rule_index),
        };
        let source = match &readiness {
            Ok(()) => ReadSource::Cached,
            Err(problem) => ReadSource::Unsynced(problem),
        };

        let step = decide(&cached_facts(cached, source)?);
        Some(CachedDecision {
            step,
            pod,
            rule_index,
        })
    }
}

/// Returns the facts for a pod from the cache alone, or `None` if no rule governs the pod.
pub fn cached_facts<'a>(cached: BusyFacts<'a>, source: ReadSource<'a>) -> Option<Facts<'a>> {
    let governed = cached.governed?;
    Some(Facts {
        node: cached.node,
        tainted_by: governed.tainted_by,
        ..facts(governed.rule, governed.inputs, &cached.holds, source)
    })
}

/// Combines a live read with the cache. Returns `None` if the read failed and no rule governs the pod any more.
fn facts_after_read<'a>(
    rule: &'a Rule,
    cached: BusyFacts<'a>,
    live_result: &'a Result<LiveFacts, String>,
) -> Option<Facts<'a>> {
    let Some(governed) = cached.governed else {
        let live = live_result.as_ref().ok()?;
        return Some(facts(
            rule,
            live.state_inputs(rule),
            &cached.holds,
            ReadSource::Live,
        ));
    };

    let (inputs, source) = match live_result {
        Ok(live) => {
            let live = live.state_inputs(rule);
            let inputs = StateInputs {
                related: governed.inputs.related,
                members: live.members.or(governed.inputs.members),
                departures: governed.inputs.departures,
                ..live
            };
            (inputs, ReadSource::Live)
        }
        Err(problem) => (governed.inputs, ReadSource::Failed(problem)),
    };

    Some(Facts {
        node: cached.node,
        tainted_by: governed.tainted_by,
        ..facts(rule, inputs, &cached.holds, source)
    })
}

/// Builds the facts for a pod. `holds` can include holds of other pods with the same name. The drain state of
/// the node is unknown.
pub fn facts<'a>(
    rule: &'a Rule,
    inputs: StateInputs<'a>,
    holds: &[&'a HoldView],
    read_source: ReadSource<'a>,
) -> Facts<'a> {
    let hold_with = |reason| find_hold(holds, reason, inputs.pod);
    let of_earlier_pods = holds.iter().copied().filter(|hold| {
        *hold.spec.victim_uid != *inputs.pod.uid && hold.spec.reason != HoldReason::Pinned
    });

    Facts {
        rule,
        busy: hold_with(HoldReason::Busy),
        retire: hold_with(HoldReason::Retire),
        predecessor: of_earlier_pods.max_by_key(|hold| hold.spec.requested_at),
        node: NodeDrain::Unknown,
        tainted_by: None,
        state_inputs: inputs,
        source: read_source,
    }
}
