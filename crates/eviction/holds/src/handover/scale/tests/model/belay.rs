//! Belay's processes in the model: webhook replicas and controllers.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::SignedDuration;

use super::World;
use crate::action::Action;
use crate::answer::Answer;
use crate::drain::LocalHoldState;
use crate::handover::LivePod;
use crate::handover::plan::{HandoverRules, Input, Plan};
use crate::handover::reconcile::reconcile;
use crate::hold::{Facts, Request, Rules, decide};
use crate::ownership::{Key, MANAGED_ANNOTATION, Record};
use crate::policy::{Mode, Protection, Settings, Source, Trigger};
use crate::testing::cluster::{Cache, ClusterState, Lag};
use crate::view::ScalerKind;
use crate::view::cost::COST_ANNOTATION;
use crate::view::hold::{HoldTrigger, HoldView, Outcome};
use crate::view::surge::SurgeRecord;
use belay_kube_rules::Moment;
use belay_testing::after;

/// How long completed holds are kept here.
pub(super) const HISTORY: SignedDuration = SignedDuration::from_hours(1);

/// A webhook replica, with its in-memory state and start time.
#[derive(Debug, Default)]
pub(super) struct Replica {
    pub(super) memory: BTreeMap<String, LocalHoldState>,
    pub(super) started: i64,
    pub(super) cache: Cache,
}

/// A controller that acts as the leader. Two can run concurrently.
#[derive(Debug, Default)]
pub(super) struct Leader {
    pub(super) cache: Cache,
}

/// A write that returns an error.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fault {
    /// The index of the write within the step.
    pub(super) write: usize,
    /// Whether the write succeeded and only the response was lost.
    pub(super) performed: bool,
}

impl World {
    pub(super) fn protection(&self) -> Option<Protection> {
        let settings = Settings {
            mode: Mode::Scale,
            trigger: if self.config.starts_on_node_removal {
                Trigger::OnNodeRemoval
            } else {
                Trigger::OnEviction
            },
            surge_replicas: self.config.max_surge,
            readiness_deadline_seconds: self.config.deadline_seconds,
            ..Settings::default()
        };
        (!self.unprotected).then(|| Protection {
            source: Source::Policy("web".into()),
            settings,
        })
    }

    /// Requests a pod's eviction. With `refused_later`, a PodDisruptionBudget denies it after Belay allows it.
    pub(super) fn request_eviction(
        &mut self,
        replica: usize,
        pod_index: usize,
        lag: Lag,
        refused_later: bool,
    ) {
        let Some(target) = self.cluster.pods.get(pod_index).map(|pod| pod.view.clone()) else {
            return;
        };
        let protection = self.protection();
        let now = self.now();
        let webhook = &mut self.replicas[replica];
        let cached = webhook.cache.read(&self.history, lag);
        let uptime = Duration::from_secs(u64::try_from(self.time - webhook.started).unwrap_or(0));
        let memory = webhook.memory.get(&*target.uid).copied();
        let decide_with = |reversed: bool| {
            let facts = Facts {
                synced: true,
                victim: cached.pods.iter().find(|pod| pod.name == target.name),
                workload: Some(&cached.workload(reversed)),
                protection: protection.as_ref(),
                hold: cached
                    .holds
                    .iter()
                    .find(|hold| hold.spec.victim_uid == *target.uid),
                opt_in_error: None,
                controller_is_stopped: false,
                assumes_drain: false,
            };
            let request = Request {
                namespace: "shop",
                name: &target.name,
                uid: Some(&target.uid),
                dry_run: false,
                evictor: "drainer",
                grace_period_seconds: None,
            };
            let moment = Moment { wall: now, uptime };
            decide(&request, &Rules::default(), &facts, memory.as_ref(), moment)
        };
        let decision = decide_with(false);
        assert_eq!(
            decide_with(true),
            decision,
            "the same input gives the same answer, in any order of the caches"
        );

        if let Some(memory) = decision.memory {
            webhook.memory.insert(target.uid.to_string(), memory);
        }
        if let Some(spec) = decision.record {
            let is_earlier = |hold: &HoldView| {
                hold.spec.victim_uid == spec.victim_uid && cached.holds.contains(hold)
            };
            self.cluster.holds.retain(|hold| !is_earlier(hold));
            self.cluster.create_hold(None, spec, now);
        }
        self.watch_answer(pod_index, &decision.answer, lag);
        if let Some(hold) = self
            .cluster
            .holds
            .iter()
            .position(|hold| hold.spec.victim_uid == *target.uid)
        {
            let version = self.cluster.next().to_string();
            let hold = &mut self.cluster.holds[hold];
            hold.status.last_requested_at = Some(now);
            hold.resource_version = version;
        }
        if matches!(decision.answer, Answer::Allow(_)) && !refused_later {
            self.watch_allowed_eviction(&target.uid);
            self.cluster.terminate(pod_index, self.time);
        }
        self.checkpoint();
    }

