//! Drives the handovers of one node. The holds exist only in memory.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use belay_cluster::apply::{ApplyError, describe_pod, try_held_pod, update_held_pod, with_timeout};
use belay_cluster::{held_pod, live};
use belay_decide::action::Action;
use belay_decide::handover::plan::Outlook;
use belay_decide::handover::standalone;
use belay_decide::policy::{Mode, Unsupported};
use belay_decide::policy_status::trial::first_write;
use belay_decide::view::hold::HoldView;
use belay_decide::view::{ObjectRef, STALL_WAIT};
use belay_forecast::WorkloadId;
use belay_objects::Pod;
use futures::future::join_all;
use kube::Client;
use tokio::time::Instant;

use crate::event::{EventKind, Wait};
use crate::session::{Session, Stop};

/// How long the Events of a slow replacement are reused.
const OUTLOOK_TTL: Duration = Duration::from_secs(10);

/// The handovers by workload.
#[derive(Default)]
pub(crate) struct Handovers(BTreeMap<WorkloadId, Handover>);

#[derive(Default)]
struct Handover {
    /// The UIDs of the pods. One that is not cached yet has no hold.
    pods: HashSet<String>,
    holds: Vec<HoldView>,
    /// The UIDs of the pods that were reported as detached.
    detached: HashSet<String>,
    /// The UIDs of the pods that can be evicted now.
    replaced: Vec<String>,
    outlook: Option<(Instant, Outlook)>,
    /// The error of the previous attempt to detach a pod.
    refused: Option<String>,
    /// Since when no pod has an open hold or an available replacement.
    idle_since: Option<Instant>,
    /// Another workload was down during the handover. The replacement may need it, so a stall does not stop the run.
    has_overlapped_outage: bool,
}

/// Explains how to continue without the handover of a Deployment.
pub(crate) fn advice(workload: &WorkloadId) -> String {
    format!(
        "Fix the cause, and run the command again. To evict the pod without a handover, add --skip-handover {} (or set \
         belay.dev/handover: \"Off\"), and accept its downtime at the prompt or with --accept restarts",
        workload.path()
    )
}

/// The API server appends a diff of the pod to some rejections.
fn cause(error: ApplyError) -> String {
    error
        .for_user()
        .lines()
        .next()
        .unwrap_or_default()
        .to_owned()
}

fn stop(workload: &WorkloadId, cause: &str) -> Stop {
    Stop::Failed(format!(
        "the handover of {workload} cannot continue: {cause}. {}",
        advice(workload)
    ))
}

impl Handovers {
    /// Starts a pod's handover with the next step. Returns whether it is new.
    pub(crate) fn add(&mut self, pod: &Pod, workload: WorkloadId) -> bool {
        self.0
            .entry(workload)
            .or_default()
            .pods
            .insert(pod.metadata.uid.clone())
    }

    pub(crate) fn contains(&self, pod: &Pod) -> bool {
        self.0
            .values()
            .any(|handover| handover.pods.contains(&pod.metadata.uid))
    }

    pub(crate) fn is_replaced(&self, pod: &Pod) -> bool {
        self.0
            .values()
            .any(|handover| handover.replaced.contains(&pod.metadata.uid))
    }

    /// Returns what a pod's handover is waiting for, unless its next step follows at once.
    pub(crate) fn describe(&self, pod: &Pod) -> Option<&str> {
        let uid = &pod.metadata.uid;
        let handover = self
            .0
            .values()
            .find(|handover| handover.pods.contains(uid))?;
        match handover
            .holds
            .iter()
            .find(|hold| hold.spec.victim_uid == *uid)
        {
            None => Some("its Deployment is not known yet"),
            Some(hold) if hold.status.phase.is_released() => {
                let is_idle = handover
                    .idle_since
                    .is_some_and(|since| since.elapsed() > Duration::from_secs(2));
                is_idle.then_some("its replacement is no longer available")
            }
            Some(_)
                if handover.detached.contains(uid)
                    && !held_pod::is_held_by_drain(&pod.metadata.labels) =>
            {
                None
            }
            Some(hold) => Some(&hold.status.message),
        }
    }

    /// Returns a workload that still waits for a replacement.
    pub(crate) fn unfinished(&self) -> Option<&WorkloadId> {
        let is_open = |hold: &HoldView| !hold.status.phase.is_released();
        self.0
            .iter()
            .find(|(_, handover)| handover.holds.iter().any(is_open))
            .map(|(workload, _)| workload)
    }

    /// Takes the next step for the workloads of the `remaining` pods.
    pub(crate) async fn step(
        &mut self,
        session: &mut Session<'_>,
        remaining: &[Pod],
    ) -> Result<(), Stop> {
        let has_outage =
            !self.0.is_empty() && session.awaited().iter().any(|awaited| awaited.is_down);
        for (workload, handover) in &mut self.0 {
            handover.has_overlapped_outage |= has_outage;
            let active = remaining
                .iter()
                .filter(|pod| pod.eviction_state().is_active())
                .map(|pod| &pod.metadata.uid);
            let active: Vec<&String> = active.filter(|uid| handover.pods.contains(*uid)).collect();
            if active.is_empty() {
                continue;
            }
            handover.replaced = handover.step(session, workload).await?;
            let is_open = |uid| {
                handover
                    .holds
                    .iter()
                    .any(|hold| hold.uid == uid && !hold.status.phase.is_released())
            };
            if active
                .iter()
                .any(|uid| handover.replaced.contains(*uid) || is_open(uid.as_str()))
            {
                handover.idle_since = None;
            } else if handover
                .idle_since
                .get_or_insert_with(Instant::now)
                .elapsed()
                > STALL_WAIT.unsigned_abs()
            {
                return Err(stop(
                    workload,
                    "its replacement is no longer available, or another client changed its pod",
                ));
            }
        }
        Ok(())
    }
}

