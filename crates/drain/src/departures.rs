//! Describes the pods of the current node, and their workloads, to [`order::next_steps`].

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use belay_cluster::held_pod::is_held_by_drain;
use belay_decide::drain::DEFAULT_ABANDON_AFTER;
use belay_decide::order::{
    self, Consent, Handover, Observation, PodRules, Readiness, RecoveryWatch, State, Step,
};
use belay_decide::view::{PodView, STALL_WAIT};
use belay_forecast::{FindingReason, PlannedHandover, WorkloadId};
use belay_inspect::drain_plan::DrainPlan;
use belay_objects::Pod;
use jiff::Timestamp;

use crate::availability::workload_of;
use crate::denials::Denials;
use crate::event::name_of;
use crate::handovers::Handovers;
use crate::session::Session;

/// The pods that a drain removes from its node.
#[derive(Default)]
pub(crate) struct Departures {
    /// By UID.
    pods: BTreeMap<String, Departure>,
    workloads: Vec<Workload>,
}

struct Departure {
    name: String,
    /// The latest view, which remains after the pod is gone.
    view: order::Pod,
    /// When the pod was last seen ready, or when its turn started if it has an announced handover.
    ready_at: Option<Timestamp>,
    is_handed_over: bool,
    is_gone: bool,
}

struct Workload {
    id: WorkloadId,
    /// The name under which the cache has its pods. It differs from `id` only for an adopted ReplicaSet.
    cached_as: WorkloadId,
    consent: Consent,
    is_announced: bool,
    watch: RecoveryWatch,
    /// The UIDs of the pods that had a node before the drain.
    scheduled_before: HashSet<Arc<str>>,
}

pub(crate) struct Decision<'a> {
    pub(crate) pod: &'a Pod,
    pub(crate) workload: WorkloadId,
    pub(crate) by_webhook: bool,
    pub(crate) step: Step,
    /// The pod is evicted without its announced handover, because its workload has no ready pod to protect.
    pub(crate) omits_handover: bool,
}

/// A task ends by itself, so it needs no replacement.
pub(crate) fn is_serving(pod: &Pod) -> bool {
    pod.status.is_ready() && pod.eviction_state().is_active() && !pod.spec.runs_to_completion()
}

/// Returns the worst harm that a plan shows for a workload on a node.
fn forecast_harm(plan: &DrainPlan, workload: &WorkloadId, node: &String) -> Consent {
    let findings = plan
        .forecast
        .findings
        .iter()
        .filter(|one| one.workload == *workload && one.nodes.contains(node));
    let harms = findings.map(|finding| match finding.reason {
        FindingReason::NoReplicaLeft | FindingReason::WebhookLosesBackends => Consent::Outage,
        FindingReason::QuorumLost => Consent::LostMajority,
        _ => Consent::None,
    });
    let is_stranded =
        plan.nodes.first() == Some(node) && plan.forecast.handovers.stranded.contains(workload);
    harms
        .chain(is_stranded.then_some(Consent::MissingMember))
        .max()
        .unwrap_or_default()
}

