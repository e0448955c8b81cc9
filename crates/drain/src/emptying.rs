//! Removes the pods of a cordoned node, including those that arrive late, and waits for their volumes.

use std::collections::{BTreeSet, HashSet};

use belay_core::eviction::Controller;
use belay_core::wording::list_at_most;
use belay_forecast::label_matcher;
use belay_inspect::drain_plan::DrainPlan;
use belay_objects::{Pod, VolumeAttachment};

use crate::availability::workload_of;
use crate::departures::{Departures, is_serving};
use crate::event::{Wait, name_of};
use crate::progress::Record;
use crate::recheck::{RETRY_INTERVAL, Verdict};
use crate::session::{Session, Stop};
use crate::state::State;
use crate::{attachments, eviction, handovers, node};

pub(crate) async fn empty(
    session: &mut Session<'_>,
    state: &State<'_>,
    mut plan: DrainPlan,
    record: &mut Record,
) -> Result<(), Stop> {
    let mut evicted = HashSet::new();
    let mut are_volumes_detached = false;
    loop {
        session.await_cache().await?;
        // A replacement that ignores the cordon would return after each eviction.
        let (returned, pods): (Vec<Pod>, Vec<Pod>) = evictable_pods(session)
            .await?
            .into_iter()
            .partition(|pod| evicted.contains(&workload_of(&pod.metadata)));
        if pods.is_empty() && are_volumes_detached {
            return accept_returned_pods(session, &returned, &plan).await;
        }
        let known = &plan.forecast.handovers.pods;
        if pods
            .iter()
            .any(|pod| pod.eviction_state().is_active() && !known.contains_key(&name_of(pod)))
        {
            match forecast_again(session, state).await? {
                Ok(current) => plan = current.unwrap_or(plan),
                Err(message) => {
                    session
                        .pause_for(RETRY_INTERVAL, Wait::only(message))
                        .await?;
                    continue;
                }
            }
        }
        record_volumes(session, state, &pods, record).await?;
        session
            .recovery
            .expect(session.cache, &session.node, &pods, &plan.forecast);
        evicted.extend(pods.iter().map(|pod| workload_of(&pod.metadata)));
        let plans = [&plan, state.recheck.accepted];
        let departures = Departures::new(session, &pods, plans, &state.recheck.announced(&plan));
        Box::pin(eviction::remove(session, departures)).await?;
        await_volumes(session, state, &record.volumes).await?;
        are_volumes_detached = true;
    }
}

async fn evictable_pods(session: &mut Session<'_>) -> Result<Vec<Pod>, Stop> {
    let mut pods = session.retry(node::pods).await?;
    pods.retain(|pod| {
        !pod.metadata.pod_controller().is_skipped_by_drains()
            && !eviction::is_abandoned(session, pod)
    });
    if let Some(selector) = &session.options.query.pod_selector {
        let mut matches =
            label_matcher(selector).map_err(|error| Stop::Failed(error.to_string()))?;
        // A detached pod lacks a label of its template, but must not remain detached.
        pods.retain(|pod| {
            matches(&pod.metadata.labels) || pod.metadata.pod_controller() == Controller::Detached
        });
    }
    Ok(pods)
}

/// Plans the node for a pod that arrived after its forecast. Returns `None` if the node was deleted, and an error that
/// describes a reason to wait.
async fn forecast_again(
    session: &mut Session<'_>,
    state: &State<'_>,
) -> Result<Result<Option<DrainPlan>, String>, Stop> {
    let nodes = [session.node.clone()];
    match state.recheck.run(session, &nodes, None).await? {
        Verdict::Start(plan) => Ok(Ok(Some(*plan))),
        Verdict::Deleted(_) => Ok(Ok(None)),
        Verdict::Wait(message) | Verdict::AwaitJobs(message) => Ok(Err(message)),
        Verdict::Skip(_) => Err(Stop::Failed(format!(
            "node {} became blocked or unreachable during its drain; run the same command to skip it",
            session.node
        ))),
    }
}

/// Adds the pods' volumes to the record, because a later run could not find them after the evictions.
async fn record_volumes(
    session: &mut Session<'_>,
    state: &State<'_>,
    pods: &[Pod],
    record: &mut Record,
) -> Result<(), Stop> {
    let volumes = session
        .retry(async |client, _| attachments::volumes(client, pods).await)
        .await?;
    let is_new = !volumes.is_subset(&record.volumes);
    record.volumes.extend(volumes);
    if is_new && session.options.exec.is_some() {
        session
            .retry(async |client, name| {
                node::patch(client, name, &state.record_patch(record)).await
            })
            .await?;
    }
    Ok(())
}

async fn await_volumes(
    session: &mut Session<'_>,
    state: &State<'_>,
    volumes: &BTreeSet<String>,
) -> Result<(), Stop> {
    let names =
        |all: &[VolumeAttachment]| list_at_most(all.iter().map(|one| &one.metadata.name), 3);
    loop {
        let unused = session
            .retry(async |client, name| state.attachments.unused(client, name).await)
            .await?;
        let (awaited, others): (Vec<_>, Vec<_>) = unused
            .into_iter()
            .partition(|one| volumes.contains(&one.spec.source.persistent_volume_name));
        if awaited.is_empty() {
            if !others.is_empty() {
                session.warn(format!(
                    "volumes of no evicted pod remain attached: VolumeAttachment {}",
                    names(&others)
                ));
            }
            return Ok(());
        }
        let message = format!(
            "volumes are still attached: VolumeAttachment {}",
            names(&awaited)
        );
        session
            .pause_for(attachments::INTERVAL, Wait::only(message))
            .await?;
    }
}

/// Checks that the node is still cordoned, so that only pods that ignore the cordon can have `returned`.
async fn accept_returned_pods(
    session: &mut Session<'_>,
    returned: &[Pod],
    plan: &DrainPlan,
) -> Result<(), Stop> {
    if session
        .retry(node::get)
        .await?
        .is_some_and(|node| !node.spec.unschedulable)
    {
        return Err(Stop::Failed(format!(
            "another client uncordoned node {} during its drain; stop that client, and drain the node again",
            session.node
        )));
    }
    for pod in returned
        .iter()
        .filter(|pod| session.options.exec.is_some() && is_serving(pod))
    {
        let workload = workload_of(&pod.metadata);
        let siblings = session.cache.availability.active_pods(&workload);
        let has_sibling = siblings
            .iter()
            .any(|pod| pod.ready_since.is_some() && pod.node.as_deref() != Some(&session.node));
        if !has_sibling && !plan.downtime.contains_key(&workload) {
            return Err(Stop::Failed(format!(
                "pod {} tolerates the cordon and returned to the node, so --exec would leave {workload} without a ready pod. {}",
                name_of(pod),
                handovers::advice(&workload)
            )));
        }
    }
    if !returned.is_empty() {
        let pods = list_at_most(returned.iter().map(name_of), 5);
        session.warn(format!(
            "replacement pods ignore the cordon, and remain on the node: {pods}"
        ));
    }
    Ok(())
}