impl Handover {
    async fn step(
        &mut self,
        session: &mut Session<'_>,
        name: &WorkloadId,
    ) -> Result<Vec<String>, Stop> {
        let now = session.now();
        let outlook = self
            .outlook
            .filter(|(read_at, _)| read_at.elapsed() < OUTLOOK_TTL)
            .map(|(_, outlook)| outlook);
        let plan = session.cache.with_deployment(name, |workload| {
            for pod in workload
                .pods
                .iter()
                .filter(|pod| self.pods.contains(&*pod.uid))
            {
                if self
                    .holds
                    .iter()
                    .all(|hold| hold.spec.victim_uid != *pod.uid)
                {
                    self.holds
                        .push(standalone::hold(workload.deployment, pod, now));
                }
            }
            match standalone::check(workload) {
                // The ReplicaSet deletes the pod once it is returned.
                Ok(()) | Err(standalone::Skip::Unsupported(Unsupported::ZeroReplicas)) => {
                    Ok(standalone::reconcile(
                        workload,
                        &mut self.holds,
                        outlook,
                        self.refused.take().as_deref(),
                        now,
                    ))
                }
                Err(why) => Err(stop(name, &why.to_string())),
            }
        });
        // The garbage collector deletes the pods of a deleted Deployment.
        let Some(plan) = plan.transpose()? else {
            return Ok(Vec::new());
        };
        if let Some((query, hold)) = plan.needs_outlook.zip(self.holds.first()) {
            let read = session.retry(async |client, _| {
                let is_launching = live::capacity::is_node_launching(client, &query, now).await?;
                live::handover::progress(client, &hold.namespace, &query, is_launching, now).await
            });
            self.outlook = Some((Instant::now(), read.await?));
        }
        let mut replaced = Vec::new();
        for action in plan.sequences.into_iter().flatten() {
            match action {
                Action::UpdateHold { status, .. } if !standalone::is_on_track(&status) => {
                    return if self.has_overlapped_outage {
                        Ok(Vec::new())
                    } else {
                        Err(stop(name, &status.message))
                    };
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
                    session.check().await?;
                    let update = update_held_pod(session.client, &pod, |meta| {
                        held_pod::mark_for_drain(meta, &detachment)
                    });
                    match with_timeout(describe_pod(&pod), update).await {
                        Ok(()) if !self.detached.insert(pod.uid.clone()) => {}
                        Ok(()) => session.emit(
                            EventKind::Detached,
                            Some(format!("{}/{}", pod.namespace, pod.name)),
                        ),
                        Err(error) if error.is_benign() => {}
                        // A restarting API server is no reason to give up.
                        Err(error)
                            if error.is_missing_permission() && session.is_transient(&error) => {}
                        Err(error) if session.is_transient(&error) => {
                            self.refused = Some(cause(error));
                        }
                        Err(error) => return Err(stop(name, &cause(error))),
                    }
                }
                Action::UnmarkPod { pod } => return_pods(session, vec![pod]).await?,
                Action::EvictPod { pod, .. } => replaced.push(pod.uid),
                Action::Event(_) => {}
                other => {
                    return Err(stop(
                        name,
                        &format!("Belay has a bug: a drain cannot perform {other:?}"),
                    ));
                }
            }
        }
        Ok(replaced)
    }
}

/// Detaches one pod of a Deployment as a dry run. Returns the cause if admission rejects that.
pub(crate) async fn rejection(
    session: &mut Session<'_>,
    workload: &WorkloadId,
) -> Result<Option<String>, Stop> {
    session.await_cache().await?;
    let trial = session.cache.with_deployment(workload, |workload| {
        first_write(
            workload,
            &standalone::settings(),
            Mode::Detach,
            session.now(),
        )
    });
    let Some(Action::MarkPod {
        pod,
        detach: Some(detachment),
    }) = trial.flatten()
    else {
        return Ok(None);
    };
    let request = async |client: &Client, _: &str| {
        let trial = try_held_pod(client, &pod, |meta| {
            held_pod::mark_for_drain(meta, &detachment)
        });
        match with_timeout(describe_pod(&pod), trial).await {
            Err(error @ ApplyError::Conflict { .. }) => Err(error),
            Err(error) if error.is_missing_permission() => Err(error),
            // The real write has a time limit for a transient error.
            Ok(()) | Err(ApplyError::Gone { .. } | ApplyError::Unreachable { .. }) => Ok(None),
            Err(error) => Ok(Some(cause(error))),
        }
    };
    session.retry(request).await
}

/// Returns detached pods to their ReplicaSets. The failure of one does not delay the others.
pub(crate) async fn return_pods(
    session: &mut Session<'_>,
    mut pods: Vec<ObjectRef>,
) -> Result<(), Stop> {
    let (client, mut result) = (session.client, Ok(()));
    loop {
        let writes = pods.iter().map(|pod| {
            with_timeout(
                describe_pod(pod),
                update_held_pod(client, pod, held_pod::unmark),
            )
        });
        let (written, mut waits) = (join_all(writes).await, Vec::new());
        for (pod, written) in std::mem::take(&mut pods).into_iter().zip(written) {
            match written {
                Ok(()) => session.emit(
                    EventKind::Returned,
                    Some(format!("{}/{}", pod.namespace, pod.name)),
                ),
                Err(error) if error.is_missing_permission() || session.is_transient(&error) => {
                    waits.extend(Wait::only(error.for_user()));
                    pods.push(pod);
                }
                Err(error) => result = Err(error.into()),
            }
        }
        if pods.is_empty() {
            return result;
        }
        session.pause(waits).await?;
    }
}
