//! Describes the pods that leave a node, and their workloads, to [`order::next_steps`].

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use belay_core::PodPhase;
use belay_decide::drain::DEFAULT_ABANDON_AFTER;
use belay_decide::order::recheck::{Announcement, Expectation};
use belay_decide::order::{self, Consent, Handover, Observation, Peers, Readiness, State, Step};
use belay_decide::view::{PodView, STALL_WAIT};
use belay_forecast::{Finding, FindingReason, WorkloadId};
use jiff::Timestamp;

use super::context::Context;
use super::evictions::Evictions;
use super::handovers::{self, Handovers};
use super::peers;
use super::recheck::NodePlan;
use crate::event::EventKind;
use crate::pod::Pod;

/// Pods by `NAMESPACE/NAME`, and their Jobs.
pub(super) type JobPods = BTreeMap<String, WorkloadId>;

#[derive(Default)]
pub(super) struct Departures {
    /// By UID.
    pods: BTreeMap<String, Departure>,
    workloads: Vec<Workload>,
}

struct Departure {
    /// The latest state, which remains after the pod is gone.
    pod: Rc<Pod>,
    view: order::Pod,
    /// When the pod was last seen ready, or when its turn started if it has an announced handover.
    ready_at: Option<Timestamp>,
    /// The pod runs a Job whose interruption is not accepted.
    awaits_job: bool,
    is_handed_over: bool,
    is_gone: bool,
}

struct Workload {
    id: WorkloadId,
    /// The name under which the cache has its pods. It differs from `id` only for an adopted ReplicaSet.
    cached_as: WorkloadId,
    consent: Consent,
    is_announced: bool,
    /// The other StatefulSets of its application.
    peers: BTreeSet<WorkloadId>,
    /// The UIDs of the pods that had a node before the drain.
    scheduled_before: BTreeSet<String>,
}

pub(super) struct Decision {
    pub(super) pod: Rc<Pod>,
    pub(super) workload: WorkloadId,
    pub(super) step: Step,
    pub(super) by_webhook: bool,
    /// The pod's replacement cannot start before the node returns.
    pub(super) is_pinned: bool,
    /// The pod is evicted without its announced handover, because its workload has no ready pod to protect.
    pub(super) omits_handover: bool,
}

/// Returns whether `--skip-wait-for-delete-timeout` applies (kubernetes/kubectl `pkg/drain/filters.go`, `shouldSkipPod`).
pub(super) fn is_abandoned(cx: &Context<'_>, pod: &Pod) -> bool {
    let limit = cx
        .options
        .query
        .skip_wait_seconds
        .zip(pod.deletion_timestamp);
    limit.is_some_and(|(seconds, deleted_at)| {
        cx.server_time().duration_since(deleted_at).as_secs() > seconds.into()
    })
}

/// Returns whether the pod has completed its task. It remains on the node, because its controller may not have seen that.
pub(super) fn is_completed(pod: &Pod) -> bool {
    pod.has_succeeded && pod.view.is_finished() && !pod.view.terminating
}

/// Returns the worst harm that the findings show for a workload on a node.
pub(super) fn forecast_harm(findings: &[Finding], workload: &WorkloadId, node: &str) -> Consent {
    let own = findings
        .iter()
        .filter(|one| one.workload == *workload && one.nodes.iter().any(|name| name == node));
    let harms = own.map(|finding| match finding.reason {
        FindingReason::NoReplicaLeft | FindingReason::WebhookLosesBackends => Consent::Outage,
        FindingReason::QuorumLost => Consent::LostMajority,
        _ => Consent::None,
    });
    harms.max().unwrap_or_default()
}

fn expectation(cx: &Context<'_>, plan: &NodePlan, id: &WorkloadId, pod: &Pod) -> Expectation {
    let first = &cx.proposal.plan;
    let mut announced = plan.handovers.planned.iter().chain(&first.handovers);
    let announcement = match announced.find(|one| one.workload == *id) {
        Some(one) if one.by_webhook => Some(Announcement::ByWebhook),
        Some(_) if !handovers::is_rejected(cx, id) => Some(Announcement::ByCommand),
        _ => None,
    };

    let replicas = match cx.cache.scale(id) {
        Some(scale) => scale.replicas as usize,
        None => cx.cache.active_pods(&pod.workload).count(),
    };
    let flags = &cx.options.consent;
    Expectation {
        announcement,
        is_single_replica: replicas <= 1,
        is_accepted: flags.covers(id),
        are_restarts_accepted: flags.covers_all_downtime() || flags.restarts,
        first_harm: forecast_harm(&first.forecast.findings, id, &plan.node),
    }
}

