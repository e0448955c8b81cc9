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
use belay_objects::Pod;
use futures::future::join_all;
use kube::Client;
use tokio::time::Instant;

use crate::event::{EventKind, Wait};
use crate::session::{Session, Stop, is_transient};

/// How long the Events of a slow replacement are reused.
const OUTLOOK_TTL: Duration = Duration::from_secs(10);

/// The handovers by workload.
pub(crate) struct Handovers(BTreeMap<String, Handover>);

#[derive(Default)]
struct Handover {
    /// The UIDs of the pods. One that is not cached yet has no hold.
    pods: HashSet<String>,
    holds: Vec<HoldView>,
    /// The UIDs of the pods that were reported as detached.
    detached: HashSet<String>,
    outlook: Option<(Instant, Outlook)>,
    /// The error of the previous attempt to detach a pod.
    refused: Option<String>,
    /// Since when no pod has an open hold or an available replacement.
    idle_since: Option<Instant>,
}

/// Explains how to continue without the handover of a Deployment.
pub(crate) fn advice(workload: &str) -> String {
    format!(
        "Fix the cause, and run the command again. To evict the pod without a handover, add --skip-handover {} (or set \
         belay.dev/handover: \"Off\"), and accept its downtime at the prompt or with --fail-on blocked",
        workload.trim_start_matches("Deployment/")
    )
}

/// The API server appends a diff of the pod to some rejections.
fn cause(error: ApplyError) -> String {
    error.for_user().lines().next().unwrap_or_default().to_owned()
}

fn stop(workload: &str, cause: &str) -> Stop {
    Stop::Failed(format!("the handover of {workload} cannot continue: {cause}. {}", advice(workload)))
}

impl Handovers {
    /// Takes each pod with its workload.
    pub(crate) fn new<'a>(pods: impl Iterator<Item = (&'a Pod, String)>) -> Self {
        let mut all: BTreeMap<String, Handover> = BTreeMap::new();
        for (pod, workload) in pods {
            all.entry(workload).or_default().pods.insert(pod.metadata.uid.clone());
        }
        Self(all)
    }

    /// Returns what a pod's handover is waiting for, unless its next step follows at once.
    pub(crate) fn describe(&self, pod: &Pod) -> Option<&str> {
        let uid = &pod.metadata.uid;
        let handover = self.0.values().find(|handover| handover.pods.contains(uid))?;
        match handover.holds.iter().find(|hold| hold.spec.victim_uid == *uid) {
            None => Some("its Deployment is not known yet"),
            Some(hold) if hold.status.phase.is_released() => {
                let is_idle = handover.idle_since.is_some_and(|since| since.elapsed() > Duration::from_secs(2));
                is_idle.then_some("its replacement is no longer available")
            }
            Some(_) if handover.detached.contains(uid) && !held_pod::is_held_by_drain(&pod.metadata.labels) => None,
            Some(hold) => Some(&hold.status.message),
        }
    }

    /// Returns a workload that still waits for a replacement.
    pub(crate) fn unfinished(&self) -> Option<&str> {
        let is_open = |hold: &HoldView| !hold.status.phase.is_released();
        self.0.iter().find(|(_, handover)| handover.holds.iter().any(is_open)).map(|(workload, _)| &**workload)
    }

    /// Takes the next step for the workloads of the `remaining` pods. Returns the UIDs of the pods that can be evicted now.
    pub(crate) async fn step(&mut self, session: &mut Session<'_>, remaining: &[Pod]) -> Result<HashSet<String>, Stop> {
        let mut all = HashSet::new();
        for (workload, handover) in &mut self.0 {
            let active = remaining.iter().filter(|pod| pod.eviction_state().is_active()).map(|pod| &pod.metadata.uid);
            let active: Vec<&String> = active.filter(|uid| handover.pods.contains(*uid)).collect();
            if active.is_empty() {
                continue;
            }
            all.extend(handover.step(session, workload).await?);
            let is_open = |uid| handover.holds.iter().any(|hold| hold.uid == uid && !hold.status.phase.is_released());
            if active.iter().any(|uid| all.contains(*uid) || is_open(uid.as_str())) {
                handover.idle_since = None;
            } else if handover.idle_since.get_or_insert_with(Instant::now).elapsed() > STALL_WAIT.unsigned_abs() {
                return Err(stop(
                    workload,
                    "its replacement is no longer available, or another client changed its pod",
                ));
            }
        }
        Ok(all)
    }
}

