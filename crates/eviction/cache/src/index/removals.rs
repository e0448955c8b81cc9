//! Detects that a ready pod or a running job is removed. A reconcile could miss that, because the pod can be gone within a
//! second.

use belay_busy_rules::default_policy::majority::required_members;
use belay_busy_rules::eviction as busy_eviction;
use belay_busy_rules::reconcile::NodeDrain;
use belay_busy_rules::{OwnerLookup, StateInputs};
use belay_config::DefaultPolicy;
use belay_holds::action::Action;
use belay_holds::answer::{Allowed, Answer};
use belay_holds::eviction::{self, BusyRuleResult};
use belay_holds::hold::record::{self, Unheld};
use belay_holds::hold::unprotected::{self, Loss, PodRemoval, Verdict};
use belay_holds::hold::{Decision, Facts, Rules};
use belay_holds::node_removal::NodeRemoval;
use belay_holds::policy::Skipped;
use belay_holds::view::PodView;
use belay_holds::view::hold::{HoldReason, WorkloadRef};
use jiff::Timestamp;

use super::default_rules::DefaultScope;
use super::{Index, State, get};
use belay_client::clock::Clock;

impl State {
    /// Returns the removal that starts with this update of a cached pod: the pod is evicted, or starts to terminate while
    /// it has a handover hold.
    pub(super) fn removal(&self, pod: &PodView) -> Option<PodRemoval> {
        let is_removed =
            pod.shutdown.is_evicted || (pod.terminating && self.handover_hold(pod).is_some());
        if !is_removed {
            return None;
        }

        let before = get(&self.pods, &pod.namespace, &pod.name)?;
        let had_work = before.ready_since.is_some() || before.has_running_job();
        if before.uid != pod.uid || !had_work || !before.is_active() || before.shutdown.is_evicted {
            return None;
        }
        let has_rule = self.busy.governed(&pod.namespace, &pod.name).is_some();
        let loss = self.loss(before, has_rule);
        if loss.is_none() && pod.replica_set.is_none() {
            return None;
        }

        Some(PodRemoval {
            pod: (**before).clone(),
            at: Clock::wall(),
            loss,
            skipped: (has_rule && loss != Some(Loss::LastPod)).then_some(Skipped::BusyRule),
            is_eviction: pod.shutdown.is_evicted,
            is_node_drained: self.hard_removal(pod).is_some(),
            node_removal: self.node_removal(before).cloned(),
            had_schedulable_node: self.nodes.may_run_another(&[pod]),
        })
    }

    /// Returns what is lost if a ready pod or a running job stops now. If the pod has a configured rule, its hints show
    /// whether it has a job.
    fn loss(&self, pod: &PodView, has_rule: bool) -> Option<Loss> {
        if pod.has_running_job() {
            return (!has_rule || pod.is_busy).then_some(Loss::Job);
        }
        if pod.shutdown.group.is_daemon() {
            return None;
        }

        let peers: Vec<&PodView> = match (self.deployment_of(pod), &pod.replica_set, &pod.owner) {
            (Some(deployment), ..) => self.pods_of(&self.replica_sets_of(deployment)),
            (None, Some(set), _) => self.pods_of_set(&pod.namespace, set).collect(),
            (None, None, Some(owner)) => self.pods_of_owner(&pod.namespace, &owner.uid).collect(),
            (None, None, None) => Vec::new(),
        };
        let remaining = peers
            .iter()
            .filter(|other| other.uid != pod.uid && other.is_serving())
            .count();

        match self
            .stateful_set_of(pod)
            .map(|set| set.desired.ordinals.len())
        {
            Some(0) => None,
            Some(replicas @ 2..) if remaining < required_members(replicas) => Some(Loss::Majority),
            _ => (remaining == 0).then_some(Loss::LastPod),
        }
    }

    fn node_removal(&self, pod: &PodView) -> Option<&NodeRemoval> {
        self.node_removals.get(pod.node.as_ref()?)
    }

    /// Returns the hard removal signal of a pod's node.
    pub(super) fn hard_removal(&self, pod: &PodView) -> Option<&NodeRemoval> {
        self.node_removal(pod).filter(|removal| !removal.soft)
    }

    pub(super) fn node_deadline(&self, pod: &PodView) -> Option<Timestamp> {
        let removal = self.node_removal(pod)?;
        removal.until_for(Some(pod.shutdown.grace_seconds.into()), pod.shutdown.group)
    }

    /// Adds the node's signal. The node watch may have lagged behind the pod watch when the removal was recorded.
    fn with_current_signal(&self, removal: &PodRemoval) -> PodRemoval {
        let pod = &removal.pod;
        PodRemoval {
            is_node_drained: removal.is_node_drained || self.hard_removal(pod).is_some(),
            node_removal: self
                .node_removal(pod)
                .or(removal.node_removal.as_ref())
                .cloned(),
            ..removal.clone()
        }
    }

    /// Returns the loss if a drain has evicted the pod, and the pod has started to terminate.
    fn loss_in_drain(&self, removal: &PodRemoval) -> Option<Loss> {
        let pod = &removal.pod;
        let cached = get(&self.pods, &pod.namespace, &pod.name);
        let has_left = cached.is_none_or(|cached| cached.uid != pod.uid || cached.terminating);
        let is_in_drain = removal.is_eviction && removal.is_node_drained && !pod.is_drained();
        removal.loss.filter(|_| has_left && is_in_drain)
    }