/// A forecast has no finding for a Job that is still Pending, so its silence accepts only a pod that it saw running.
fn awaits_job(cx: &Context<'_>, plan: &NodePlan, id: &WorkloadId, pod: &Pod) -> bool {
    let was_running =
        pod.view.phase == PodPhase::Running && cx.cache.was_present_at(pod, plan.read_at);
    let is_accepted = cx.options.consent.covers_job(id) || (was_running && !plan.jobs.contains(id));
    pod.runs_job() && !is_accepted
}

/// Starts to follow the recovery of a pod's workload. A task ends by itself, so it is not awaited.
fn expect_replacement(cx: &mut Context<'_>, plan: &NodePlan, pod: &Pod) {
    let is_replaced = plan
        .handovers
        .pods
        .get(&pod.name())
        .is_some_and(|planned| planned.is_replaced)
        && !pod.runs_to_completion;
    if is_replaced {
        cx.cache.track_outages(&pod.workload);
    }
    let ready = if is_replaced && pod.is_ready() {
        cx.cache.ready_pods(&pod.workload)
    } else {
        0
    };

    cx.replacements.departing.insert(pod.uid().to_owned());
    let moved = cx.replacements.moved(&pod.workload, &plan.node);
    moved.watch.start_node(ready as u32);
    moved.may_fail |= plan.findings.iter().any(|one| {
        one.workload == pod.workload
            && matches!(
                one.reason,
                FindingReason::NoNodeForReplacement | FindingReason::ReplacementRejected
            )
    });
}

impl Departures {
    pub(super) fn contains(&self, pod: &Pod) -> bool {
        self.pods.contains_key(pod.uid())
    }

    /// Returns the pods that are still on the node.
    pub(super) fn remaining(&self) -> impl Iterator<Item = &Pod> {
        self.pods
            .values()
            .filter(|one| !one.is_gone)
            .map(|one| &*one.pod)
    }

    pub(super) fn has_movable_pods(&self) -> bool {
        self.pods
            .values()
            .any(|one| !one.is_gone && !one.view.rules.is_pinned)
    }

    /// Returns the awaited pods of running Jobs, if no other pod can leave before they finish.
    pub(super) fn blocking_jobs(&self) -> Option<JobPods> {
        let mut jobs = JobPods::new();
        for departure in self.pods.values().filter(|one| !one.is_gone) {
            let order::Pod {
                workload,
                rules,
                state,
                ..
            } = departure.view;
            let leaves_last = rules.is_pinned && state == State::Running;

            if departure.is_running_awaited_job() {
                jobs.insert(departure.pod.name(), self.workloads[workload].id.clone());
            } else if !leaves_last {
                return None;
            }
        }
        (!jobs.is_empty()).then_some(jobs)
    }

    pub(super) fn add(&mut self, cx: &mut Context<'_>, plan: &NodePlan, pod: Rc<Pod>) {
        let planned = plan.handovers.pods.get(&pod.name());
        let id = planned.map_or(&pod.workload, |planned| &planned.workload);
        let expectation = expectation(cx, plan, id, &pod);
        let mut rules = planned.map(|planned| planned.rules).unwrap_or_default();
        rules.handover = expectation.handover(rules.handover);

        let mut harm = forecast_harm(&plan.findings, id, &plan.node);
        if plan.handovers.stranded.contains(id) {
            harm = harm.max(Consent::MissingMember);
        }
        let position = self.position(cx, id, &pod);
        let workload = &mut self.workloads[position];
        workload.consent = workload.consent.max(expectation.consent(harm));
        workload.is_announced |= expectation.announcement.is_some();
        workload.peers.extend(peers::find(cx, plan, id));

        let now = cx.server_time();
        let ready_at = match expectation.announcement {
            Some(_) => Some(now),
            None => pod
                .view
                .unready_since
                .filter(|at| now.duration_since(*at) < STALL_WAIT),
        };
        expect_replacement(cx, plan, &pod);
        let departure = Departure {
            view: order::Pod {
                workload: position,
                rules,
                readiness: Readiness::Unready,
                state: State::Running,
            },
            ready_at,
            awaits_job: awaits_job(cx, plan, id, &pod),
            is_handed_over: false,
            is_gone: false,
            pod,
        };
        self.pods.insert(departure.pod.uid().to_owned(), departure);
    }