    /// Restarts a webhook replica, which loses its in-memory state.
    pub(super) fn restart(&mut self, replica: usize) {
        self.replicas[replica] = Replica {
            started: self.time,
            ..Replica::default()
        };
    }

    fn plan(&self, cached: &ClusterState, reversed: bool, live: Option<&[LivePod]>) -> Plan {
        let protection = self.protection();
        let rules = HandoverRules {
            history_ttl: HISTORY,
            ..HandoverRules::default()
        };
        let victim = |hold: &HoldView| {
            cached
                .pods
                .iter()
                .find(|pod| *pod.uid == *hold.spec.victim_uid)
        };
        let mut holds: Vec<_> = cached
            .holds
            .iter()
            .map(|hold| (hold, victim(hold)))
            .collect();
        if reversed {
            holds.reverse();
        }
        reconcile(&Input {
            is_karpenter_outdated: None,
            trials: &[],
            workload: Some(&cached.workload(reversed)),
            protection: protection.as_ref(),
            holds,
            live,
            refused: None,
            rules: &rules,
            now: self.now(),
            outlook: None,
        })
    }

    /// Runs one reconcile, with a live read if requested, and applies the plan. Returns the number of attempted writes.
    pub(super) fn run_controller(
        &mut self,
        leader: usize,
        lag: Lag,
        fault: Option<Fault>,
    ) -> usize {
        let cached = self.leaders[leader].cache.read(&self.history, lag);
        let mut plan = self.plan(&cached, false, None);
        assert_eq!(
            self.plan(&cached, true, None),
            plan,
            "the same input gives the same plan, in any order of the caches"
        );
        if plan.needs_live_pods {
            let live: Vec<_> = self.cluster.pods.iter().map(super::Pod::live).collect();
            plan = self.plan(&cached, false, Some(&live));
            let live: Vec<_> = live.into_iter().rev().collect();
            assert_eq!(
                self.plan(&cached, true, Some(&live)),
                plan,
                "the same live read gives the same plan"
            );
            assert!(
                !plan.needs_live_pods,
                "the plan requests a second live read"
            );
        }
        let open = |hold: &HoldView| !hold.status.phase.is_released();
        let waits = plan.sequences.is_empty() && cached.holds.iter().any(open);
        assert!(
            !waits || plan.wake_at.is_some(),
            "an open hold must be requeued"
        );
        let mut writes = 0;
        for sequence in plan.sequences {
            for action in sequence {
                if matches!(action, Action::Event(_)) {
                    continue;
                }
                let injected_fault = fault.filter(|fault| fault.write == writes);
                writes += 1;
                let is_cache_current = lag == [0; 5];
                let performed = injected_fault.is_none_or(|fault| fault.performed)
                    && self.apply(action, is_cache_current);
                self.checkpoint();
                if !performed || injected_fault.is_some() {
                    break;
                }
            }
        }
        writes
    }

