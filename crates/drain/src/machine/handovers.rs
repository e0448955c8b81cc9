//! Drives the handovers of one node. The holds exist only in memory.

use std::collections::{BTreeMap, BTreeSet};

use belay_decide::action::Action;
use belay_decide::handover::plan::{Outlook, OutlookQuery, Plan};
use belay_decide::handover::{Workload, standalone};
use belay_decide::policy::{Mode, Unsupported};
use belay_decide::policy_status::trial::first_write;
use belay_decide::view::hold::HoldView;
use belay_decide::view::{ObjectRef, STALL_WAIT};
use belay_forecast::{PlannedHandover, WorkloadId};
use jiff::{SignedDuration, Timestamp};

use super::context::Context;
use super::health;
use super::pause::{Flow, Pause};
use super::requests::{Failure, Freshness, RETRY_INTERVAL, Subject};
use crate::event::EventKind;
use crate::pod::{Pod, name_of};
use crate::protocol::{ErrorKind, Reply, Request};

/// How long the Events of a slow replacement are reused.
const OUTLOOK_TTL: SignedDuration = SignedDuration::from_secs(10);

/// How long a handover waits for the watch to show its own write.
const WATCH_DELAY: SignedDuration = SignedDuration::from_secs(5);

/// The handovers by workload.
#[derive(Default)]
pub(super) struct Handovers(BTreeMap<WorkloadId, Handover>);

#[derive(Default)]
struct Handover {
    /// The UIDs of the pods. One whose Deployment is not cached yet has no hold.
    pods: BTreeSet<String>,
    holds: Vec<HoldView>,
    /// The writes that the cache does not show yet, each with its event.
    writes: Vec<(ObjectRef, EventKind)>,
    /// The UIDs of the pods that can be evicted now.
    replaced: Vec<String>,
    outlook: Option<(Timestamp, Outlook)>,
    /// The error of the previous attempt to detach a pod.
    refused: Option<String>,
    /// Since when no pod has an open hold or an available replacement.
    idle_since: Option<Timestamp>,
    /// Another workload was down during the handover, or a finished node was unhealthy. That can explain a stall,
    /// which then does not stop the run.
    may_stall: bool,
}

/// Explains how to continue without the handover of a Deployment.
pub(super) fn advice(workload: &WorkloadId) -> String {
    format!(
        "Fix the cause, and run the command again. To evict the pod without a handover, add --skip-handover {} (or set \
         belay.dev/handover: \"Off\"), and accept its downtime at the prompt or with --accept restarts",
        workload.path()
    )
}

/// Returns the pause that stops the run for a failed handover.
fn cannot_continue(workload: &WorkloadId, cause: &str) -> Pause {
    Pause::failed(format!(
        "the handover of {workload} cannot continue: {cause}. {}",
        advice(workload)
    ))
}

fn is_open(hold: &HoldView) -> bool {
    !hold.status.phase.is_released()
}

impl Handovers {
    /// Starts a pod's handover with the next step. Returns whether it is new.
    pub(super) fn add(&mut self, pod: &Pod, workload: WorkloadId) -> bool {
        self.0
            .entry(workload)
            .or_default()
            .pods
            .insert(pod.uid().to_owned())
    }

    fn of(&self, pod: &Pod) -> Option<&Handover> {
        self.0
            .values()
            .find(|handover| handover.pods.contains(pod.uid()))
    }

    pub(super) fn contains(&self, pod: &Pod) -> bool {
        self.of(pod).is_some()
    }

    pub(super) fn is_replaced(&self, pod: &Pod) -> bool {
        self.of(pod)
            .is_some_and(|handover| handover.replaced.iter().any(|uid| uid == pod.uid()))
    }

    /// Returns what a pod's handover is waiting for, unless its next step follows at once.
    pub(super) fn describe(&self, pod: &Pod, now: Timestamp) -> Option<&str> {
        let handover = self.of(pod)?;
        let hold = handover
            .holds
            .iter()
            .find(|hold| hold.spec.victim_uid == pod.uid());

        match hold {
            None => Some("its Deployment is not known yet"),
            Some(_) if !handover.writes.is_empty() => handover.refused.as_deref(),
            Some(hold) if is_open(hold) => Some(&hold.status.message),
            Some(_) => {
                let idle_since = handover.idle_since?;
                let is_idle = now.duration_since(idle_since) > WATCH_DELAY;
                is_idle.then_some("its replacement is no longer available")
            }
        }
    }

    /// Returns a workload that still waits for a replacement.
    pub(super) fn unfinished(&self) -> Option<&WorkloadId> {
        self.0
            .iter()
            .find(|(_, handover)| handover.holds.iter().any(is_open))
            .map(|(workload, _)| workload)
    }