    /// Returns the position of a pod's workload, and adds the workload if it is new.
    fn position(&mut self, cx: &Context<'_>, id: &WorkloadId, pod: &Pod) -> usize {
        if let Some(position) = self.workloads.iter().position(|known| known.id == *id) {
            return position;
        }

        let scheduled = cx
            .cache
            .active_pods(&pod.workload)
            .filter(|pod| pod.view.node.is_some());
        self.workloads.push(Workload {
            id: id.clone(),
            cached_as: pod.workload.clone(),
            consent: Consent::None,
            is_announced: false,
            peers: BTreeSet::new(),
            scheduled_before: scheduled.map(|pod| pod.uid().to_owned()).collect(),
        });
        self.workloads.len() - 1
    }

    /// Takes the pods' current state from the cache, and reports those that are no longer awaited.
    pub(super) fn update(&mut self, cx: &mut Context<'_>, node: &str) {
        for (uid, departure) in self.pods.iter_mut().filter(|(_, one)| !one.is_gone) {
            let name = departure.pod.name();
            let current = cx.cache.pod(&name).filter(|pod| pod.uid() == uid).cloned();
            if let Some(outages) = cx.cache.outages.get_mut(&departure.pod.workload) {
                outages.has_moved |= current.as_ref().is_none_or(|pod| pod.view.terminating);
            }

            let Some(pod) = &current else {
                departure.is_gone = true;
                cx.emit_for_pod(EventKind::Deleted, node, name);
                continue;
            };

            departure.pod = Rc::clone(pod);
            departure.is_gone = is_completed(pod);
            if is_abandoned(cx, pod) {
                departure.is_gone = true;
                cx.warn(
                    node,
                    format!("pod {name} is still terminating, and is no longer awaited"),
                );
            }
        }
    }

    /// Decides the next step of each remaining pod. [`order::Wait::Neighbor`] has a position in the result.
    pub(super) fn decide(
        &mut self,
        cx: &mut Context<'_>,
        plan: &NodePlan,
        handovers: &Handovers,
        evictions: &Evictions,
    ) -> Vec<Decision> {
        let mut workloads = Vec::new();
        let mut are_down = Vec::new();
        for index in 0..self.workloads.len() {
            let others = self.other_pods(cx, index);
            let is_scheduled = self.has_scheduled_replacements(index, &others);
            for departure in self
                .pods
                .values_mut()
                .filter(|one| one.view.workload == index && !one.is_gone)
            {
                departure.view.state =
                    departure.state(handovers, evictions, is_scheduled, cx.server_time());
                departure.observe_readiness(cx.server_time());
            }

            let workload = self.observe_workload(cx, plan, index, &others);
            are_down.push(workload.recovery.ready + self.count(index, Departure::is_serving) == 0);
            workloads.push(workload);
        }

        // A denied member must not keep the next member from its turn.
        let mut remaining: Vec<&mut Departure> =
            self.pods.values_mut().filter(|one| !one.is_gone).collect();
        remaining.sort_by_cached_key(|one| (evictions.denied_at(&one.pod), one.pod.name()));
        let views: Vec<order::Pod> = remaining.iter().map(|one| one.view).collect();

        let mut decisions = Vec::new();
        for (departure, step) in remaining
            .into_iter()
            .zip(order::next_steps(&views, &workloads))
        {
            departure.is_handed_over |= step == Step::HandOver;
            let order::Pod {
                workload,
                rules,
                state,
                ..
            } = departure.view;
            let is_running = state == State::Running && departure.pod.view.is_active();
            decisions.push(Decision {
                pod: Rc::clone(&departure.pod),
                workload: self.workloads[workload].id.clone(),
                step,
                by_webhook: is_running && rules.handover == Handover::ByWebhook,
                is_pinned: is_running && rules.is_pinned,
                omits_handover: is_running
                    && self.workloads[workload].is_announced
                    && are_down[workload],
            });
        }
        decisions
    }

    /// Returns the active pods that remain. Those that another node has evicted or detached do not.
    fn other_pods(&self, cx: &Context<'_>, index: usize) -> Vec<PodView> {
        let pods = cx.cache.active_pods(&self.workloads[index].cached_as);
        pods.filter(|pod| {
            !self.contains(pod) && !cx.evicted.contains(pod.uid()) && !pod.is_detached_by_drain()
        })
        .map(|pod| pod.view.clone())
        .collect()
    }