impl Departures {
    /// `plan` is the forecast before this node, and `first` is the one before the run. The findings of both are accepted.
    pub(crate) fn new(
        session: &Session<'_>,
        pods: &[Pod],
        [plan, first]: [&DrainPlan; 2],
        announced: &[&PlannedHandover],
    ) -> Self {
        let mut all = Self::default();
        let now = session.now();
        for pod in pods {
            let name = name_of(pod);
            let planned = plan.forecast.handovers.pods.get(&name);
            let cached_as = workload_of(&pod.metadata);
            let id = planned
                .map_or(&cached_as, |planned| &planned.workload)
                .clone();
            let announcement = announced.iter().find(|one| one.workload == id);
            let mut rules = planned.map_or_else(PodRules::default, |planned| planned.rules);
            let cached = session.cache.availability.active_pods(&cached_as);
            let is_single = session
                .cache
                .scale(&id)
                .map_or(cached.len(), |scale| scale.replicas)
                <= 1;
            // No forecast has checked such a handover, and the other pod may recover sooner.
            if announcement.is_none() && rules.handover == Handover::IfLast && !is_single {
                rules.handover = Handover::Never;
            }
            let unready_since = cached
                .iter()
                .find(|it| *it.uid == pod.metadata.uid)
                .and_then(|it| it.unready_since);
            // The forecast does not know what the webhook does with a pod that is unready at that moment.
            if announcement.is_some_and(|one| one.by_webhook) && rules.handover != Handover::Never {
                rules.handover = Handover::ByWebhook;
            }
            let workload = all
                .workloads
                .iter()
                .position(|known| known.id == id)
                .unwrap_or(all.workloads.len());
            if workload == all.workloads.len() {
                // The latest forecast omits the outage of a pod that is unready at that moment.
                let flags = &session.options.consent;
                let earlier_consent = match announcement {
                    Some(_) => Consent::None,
                    None if flags.covers(&id) => Consent::Outage,
                    None if is_single && (flags.covers_all_downtime() || flags.restarts) => {
                        Consent::Outage
                    }
                    None => forecast_harm(first, &id, &session.node),
                };
                let scheduled = cached.into_iter().filter(|pod| pod.node.is_some());
                all.workloads.push(Workload {
                    consent: forecast_harm(plan, &id, &session.node).max(earlier_consent),
                    is_announced: announcement.is_some(),
                    watch: RecoveryWatch::default(),
                    scheduled_before: scheduled.map(|pod| pod.uid).collect(),
                    id,
                    cached_as,
                });
            }
            let view = order::Pod {
                workload,
                rules,
                readiness: Readiness::Unready,
                state: State::Running,
            };
            let ready_at = announcement
                .map(|_| now)
                .or(unready_since.filter(|at| now.duration_since(*at) < STALL_WAIT));
            all.pods.insert(
                pod.metadata.uid.clone(),
                Departure {
                    name,
                    view,
                    ready_at,
                    is_handed_over: false,
                    is_gone: false,
                },
            );
        }
        all
    }

    /// Keeps only this drain's pods in `live`. Returns the names of those that have disappeared since the last call.
    pub(crate) fn retain_present(&mut self, live: &mut Vec<Pod>) -> Vec<String> {
        live.retain(|pod| self.pods.contains_key(&pod.metadata.uid));
        let mut gone = Vec::new();
        for (uid, departure) in &mut self.pods {
            if !departure.is_gone && live.iter().all(|pod| pod.metadata.uid != *uid) {
                departure.is_gone = true;
                gone.push(departure.name.clone());
            }
        }
        gone
    }

    /// Stops waiting for a pod that still exists.
    pub(crate) fn forget(&mut self, pod: &Pod) {
        self.pods.remove(&pod.metadata.uid);
    }