    fn was_held(&self, removal: &PodRemoval, reason: HoldReason) -> bool {
        self.hold_of(&removal.pod, reason)
            .is_some_and(|hold| !unprotected::was_completed_before(hold, removal.at))
    }

    /// Calls `query` with the facts about a removed pod's handover.
    fn with_removal_facts<R>(
        &self,
        pod: &PodView,
        default: &DefaultPolicy,
        query: impl FnOnce(&Facts<'_>) -> R,
    ) -> R {
        let protected = self.protected_workload_of(pod, default);
        query(&Facts {
            synced: true,
            workload: protected.as_ref().map(|(workload, _)| workload),
            protection: protected.as_ref().map(|(_, protection)| protection),
            hold: self.handover_hold(pod),
            ..Facts::default()
        })
    }

    /// Returns the result of the default policy's rules for a first request for the pod's eviction.
    fn replay_default_rule(
        &self,
        removal: &PodRemoval,
        policy: &DefaultPolicy,
        rules: &Rules,
    ) -> BusyRuleResult {
        let scope = DefaultScope {
            policy,
            assumes_drain: false,
            now: removal.at,
        };
        let Some(default) = self.default_inputs(&removal.pod, removal.node_removal.as_ref(), scope)
        else {
            return BusyRuleResult::NoRule;
        };

        let pod = default.busy_pod();
        let deadline = self.node_deadline(&removal.pod);
        let facts = busy_eviction::Facts {
            rule: &default.rule(),
            state_inputs: StateInputs {
                default: Some(&default),
                ..StateInputs::new(&pod, OwnerLookup::NotConfigured)
            },
            busy: None,
            retire: None,
            predecessor: None,
            node: deadline.map_or(NodeDrain::Cordoned, |deadline| NodeDrain::Terminating {
                deadline,
            }),
            tainted_by: default.removal.and_then(|removal| removal.tainted_by),
            source: busy_eviction::ReadSource::Cached,
        };
        let step = busy_eviction::decide(&removal.request(), rules, &facts, None, removal.moment());
        BusyRuleResult::Evaluated(step)
    }

    fn why_unheld(&self, removal: &PodRemoval, policy: &DefaultPolicy, rules: &Rules) -> Unheld {
        if let Some(why) = removal.skipped {
            return why.into();
        }

        let pod = &removal.pod;
        let by_rule = self.replay_default_rule(removal, policy, rules);
        let by_policy = self.with_removal_facts(pod, policy, |facts| {
            unprotected::replay(removal, facts, rules)
        });
        let answer = eviction::decide(by_rule, || Some(Decision::unstored(by_policy))).answer;
        if answer != Answer::Allow(Allowed::NotProtected) {
            return Unheld::from_answer(&answer);
        }

        match self.deployment_of(pod) {
            Some(deployment) => policy.why_uncovered(deployment),
            None if pod.owner.is_none() && pod.replica_set.is_none() => Skipped::NoOwner.into(),
            None => Skipped::UnsupportedOwner.into(),
        }
    }

    /// Returns the write of a [record] of a loss in a drain, unless a hold shows it. Belay records nothing for a workload
    /// that is outside the default policy's namespaces and has not opted in.
    fn record_removal(
        &self,
        removal: &PodRemoval,
        loss: Loss,
        default: &DefaultPolicy,
        rules: &Rules,
    ) -> Option<Action> {
        let pod = &removal.pod;
        let reasons = [HoldReason::Handover, HoldReason::Busy, HoldReason::Retire];
        if reasons
            .into_iter()
            .any(|reason| self.was_held(removal, reason))
        {
            return None;
        }

        let deployment = self.deployment_of(pod);
        let is_opted_in = deployment.is_some_and(|it| self.protection(it, default).is_some());
        if rules.excludes(&pod.namespace)
            || !(is_opted_in || self.is_covered(&pod.namespace, default))
        {
            return None;
        }

        let workload = match deployment {
            Some(deployment) => WorkloadRef::from_view(deployment),
            None => pod.owner.as_deref().cloned().unwrap_or_default(),
        };
        let why = self.why_unheld(removal, default, rules);
        Some(record::write(removal, loss, workload, &why))
    }
}

/// What a pod's removal has cost, and how Belay reports that.
#[derive(Debug)]
pub struct RemovalCheck {
    /// Whether the pod left without its handover.
    pub verdict: Verdict,
    /// A drain has caused a loss. Either `record` or the pod's hold shows it.
    pub is_lost: bool,
    pub record: Option<Action>,
}

impl Index {
    pub fn check_removal(
        &self,
        removal: &PodRemoval,
        default: &DefaultPolicy,
        rules: &Rules,
        now: Timestamp,
    ) -> RemovalCheck {
        let state = self.state.read();
        let removal = state.with_current_signal(removal);

        let verdict = state.with_removal_facts(&removal.pod, default, |facts| {
            unprotected::check(&removal, facts, rules, now)
        });
        let loss = match verdict {
            Verdict::Undecided => None,
            _ => state.loss_in_drain(&removal),
        };
        let record = loss.and_then(|loss| state.record_removal(&removal, loss, default, rules));
        let is_lost_after_hold = matches!(loss, Some(Loss::Job | Loss::Majority))
            && state.was_held(&removal, HoldReason::Busy);

        RemovalCheck {
            verdict,
            is_lost: record.is_some() || is_lost_after_hold,
            record,
        }
    }
}
