//! Collects the inputs of a pod's busy rule from the cache and, if the pod looks idle, again from the API server.

use belay_decide::busy::eviction::{Facts, ReadSource, Step};
use belay_decide::busy::reconcile::NodeDrain;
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
        self.step(request, decide)
            .await
            .map_or(BusyRuleResult::NoRule, BusyRuleResult::Evaluated)
    }

    async fn step(
        &self,
        request: &hold::Request<'_>,
        mut decide: impl FnMut(&Facts<'_>) -> Step,
    ) -> Option<Step> {
        if self.index.rules().is_empty() {
            return None;
        }
        let key = PodKey::new(request.namespace, request.name);
        let (step, pod, rule_index) = self.index.busy(
            &key,
            |BusyFacts {
                 governed, holds, ..
             }| {
                let GovernedPod {
                    rule_index,
                    rule,
                    inputs,
                    node,
                    tainted_by,
                    ..
                } = governed?;
                let pod = inputs.pod.clone();
                let readiness = match rule.spec.related {
                    // No live read confirms related objects.
                    Some(_) => self.health.inputs_current(rule_index),
                    None => self.health.inputs_ready(rule_index),
                };
                let source = readiness
                    .as_ref()
                    .err()
                    .map_or(ReadSource::Cached, |problem| ReadSource::Unsynced(problem));
                let facts = Facts {
                    node,
                    tainted_by,
                    ..facts(rule, inputs, &holds, source)
                };
                Some((decide(&facts), pod, rule_index))
            },
        )?;
        let Step::ReadLive = step else {
            return Some(step);
        };
        let rule = self.index.rules().get(rule_index)?;
        let live_result = match self.live {
            Some(live) => live.read(rule, &pod, self.now).await,
            None => Err("no connection to an API server".to_owned()),
        };
        self.index.busy(
            &key,
            |BusyFacts {
                 governed, holds, ..
             }| {
                let node = governed
                    .as_ref()
                    .map_or(NodeDrain::Unknown, |cached| cached.node);
                let tainted_by = governed.as_ref().and_then(|cached| cached.tainted_by);
                let (state_inputs, source) = match (&live_result, governed) {
                    (Ok(live), Some(GovernedPod { inputs: cached, .. })) => {
                        let live = live.state_inputs(rule);
                        let members = live.members.or(cached.members);
                        (
                            StateInputs {
                                related: cached.related,
                                members,
                                ..live
                            },
                            ReadSource::Live,
                        )
                    }
                    (Ok(live), None) => (live.state_inputs(rule), ReadSource::Live),
                    (Err(problem), Some(cached)) => (cached.inputs, ReadSource::Failed(problem)),
                    (Err(_), None) => return None,
                };
                Some(decide(&Facts {
                    node,
                    tainted_by,
                    ..facts(rule, state_inputs, &holds, source)
                }))
            },
        )
    }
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
    let of_earlier_pods = holds
        .iter()
        .copied()
        .filter(|hold| *hold.spec.victim_uid != *inputs.pod.uid);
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
