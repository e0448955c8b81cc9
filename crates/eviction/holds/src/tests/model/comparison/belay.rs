//! Runs the real decisions of the webhook and the controller on caches that lag.

use std::time::Duration;

use belay_kube_rules::Moment;
use belay_testing::after;
use jiff::Timestamp;

use super::super::belay::{Leader, Replica};
use super::drain::Drain;
use super::scenario::{Client, Scenario};
use crate::action::Action;
use crate::answer::Answer;
use crate::handover::plan::{
    Input, Outlook, OutlookQuery, Preflight, PreflightQuery, Trial, TrialResult,
};
use crate::handover::{HandoverRules, LivePod, Plan, Workload, reconcile};
use crate::hold::{Facts, Request, Rules};
use crate::policy::{self, Budget, BudgetEffect, BudgetLimit, Consent, Mode, Protection, Settings};
use crate::testing::cluster::{Api, ClusterState, NODES, Pod};
use crate::view::IntOrPercent;
use crate::view::hold::HoldView;

const CONTROLLER_USER: &str = "system:serviceaccount:belay-system:belay-controller";

/// The caches advance twice per second.
const STEPS_PER_SECOND: u8 = 2;

pub(super) struct Belay {
    /// The value of the annotation `belay.dev/handover`.
    annotation: Option<&'static str>,
    default_policy: Settings,
    history: Vec<ClusterState>,
    webhook: Replica,
    leader: Leader,
    /// What the last reconcile saw, unless one of its writes failed.
    reconciled: Option<ClusterState>,
    wake_at: Option<Timestamp>,
}

impl Belay {
    pub(super) fn new(scenario: &Scenario, api: &Api) -> Self {
        let method = scenario.method.map_or("Auto", Mode::as_str);
        Self {
            annotation: scenario.has_opted_in.then_some(method),
            default_policy: Settings {
                mode: scenario.method.unwrap_or_default(),
                is_auto: scenario.method.is_none(),
                non_retrying_managers: vec![Client::Ansible.field_manager().to_owned()],
                ..Settings::default()
            },
            history: vec![api.state(None)],
            webhook: Replica::default(),
            leader: Leader::default(),
            reconciled: None,
            wake_at: None,
        }
    }

    fn protection(&self, cached: &ClusterState) -> Protection {
        let mut deployment = (*cached.deployment).clone();
        deployment.handover = self.annotation.map(str::to_owned);
        policy::protection(&deployment, &[], &self.default_policy, true, None)
            .expect("the Deployment is protected")
    }
}

/// The results of the reads that a plan has requested.
#[derive(Default)]
struct Reads {
    preflight: Option<Preflight>,
    pods: Option<Vec<LivePod>>,
    outlook: Option<Outlook>,
    trials: Vec<Trial>,
}