    /// Decides the next step of each pod in `live`, which [`Self::retain_present`] has filtered.
    pub(crate) fn decide<'a>(
        &mut self,
        session: &Session<'_>,
        live: &'a [Pod],
        handovers: &Handovers,
        denials: &Denials,
    ) -> Vec<Decision<'a>> {
        let others: Vec<Vec<PodView>> = self
            .workloads
            .iter()
            .map(|workload| self.other_pods(session, workload))
            .collect();
        let are_scheduled: Vec<bool> = others
            .iter()
            .enumerate()
            .map(|(index, others)| self.has_scheduled_replacements(index, others))
            .collect();
        let mut views = Vec::new();
        for pod in live {
            let Some(departure) = self.pods.get_mut(&pod.metadata.uid) else {
                continue;
            };
            let is_scheduled = are_scheduled[departure.view.workload];
            let state = match pod.metadata.deletion_timestamp {
                Some(deadline) if deadline < session.now() => State::Overdue,
                Some(_) => State::Terminating {
                    was_handed_over: departure.is_handed_over,
                },
                None if !pod.eviction_state().is_active() => State::Running,
                None if handovers.is_replaced(pod) => State::Replaced,
                None if handovers.contains(pod) || is_held_by_drain(&pod.metadata.labels) => {
                    State::HandingOver { is_scheduled }
                }
                None if departure.is_handed_over && denials.hold(pod).is_some() => {
                    State::Held { is_scheduled }
                }
                None => State::Running,
            };
            departure.observe(pod, state, session.now());
            views.push(departure.view);
        }
        let workloads: Vec<_> = others
            .iter()
            .enumerate()
            .map(|(index, others)| self.observe(session, index, others))
            .collect();
        let steps = order::next_steps(&views, &workloads);
        let decide = |((pod, view), step): ((&'a Pod, order::Pod), Step)| {
            self.pods
                .entry(pod.metadata.uid.clone())
                .and_modify(|it| it.is_handed_over |= step == Step::HandOver);
            let by_webhook =
                view.rules.handover == Handover::ByWebhook && view.state == State::Running;
            let Workload {
                id, is_announced, ..
            } = &self.workloads[view.workload];
            let is_down = || {
                workloads[view.workload].recovery.ready
                    + self.count(view.workload, |it| !it.is_gone && it.view.is_serving())
                    == 0
            };
            let omits_handover = step == Step::Evict
                && *is_announced
                && pod.eviction_state().is_active()
                && is_down();
            Decision {
                pod,
                workload: id.clone(),
                by_webhook,
                step,
                omits_handover,
            }
        };
        live.iter().zip(views).zip(steps).map(decide).collect()
    }

    /// Returns the active pods that this drain does not remove. The cache can still show an evicted pod as ready.
    fn other_pods(&self, session: &Session<'_>, workload: &Workload) -> Vec<PodView> {
        let mut pods = session.cache.availability.active_pods(&workload.cached_as);
        pods.retain(|pod| !self.pods.contains_key(&*pod.uid));
        pods
    }

    fn count(&self, workload: usize, is_counted: impl Fn(&Departure) -> bool) -> u32 {
        self.pods
            .values()
            .filter(|pod| pod.view.workload == workload && is_counted(pod))
            .count() as u32
    }

    fn has_scheduled_replacements(&self, index: usize, others: &[PodView]) -> bool {
        let is_new = |pod: &&PodView| {
            pod.node.is_some() && !self.workloads[index].scheduled_before.contains(&pod.uid)
        };
        others.iter().filter(is_new).count() as u32
            >= self.count(index, |pod| pod.is_handed_over).max(1)
    }

    fn observe(
        &mut self,
        session: &Session<'_>,
        index: usize,
        others: &[PodView],
    ) -> order::Workload {
        let scale = session.cache.scale(&self.workloads[index].id);
        let has = |is_wanted: fn(State) -> bool| {
            self.count(index, |pod| !pod.is_gone && is_wanted(pod.view.state)) > 0
        };
        let is_stranded = |pod: &Departure| {
            pod.view.rules.is_pinned
                && pod.ready_at.is_some()
                && (pod.is_gone || pod.view.state != State::Running)
        };
        let seen = Observation {
            others,
            serving: self.count(index, |pod| !pod.is_gone && pod.view.is_serving()),
            stranded: self.count(index, is_stranded),
            is_terminating: has(|state| matches!(state, State::Terminating { .. })),
            replicas: scale.map(|scale| scale.replicas as u32),
            min_ready_seconds: scale.map_or(0, |scale| scale.min_ready_seconds),
            scale_up: session.options.query.scale_up,
        };
        // The controller continues a handover for that long without another eviction request.
        let patience = if has(|state| matches!(state, State::Held { .. })) {
            DEFAULT_ABANDON_AFTER
        } else {
            STALL_WAIT
        };
        let Workload { consent, watch, .. } = &mut self.workloads[index];
        let members = scale.map_or(0, |scale| scale.members() as u32);
        order::Workload {
            members,
            consent: *consent,
            recovery: watch.observe(&seen, patience, session.now()),
        }
    }
}

impl Departure {
    fn observe(&mut self, pod: &Pod, state: State, now: Timestamp) {
        self.view.state = state;
        self.view.readiness = if is_serving(pod) {
            self.ready_at = Some(now);
            Readiness::Ready
        } else if !pod.eviction_state().is_active() {
            Readiness::Unready
        } else if pod.status.is_ready() {
            Readiness::Working
        } else if self
            .ready_at
            .is_some_and(|at| now.duration_since(at) < STALL_WAIT)
        {
            Readiness::Interrupted
        } else {
            Readiness::Unready
        };
    }
}