impl Handover {
    async fn step(&mut self, session: &mut Session<'_>, name: &str) -> Result<Vec<String>, Stop> {
        let now = session.now();
        let outlook = self.outlook.filter(|(read_at, _)| read_at.elapsed() < OUTLOOK_TTL).map(|(_, outlook)| outlook);
        let plan = session.cache.with_deployment(name, |workload| {
            for pod in workload.pods.iter().filter(|pod| self.pods.contains(&*pod.uid)) {
                if self.holds.iter().all(|hold| hold.spec.victim_uid != *pod.uid) {
                    self.holds.push(standalone::hold(workload.deployment, pod, now));
                }
            }
            match standalone::check(workload) {
                // The ReplicaSet deletes the pod once it is returned.
                Ok(()) | Err(standalone::Skip::Unsupported(Unsupported::ZeroReplicas)) => {
                    Ok(standalone::reconcile(workload, &mut self.holds, outlook, self.refused.take().as_deref(), now))
                }
                Err(why) => Err(stop(name, &why.to_string())),
            }
        });
        // The garbage collector deletes the pods of a deleted Deployment.
        let Some(plan) = plan.transpose()? else { return Ok(Vec::new()) };
        if let Some((query, hold)) = plan.needs_outlook.zip(self.holds.first()) {
            let read = session
                .retry(async |client, _| live::handover::progress(client, &hold.namespace, &query, false, now).await);
            self.outlook = Some((Instant::now(), read.await?));
        }
        let mut replaced = Vec::new();
        for action in plan.sequences.into_iter().flatten() {
            match action {
                Action::UpdateHold { status, .. } if !standalone::is_on_track(&status) => {
                    return Err(stop(name, &status.message));
                }
                Action::UpdateHold { hold, status } => {
                    if let Some(own) = self.holds.iter_mut().find(|own| own.uid == hold.uid) {
                        own.status = status;
                    }
                }
                Action::MarkPod { pod, detach: Some(detachment) } => {
                    session.check().await?;
                    let update =
                        update_held_pod(session.client, &pod, |meta| held_pod::mark_for_drain(meta, &detachment));
                    match with_timeout(describe_pod(&pod), update).await {
                        Ok(()) if !self.detached.insert(pod.uid.clone()) => {}
                        Ok(()) => session.emit(EventKind::Detached, Some(format!("{}/{}", pod.namespace, pod.name))),
                        Err(error) if error.is_benign() => {}
                        Err(error) if is_transient(&error) => self.refused = Some(cause(error)),
                        Err(error) => return Err(stop(name, &cause(error))),
                    }
                }
                Action::UnmarkPod { pod } => return_pods(session, vec![pod]).await?,
                Action::EvictPod { pod, .. } => replaced.push(pod.uid),
                Action::Event(_) => {}
                other => return Err(stop(name, &format!("Belay has a bug: a drain cannot perform {other:?}"))),
            }
        }
        Ok(replaced)
    }
}

/// Detaches one pod of a Deployment as a dry run. Returns the cause if admission rejects that.
pub(crate) async fn rejection(session: &mut Session<'_>, workload: &str) -> Result<Option<String>, Stop> {
    session.await_cache().await?;
    let trial = session.cache.with_deployment(workload, |workload| {
        first_write(workload, &standalone::settings(), Mode::Detach, session.now())
    });
    let Some(Action::MarkPod { pod, detach: Some(detachment) }) = trial.flatten() else { return Ok(None) };
    let request = async |client: &Client, _: &str| {
        let trial = try_held_pod(client, &pod, |meta| held_pod::mark_for_drain(meta, &detachment));
        match with_timeout(describe_pod(&pod), trial).await {
            Err(error @ ApplyError::Conflict { .. }) => Err(error),
            // The real write has a time limit for a transient error.
            result => Ok(result.err().filter(|error| !is_transient(error)).map(cause)),
        }
    };
    session.retry(request).await
}

/// Returns detached pods to their ReplicaSets. The failure of one does not delay the others.
pub(crate) async fn return_pods(session: &mut Session<'_>, mut pods: Vec<ObjectRef>) -> Result<(), Stop> {
    let (client, mut result) = (session.client, Ok(()));
    loop {
        let writes =
            pods.iter().map(|pod| with_timeout(describe_pod(pod), update_held_pod(client, pod, held_pod::unmark)));
        let (written, mut waits) = (join_all(writes).await, Vec::new());
        for (pod, written) in std::mem::take(&mut pods).into_iter().zip(written) {
            match written {
                Ok(()) => session.emit(EventKind::Returned, Some(format!("{}/{}", pod.namespace, pod.name))),
                Err(error) if is_transient(&error) => {
                    waits.extend(Wait::only(error.to_string()));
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