impl Drain<'_> {
    fn workload<'a>(&self, cached: &'a ClusterState) -> Workload<'a> {
        let budget = self.scenario.budget.map(|_| Budget {
            limit: BudgetLimit::MinAvailable(IntOrPercent::Int(self.scenario.min_available() as _)),
            expected_pods: cached.pods.len() as u32,
        });
        let replicas = cached.deployment.replicas.unsigned_abs();

        Workload {
            budget: BudgetEffect::of(budget.as_slice(), replicas, cached.pods.len() as u32),
            has_schedulable_node: cached.cordoned.len() < NODES.len(),
            consent: if self.scenario.has_opted_in {
                Consent::Owner
            } else {
                Consent::Default
            },
            ..cached.workload(false)
        }
    }

    /// Reviews an eviction. The real webhook reads a pod and its node if their cache may be behind, so only the other
    /// kinds lag here.
    pub(super) fn webhook_allows(&mut self, index: usize, user: &str) -> bool {
        let Some(mut belay) = self.belay.take() else {
            return true;
        };
        let lag = self.scenario.lag * STEPS_PER_SECOND;
        let current = self.api.state(belay.history.last());
        let cached = ClusterState {
            pods: current.pods,
            cordoned: current.cordoned,
            removal: current.removal,
            ..belay.webhook.cache.read(&belay.history, [lag; 5])
        };

        let pod = &cached.pods[index];
        let hold = cached.hold_of(&pod.uid);
        let request = Request {
            namespace: &pod.namespace,
            name: &pod.name,
            uid: None,
            dry_run: false,
            evictor: user,
            grace_period_seconds: self.scenario.eviction_grace,
        };
        let facts = Facts {
            synced: true,
            victim: Some(pod),
            workload: Some(&self.workload(&cached)),
            protection: Some(&belay.protection(&cached)),
            hold,
            ..Facts::default()
        };
        let now = Moment {
            wall: after(self.time),
            uptime: Duration::from_secs((self.time + 3600).unsigned_abs()),
        };
        let memory = belay.webhook.memory.get(&*pod.uid);
        let decision = crate::hold::decide(&request, &Rules::default(), &facts, memory, now);

        if let Some(memory) = decision.memory {
            belay.webhook.memory.insert(pod.uid.to_string(), memory);
        }
        match decision.record {
            Some(spec) => {
                let earlier = hold.map(HoldView::object);
                self.api.create_hold(earlier.as_ref(), spec, now.wall);
            }
            None => self.api.record_request(&pod.uid, now.wall),
        }

        self.belay = Some(belay);
        matches!(decision.answer, Answer::Allow(_))
    }

    /// Advances the caches. Reconciles only if they have changed, or the last plan's timer has expired.
    pub(super) fn run_controller(&mut self) {
        let Some(belay) = &mut self.belay else {
            return;
        };
        let now = after(self.time);
        belay.history.push(self.api.state(belay.history.last()));

        let lag = self.scenario.lag * STEPS_PER_SECOND;
        let cached = belay.leader.cache.read(&belay.history, [lag; 5]);
        let is_unchanged = belay.reconciled.as_ref() == Some(&cached);
        if is_unchanged && belay.wake_at.is_none_or(|at| now < at) {
            return;
        }

        let protection = belay.protection(&cached);
        let plan = self.plan(&cached, &protection);

        let mut has_failed = false;
        for sequence in plan.sequences {
            has_failed |= !sequence.into_iter().all(|action| self.perform(action));
        }
        if let Some(belay) = &mut self.belay {
            belay.wake_at = plan.wake_at;
            belay.reconciled = (!has_failed).then_some(cached);
        }
    }

    /// Decides like the controller: from the cache, and again after the reads that this decision requests.
    fn plan(&self, cached: &ClusterState, protection: &Protection) -> Plan {
        let workload = self.workload(cached);
        let decide = |reads: &Reads| {
            reconcile(&Input {
                workload: Some(&workload),
                protection: Some(protection),
                holds: cached.holds_with_pods(),
                live: reads.pods.as_deref(),
                outlook: reads.outlook,
                preflight: reads.preflight.as_ref(),
                trials: &reads.trials,
                refused: None,
                rules: &HandoverRules::default(),
                now: after(self.time),
            })
        };

        let mut reads = Reads::default();
        let mut first = decide(&reads);
        if let Some(query) = &first.needs_preflight {
            reads.preflight = Some(self.preflight(query));
            first = decide(&reads);
        }
        if !first.needs_live_pods && first.needs_outlook.is_none() && first.needs_trials.is_empty()
        {
            return first;
        }

        let live_pods = self.api.pods.iter().map(Pod::live);
        let trials = first.needs_trials.iter();
        decide(&Reads {
            pods: first.needs_live_pods.then(|| live_pods.collect()),
            outlook: first.needs_outlook.map(|query| self.outlook(&query)),
            trials: trials.map(|query| self.trial(&query.pod.uid)).collect(),
            ..reads
        })
    }

    /// Reserves quota for all members of the StatefulSet, including those that are missing.
    fn preflight(&self, query: &PreflightQuery) -> Preflight {
        let reserved = self.api.pods.len() + self.members.len();
        let is_full = self.quota.is_some_and(|quota| reserved >= quota);
        let is_rejected = is_full && query.quota_sample.is_some();
        let is_exceeded = query.checks_members && self.quota.is_some_and(|quota| reserved > quota);

        Preflight {
            member_rejection: is_exceeded.then(|| "exceeded quota".to_owned()),
            quota_rejection: is_rejected.then(|| "exceeded quota".to_owned()),
            ..Preflight::default()
        }
    }

    fn outlook(&self, query: &OutlookQuery) -> Outlook {
        let mut pods = self.api.pods.iter();
        let held_pod = pods.position(|pod| *pod.view.name == query.held_pod);
        let mut cordoned = self.api.cordoned.iter();

        Outlook {
            is_node_being_added: self.launch_ends_at.is_some_and(|at| self.time <= at),
            is_node_returning: cordoned.any(|node| *node != query.node),
            budget_denies: held_pod.is_some_and(|index| self.budget_denies(index)),
            stranded_since: self.stranded_since().map(after),
            ..Outlook::default()
        }
    }

    fn trial(&self, uid: &str) -> Trial {
        let result = match self.api.find(uid) {
            None => TrialResult::Skipped,
            Some(index) if self.budget_denies(index) => TrialResult::Denied,
            Some(_) => TrialResult::Passed,
        };
        Trial {
            pod_uid: uid.to_owned(),
            result,
        }
    }

    /// Returns whether the action succeeded.
    fn perform(&mut self, action: Action) -> bool {
        match action {
            Action::Event(event) => self.note(format!("{}: {}", event.reason, event.note)),
            Action::EvictPod { pod, .. } | Action::EvictReplacement { pod, .. } => {
                self.evict(&pod.uid, CONTROLLER_USER);
            }
            other => return self.api.apply(other, self.time),
        }
        true
    }
}
