//! Drives the handovers of one node. The holds exist only in memory.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use belay_cluster::apply::{describe_pod, update_held_pod, with_timeout};
use belay_cluster::{held_pod, live};
use belay_decide::action::Action;
use belay_decide::handover::plan::Outlook;
use belay_decide::handover::standalone;
use belay_decide::policy::Unsupported;
use belay_decide::view::ObjectRef;
use belay_decide::view::hold::HoldView;
use belay_objects::Pod;
use tokio::time::Instant;

use crate::availability::workload_of;
use crate::event::EventKind;
use crate::session::{Session, Stop};

/// How long the Events of a slow replacement are reused.
const OUTLOOK_TTL: Duration = Duration::from_secs(10);

/// The handovers by workload.
pub(crate) struct Handovers(BTreeMap<String, Handover>);

#[derive(Default)]
struct Handover {
    /// The UIDs of the pods that have no hold, because they are not cached yet.
    unseen: HashSet<String>,
    holds: Vec<HoldView>,
    /// The UIDs of the pods that were reported as detached.
    detached: HashSet<String>,
    outlook: Option<(Instant, Outlook)>,
}

/// Explains how to continue without the handover of a Deployment.
pub(crate) fn advice(workload: &str) -> String {
    format!(
        "Fix the cause, and run the command again. To evict the pod without a handover, add --skip-handover {} (or set \
         belay.dev/handover: \"Off\"), and accept its downtime at the prompt or with --fail-on blocked",
        workload.trim_start_matches("Deployment/")
    )
}

fn stop(workload: &str, cause: &str) -> Stop {
    Stop::Failed(format!("the handover of {workload} cannot continue: {cause}. {}", advice(workload)))
}

impl Handovers {
    pub(crate) fn new<'a>(pods: impl Iterator<Item = &'a Pod>) -> Self {
        let mut all: BTreeMap<String, Handover> = BTreeMap::new();
        for Pod { metadata, .. } in pods {
            all.entry(workload_of(metadata)).or_default().unseen.insert(metadata.uid.clone());
        }
        Self(all)
    }

    /// Returns what a pod's handover is waiting for.
    pub(crate) fn describe(&self, pod: &Pod) -> String {
        let mut holds = self.0.get(&workload_of(&pod.metadata)).into_iter().flat_map(|handover| &handover.holds);
        let hold = holds.find(|hold| hold.spec.victim_uid == pod.metadata.uid);
        hold.map_or("its Deployment is not known yet", |hold| &hold.status.message).to_owned()
    }

    /// Takes the next step for the workloads of the `remaining` pods. Returns the UIDs of the pods that can be evicted now.
    pub(crate) async fn step(&mut self, session: &mut Session<'_>, remaining: &[Pod]) -> Result<HashSet<String>, Stop> {
        let active = remaining.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none());
        let workloads: HashSet<String> = active.map(|pod| workload_of(&pod.metadata)).collect();
        let mut replaced = HashSet::new();
        for (workload, handover) in self.0.iter_mut().filter(|(workload, _)| workloads.contains(*workload)) {
            replaced.extend(handover.step(session, workload).await?);
        }
        Ok(replaced)
    }
}

impl Handover {
    async fn step(&mut self, session: &mut Session<'_>, name: &str) -> Result<Vec<String>, Stop> {
        let now = session.now();
        let outlook = self.outlook.filter(|(read_at, _)| read_at.elapsed() < OUTLOOK_TTL).map(|(_, outlook)| outlook);
        let plan = session.cache.with_deployment(name, |workload| {
            let seen = workload.pods.iter().filter(|pod| self.unseen.remove(&*pod.uid));
            self.holds.extend(seen.map(|pod| standalone::hold(workload.deployment, pod, now)));
            match standalone::check(workload) {
                // The ReplicaSet deletes the pod once it is returned.
                Ok(()) | Err(standalone::Skip::Unsupported(Unsupported::ZeroReplicas)) => {
                    Ok(standalone::reconcile(workload, &mut self.holds, outlook, now))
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
                    let write = session.retry(async |client, _| {
                        let update = update_held_pod(client, &pod, |meta| held_pod::mark_for_drain(meta, &detachment));
                        with_timeout(describe_pod(&pod), update).await
                    });
                    write
                        .await
                        .map_err(|error| if let Stop::Failed(cause) = error { stop(name, &cause) } else { error })?;
                    if self.detached.insert(pod.uid) {
                        session.emit(EventKind::Detached, Some(format!("{}/{}", pod.namespace, pod.name)));
                    }
                }
                Action::UnmarkPod { pod } => return_pod(session, &pod).await?,
                Action::EvictPod { pod, .. } => replaced.push(pod.uid),
                Action::Event(_) => {}
                other => return Err(stop(name, &format!("Belay has a bug: a drain cannot perform {other:?}"))),
            }
        }
        Ok(replaced)
    }
}

/// Returns a detached pod to its ReplicaSet.
pub(crate) async fn return_pod(session: &mut Session<'_>, pod: &ObjectRef) -> Result<(), Stop> {
    session
        .retry(async |client, _| with_timeout(describe_pod(pod), update_held_pod(client, pod, held_pod::unmark)).await)
        .await?;
    session.emit(EventKind::Returned, Some(format!("{}/{}", pod.namespace, pod.name)));
    Ok(())
}