    /// Reports the writes that have succeeded. Returns whether one is still in flight.
    pub(super) fn report_writes(&self, cx: &mut Context<'_>, node: &str) -> bool {
        let mut is_in_flight = false;
        for (pod, event) in self.0.values().flat_map(|handover| &handover.writes) {
            let subject = Subject::PodWrite(pod.uid.clone());
            if cx.requests.is_in_flight(&subject) {
                is_in_flight = true;
            } else if let Some(response) = cx.requests.outcome(&subject)
                && response.result.is_ok()
            {
                cx.report_pod_write(*event, node, pod);
            }
        }
        is_in_flight
    }

    /// Takes the next step for the workloads of the pods with these UIDs.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>, running: &BTreeSet<String>) -> Flow {
        for (workload, handover) in &mut self.0 {
            if cx.replacements.has_outage() || cx.unhealthy_since.is_some() {
                handover.may_stall = true;
            }
            if !handover.pods.is_disjoint(running) {
                handover.advance(cx, workload)?;
                handover.check_progress(workload, running, cx.now)?;
            }
        }
        Ok(())
    }
}

impl Handover {
    fn advance(&mut self, cx: &mut Context<'_>, id: &WorkloadId) -> Flow {
        self.replaced.clear();
        if !self.are_writes_settled(cx, id)? {
            return Ok(());
        }
        self.writes.clear();

        let reconciled = cx
            .cache
            .with_deployment(id, |workload| self.reconcile(cx, id, workload));
        let Some(plan) = reconciled.transpose()? else {
            // The garbage collector deletes the pods of a deleted Deployment.
            return Ok(());
        };
        self.perform(cx, id, plan.sequences.into_iter().flatten())?;

        match plan.needs_outlook {
            Some(query) => self.read_outlook(cx, id, query),
            None => Ok(()),
        }
    }

    /// Returns whether each previous write is settled: the cache shows it, [`WATCH_DELAY`] has passed, or it has failed
    /// and its retry is due. Fails if a write has failed with an error that is not transient.
    fn are_writes_settled(&mut self, cx: &Context<'_>, id: &WorkloadId) -> Flow<bool> {
        let mut are_settled = true;
        for (pod, event) in &self.writes {
            let Some(response) = cx.requests.outcome(&Subject::PodWrite(pod.uid.clone())) else {
                continue;
            };

            let age = cx.elapsed(response.received_at);
            let is_settled = match &response.result {
                Ok(_) => {
                    let should_be_detached = *event == EventKind::Detached;
                    let is_shown = cx
                        .cache
                        .pod(&name_of(pod))
                        .is_none_or(|pod| pod.view.is_detached() == should_be_detached);
                    (is_shown && age > SignedDuration::ZERO) || age >= WATCH_DELAY
                }
                Err(failure) if failure.is_transient => {
                    // A recorded error can end the handover if it lasts. Other transient errors, such as a failed
                    // authorization while the API server restarts, are no reason to give up.
                    if failure.kind == ErrorKind::Unavailable {
                        self.refused = Some(failure.first_line().to_owned());
                    }
                    age >= RETRY_INTERVAL
                }
                Err(failure) => return Err(cannot_continue(id, failure.first_line())),
            };
            if !is_settled {
                are_settled = false;
            }
        }
        Ok(are_settled)
    }

    fn reconcile(
        &mut self,
        cx: &Context<'_>,
        id: &WorkloadId,
        workload: &Workload<'_>,
    ) -> Flow<Plan> {
        let now = cx.server_time();
        for pod in &workload.pods {
            let needs_hold = self.pods.contains(&*pod.uid)
                && self
                    .holds
                    .iter()
                    .all(|hold| hold.spec.victim_uid != *pod.uid);
            if needs_hold {
                self.holds
                    .push(standalone::hold(workload.deployment, pod, now));
            }
        }

        match standalone::check(workload) {
            // With zero replicas, the handover returns a detached pod to its ReplicaSet, which then deletes it.
            Ok(()) | Err(standalone::Skip::Unsupported(Unsupported::ZeroReplicas)) => {}
            Err(why) => return Err(cannot_continue(id, &why.to_string())),
        }

        let outlook = self
            .outlook
            .filter(|(read_at, _)| cx.elapsed(*read_at) < OUTLOOK_TTL)
            .map(|(_, outlook)| outlook);
        let refused = self.refused.take();
        Ok(standalone::reconcile(
            workload,
            &mut self.holds,
            outlook,
            refused.as_deref(),
            now,
        ))
    }