    fn count(&self, workload: usize, is_counted: impl Fn(&Departure) -> bool) -> u32 {
        self.pods
            .values()
            .filter(|pod| pod.view.workload == workload && is_counted(pod))
            .count() as u32
    }

    fn has_scheduled_replacements(&self, index: usize, others: &[PodView]) -> bool {
        let before = &self.workloads[index].scheduled_before;
        let scheduled = others
            .iter()
            .filter(|pod| pod.node.is_some() && !before.contains(&*pod.uid));
        scheduled.count() as u32 >= self.count(index, |pod| pod.is_handed_over).max(1)
    }

    fn observe_workload(
        &self,
        cx: &mut Context<'_>,
        plan: &NodePlan,
        index: usize,
        others: &[PodView],
    ) -> order::Workload {
        let workload = &self.workloads[index];
        let scale = cx.cache.scale(&workload.id);
        let terminating = self.count(index, |pod| {
            !pod.is_gone && matches!(pod.view.state, State::Terminating { .. })
        });
        let seen = Observation {
            others,
            serving: self.count(index, Departure::is_serving),
            stranded: self.count(index, Departure::is_stranded),
            is_terminating: terminating > 0,
            replicas: scale.map(|scale| scale.replicas),
            min_ready_seconds: scale.map_or(0, |scale| scale.min_ready_seconds),
            scale_up: cx.options.query.scale_up,
        };

        // The controller continues a handover for that long without another eviction request.
        let held = self.count(index, |pod| {
            !pod.is_gone && matches!(pod.view.state, State::Held { .. })
        });
        let patience = if held > 0 {
            DEFAULT_ABANDON_AFTER
        } else {
            STALL_WAIT
        };

        let now = cx.server_time();
        let peers = self.observe_peers(cx, plan, workload);
        let watch = &mut cx.replacements.moved(&workload.cached_as, &plan.node).watch;
        order::Workload {
            members: scale.map_or(0, |scale| scale.members),
            consent: workload.consent,
            recovery: watch.observe(&seen, patience, now),
            peers,
        }
    }

    fn observe_peers(
        &self,
        cx: &Context<'_>,
        plan: &NodePlan,
        workload: &Workload,
    ) -> Option<Peers> {
        if workload.peers.is_empty() {
            return None;
        }

        let is_member =
            |other: &Workload| other.id == workload.id || workload.peers.contains(&other.id);
        Some(Peers {
            application: self.workloads.iter().position(is_member)?,
            are_recovering: workload
                .peers
                .iter()
                .any(|peer| peers::is_recovering(cx, plan, peer)),
        })
    }
}

impl Departure {
    fn is_serving(&self) -> bool {
        !self.is_gone && self.view.is_serving()
    }

    fn is_running_awaited_job(&self) -> bool {
        self.view.state == State::Finishing
            && self.pod.view.phase == PodPhase::Running
            && !self.pod.has_succeeded
    }

    fn is_stranded(&self) -> bool {
        self.view.rules.is_pinned
            && self.ready_at.is_some()
            && (self.is_gone || self.view.state != State::Running)
    }

    fn state(
        &self,
        handovers: &Handovers,
        evictions: &Evictions,
        is_scheduled: bool,
        now: Timestamp,
    ) -> State {
        let pod = &*self.pod;
        // Such a pod has no work to lose, and would delay its node until the timeout.
        let cannot_start = pod.view.phase == PodPhase::Pending && pod.view.problem.is_some();

        if pod
            .deletion_timestamp
            .is_some_and(|deadline| deadline < now)
        {
            State::Overdue
        } else if pod.view.terminating || evictions.is_allowed(pod) {
            State::Terminating {
                was_handed_over: self.is_handed_over,
            }
        } else if pod.view.is_finished() {
            State::Running
        } else if pod.has_succeeded || (self.awaits_job && !cannot_start) {
            State::Finishing
        } else if handovers.is_replaced(pod) {
            State::Replaced
        } else if handovers.contains(pod) || pod.is_detached_by_drain() {
            State::HandingOver { is_scheduled }
        } else if self.is_handed_over && evictions.hold(pod).is_some() {
            State::Held { is_scheduled }
        } else {
            State::Running
        }
    }

    fn observe_readiness(&mut self, now: Timestamp) {
        self.view.readiness = if self.pod.is_serving() {
            self.ready_at = Some(now);
            Readiness::Ready
        } else if !self.pod.view.is_active() {
            Readiness::Unready
        } else if self.pod.runs_to_completion {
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