    /// Applies a write as the API server would, checking the UID and resourceVersion preconditions.
    fn apply(&mut self, action: Action, is_cache_current: bool) -> bool {
        match action {
            Action::UpdateHold { hold, status } => {
                let version = self.cluster.next().to_string();
                let holds = self.cluster.holds.iter_mut();
                let Some(stored) = holds.into_iter().find(|one| one.object() == hold) else {
                    return false;
                };
                super::laws::watch_hold(&stored.status, &status);
                if stored.status.outcome != status.outcome
                    && matches!(
                        status.outcome,
                        Some(Outcome::HandedOver | Outcome::VictimGone)
                    )
                {
                    self.invariants.handed_over_at = Some(self.time);
                }
                stored.spec.deadline = status.deadline.unwrap_or(stored.spec.deadline);
                if stored.status != status {
                    (stored.status, stored.resource_version) = (status, version);
                }
            }
            Action::DeleteHold { hold } => {
                let Some(index) = self
                    .cluster
                    .holds
                    .iter()
                    .position(|one| one.object() == hold)
                else {
                    return false;
                };
                let deleted = self.cluster.holds.remove(index);
                let is_unrequested = deleted.spec.trigger == HoldTrigger::NodeRemoval
                    && deleted.status.last_requested_at.is_none();
                let is_completed = deleted.status.phase == crate::view::hold::Phase::Completed;
                assert!(
                    is_completed || is_unrequested,
                    "a hold was deleted in the middle of its drain"
                );
            }
            Action::CreateHold { spec, .. } => {
                self.cluster.create_hold(None, spec, after(self.time));
            }
            Action::Surge {
                scaler_kind,
                object,
                number,
                record,
                ..
            } => {
                if !self.is_current_scale_target(scaler_kind, &object) {
                    return false;
                }
                let before = self.record().clone();
                self.watch_number(number, before.as_ref(), record.as_ref(), is_cache_current);
                self.cluster.set_scaled_field(number);
                *self.record() = record;
            }
            Action::UpdateSurgeRecord {
                scaler_kind,
                object,
                record,
            } => {
                if !self.is_current_scale_target(scaler_kind, &object) {
                    return false;
                }
                let before = self.record().clone();
                if before != record {
                    self.watch_record(before.as_ref(), record.as_ref());
                    let (number, generation) = (
                        self.cluster.scaled_field(),
                        self.cluster.deployment.generation,
                    );
                    self.cluster.set_scaled_field(number);
                    self.cluster.deployment.generation = generation;
                    *self.record() = record;
                }
            }
            Action::Scale {
                deployment,
                replicas,
                ..
            } => {
                let target = &mut self.cluster.deployment;
                if target.object() != deployment {
                    return false;
                }
                assert!(
                    replicas < target.replicas && self.cluster.autoscaler.is_some(),
                    "unexpected direct scaling"
                );
                self.scale_to(Some(replicas));
            }
            Action::CopySurge {
                workload, record, ..
            } => {
                let version = self.cluster.next().to_string();
                let target = &mut self.cluster.deployment;
                if target.object() != workload {
                    return false;
                }
                (target.autoscaler_surge, target.resource_version) = (record, version);
            }
            Action::PatchPod { pod, changes } => {
                let Some(index) = self.cluster.find(&pod.uid) else {
                    return false;
                };
                let target = &mut self.cluster.pods[index];
                if pod.resource_version != target.version.to_string() {
                    return false;
                }
                for (key, value) in changes {
                    match key {
                        key if key == Key::annotation(COST_ANNOTATION) => {
                            target.deletion_cost = value.map(Into::into);
                        }
                        key if key == Key::annotation(MANAGED_ANNOTATION) => {
                            target.record = Record::parse(value.as_deref());
                        }
                        other => panic!("a surge must not patch this pod key: {other}"),
                    }
                }
                self.cluster.pod_written(index);
            }
            other => panic!("unexpected action during a surge: {other:?}"),
        }
        true
    }

    /// Returns whether this object controls the replica count and has the current resourceVersion.
    fn is_current_scale_target(
        &self,
        scaler_kind: ScalerKind,
        object: &crate::view::ObjectRef,
    ) -> bool {
        let (kind, current) = match &self.cluster.autoscaler {
            Some(autoscaler) => (autoscaler.scaler_kind, autoscaler.object.clone()),
            None => (ScalerKind::Deployment, self.cluster.deployment.object()),
        };
        assert_eq!(kind, scaler_kind);
        current == *object
    }

    pub(super) fn record(&mut self) -> &mut Option<SurgeRecord> {
        match &mut self.cluster.autoscaler {
            Some(autoscaler) => &mut autoscaler.surge,
            None => &mut self.cluster.deployment.surge,
        }
    }

    /// Returns the latest allowed deadline for a hold that started at second `started`.
    pub(super) fn limit(&self, started: i64) -> jiff::Timestamp {
        after(started + i64::from(self.config.deadline_seconds))
    }
}