    /// Sends the requests that detach or return pods, and records the holds' status and the pods that can be evicted.
    /// Fails if a hold is no longer on track, unless the handover may stall.
    fn perform(
        &mut self,
        cx: &mut Context<'_>,
        id: &WorkloadId,
        actions: impl Iterator<Item = Action>,
    ) -> Flow {
        for action in actions {
            match action {
                Action::UpdateHold { status, .. } if !standalone::is_on_track(&status) => {
                    if !self.may_stall {
                        health::await_healthy(cx)?;
                        return Err(cannot_continue(id, &status.message));
                    }
                    self.replaced.clear();
                    break;
                }
                Action::UpdateHold { hold, status } => {
                    if let Some(own) = self.holds.iter_mut().find(|own| own.uid == hold.uid) {
                        own.status = status;
                    }
                }
                Action::MarkPod {
                    pod,
                    detach: Some(detachment),
                } => {
                    self.writes.push((pod.clone(), EventKind::Detached));
                    cx.requests
                        .send(Request::Detach { pod, detachment }, cx.now);
                }
                Action::UnmarkPod { pod } => {
                    self.writes.push((pod.clone(), EventKind::Returned));
                    cx.requests.send(Request::Return(pod), cx.now);
                }
                Action::EvictPod { pod, .. } => self.replaced.push(pod.uid),
                Action::Event(_) => {}
                other => {
                    let cause = format!("Belay has a bug: a drain cannot perform {other:?}");
                    return Err(cannot_continue(id, &cause));
                }
            }
        }
        Ok(())
    }

    fn read_outlook(&mut self, cx: &mut Context<'_>, id: &WorkloadId, query: OutlookQuery) -> Flow {
        let request = Request::GetOutlook {
            workload: id.clone(),
            query,
            now: cx.server_time(),
        };
        let Reply::Outlook(outlook) = *cx.read(request, Freshness::Within(OUTLOOK_TTL / 2))? else {
            return Err(Pause::wrong_reply());
        };
        self.outlook = Some((cx.now, outlook));
        Ok(())
    }

    /// Fails if every running pod has lacked both an open hold and an available replacement for [`STALL_WAIT`].
    fn check_progress(
        &mut self,
        id: &WorkloadId,
        running: &BTreeSet<String>,
        now: Timestamp,
    ) -> Flow {
        let held = self
            .holds
            .iter()
            .filter(|hold| is_open(hold))
            .map(|hold| &hold.uid);
        let is_active = held.chain(&self.replaced).any(|uid| running.contains(uid));
        if is_active {
            self.idle_since = None;
            return Ok(());
        }

        let idle_since = *self.idle_since.get_or_insert(now);
        if now.duration_since(idle_since) > STALL_WAIT {
            return Err(cannot_continue(
                id,
                "its replacement is no longer available, or another client changed its pod",
            ));
        }
        Ok(())
    }
}

/// Returns whether admission has rejected the dry run of a handover.
pub(super) fn is_rejected(cx: &Context<'_>, workload: &WorkloadId) -> bool {
    cx.detachable.get(workload) == Some(&false)
}

/// Detaches one pod of each new Deployment as a dry run, and records whether admission allows that.
pub(super) fn try_all(cx: &mut Context<'_>, node: &str, planned: &[PlannedHandover]) -> Flow {
    for handover in planned {
        let workload = &handover.workload;
        if handover.by_webhook || cx.detachable.contains_key(workload) {
            continue;
        }

        let rejection = try_detach(cx, workload)?;
        cx.detachable.insert(workload.clone(), rejection.is_none());
        if let Some(failure) = rejection {
            cx.rejected_at = cx.now;
            let message = format!(
                "{workload} cannot be handed over: {}. {}",
                failure.first_line(),
                advice(workload)
            );
            cx.warn(node, message);
        }
    }
    Ok(())
}

/// Detaches a pod of the Deployment as a dry run, if the Deployment has one to detach. Returns the rejection, if any.
fn try_detach(cx: &mut Context<'_>, id: &WorkloadId) -> Flow<Option<Failure>> {
    let trial = cx.cache.with_deployment(id, |workload| {
        first_write(
            workload,
            &standalone::settings(),
            Mode::Detach,
            cx.server_time(),
        )
    });
    let Some(Action::MarkPod {
        pod,
        detach: Some(detachment),
    }) = trial.flatten()
    else {
        return Ok(None);
    };

    let request = Request::TryDetach {
        workload: id.clone(),
        pod,
        detachment,
    };
    let freshness = Freshness::Since(cx.started_at);
    match cx.requests.fetch(request, freshness, cx.now)? {
        Err(failure) if failure.kind == ErrorKind::Rejected => Ok(Some(failure)),
        Err(failure) if matches!(failure.kind, ErrorKind::Conflict | ErrorKind::Unauthorized) => {
            Err(failure.into())
        }
        // A transient error is not a rejection. If it lasts, the real write has its own time limit.
        Ok(_) | Err(_) => Ok(None),
    }
}
