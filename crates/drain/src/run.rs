//! The sequence of a run: the nodes, the last replacements, and what is undone at the end.

use std::collections::BTreeSet;
use std::pin::pin;

use belay_cluster::held_pod::is_held_by_drain;
use belay_cluster::live::commands::pod_view;
use belay_core::wording::{counted, list_at_most};
use belay_decide::view::STALL_WAIT;
use belay_forecast::WorkloadId;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use serde_json::json;
use tokio::time::Instant;

use crate::consent::outlasts_run;
use crate::dispatch::{Dispatcher, Start};
use crate::event::{Event, EventKind};
use crate::progress::{self, Record, Step};
use crate::proposal::Proposal;
use crate::reporter::Reporter;
use crate::session::{Session, Shared, Signals, Stop};
use crate::state::{Phase, State};
use crate::summary::Summary;
use crate::{emptying, handovers, maintenance, node};

/// How long a run that ends tries to return its pods. A restart of the API server can take minutes.
const RETURN_SECONDS: u64 = 10 * 60;

/// How long it tries its other last requests.
const UNDO_SECONDS: u64 = 30;

/// Drains the nodes until a signal arrives. Returns every pod that is still detached, and reports the summary.
pub async fn run(proposal: &Proposal, reporter: &Reporter, signals: Signals) -> Result<(), Stop> {
    reporter.set_nodes(&proposal.plan.nodes);
    let shared = Shared::new(&proposal.options, reporter, signals);
    let state = State::new(proposal);
    let mut dispatcher = Dispatcher::new(Session::new(&shared), &state);
    Box::pin(drain_all(&mut dispatcher, &state)).await;

    let mut session = Session::new(&shared);
    let stop = state.take_stop();
    let has_reached_end = stop.is_none();
    let result = match stop {
        Some((node, stop)) => {
            session.node = node;
            Err(stop)
        }
        None => Box::pin(await_last_replacements(&mut session, &state)).await,
    };
    let mut result = result.map_err(|stop| match stop {
        // Ctrl-C also makes the user's command fail.
        _ if shared.signals.interrupted.is_cancelled() => Stop::Interrupted,
        Stop::Failed(cause) if !dispatcher.has_written && !has_reached_end => {
            Stop::NotStarted(cause)
        }
        Stop::Refused(cause) if dispatcher.has_written => Stop::Failed(cause),
        stop => stop,
    });
    dispatcher.stop_renewals();
    if matches!(result, Err(Stop::Refused(_) | Stop::NotStarted(_))) {
        dispatcher.claimed.clear();
    }
    let is_complete = has_reached_end && !matches!(result, Err(Stop::Interrupted));
    if let Err(problem) =
        Box::pin(clean_up(&session, &state, &dispatcher.claimed, is_complete)).await
    {
        let cause = result
            .err()
            .map(|stop| format!("{stop}. "))
            .unwrap_or_default();
        result = Err(Stop::Failed(format!("{cause}{problem}")));
    }
    if let Err(stop) = &result {
        let node = Some(session.node.as_str()).filter(|node| !node.is_empty());
        reporter.record(
            &Event::new(EventKind::Stopped, node).with(stop.to_string()),
            None,
        );
    }
    let summary = Box::pin(Summary::read(&session, &state)).await;
    reporter.document(EventKind::Summary, &json!(summary), &summary);
    result
}

/// Starts each node when it is due, and waits for all that have started.
async fn drain_all(dispatcher: &mut Dispatcher<'_>, state: &State<'_>) {
    let mut nodes = FuturesUnordered::new();
    loop {
        let mut next = pin!(dispatcher.next());
        let start = loop {
            tokio::select! {
                biased;
                Some(()) = nodes.next() => {}
                start = &mut next => break start,
            }
        };
        let Some(start) = start else { break };
        nodes.push(Box::pin(drain_node(start, state)));
    }
    while nodes.next().await.is_some() {}
}

async fn drain_node(
    Start {
        mut session,
        plan,
        mut record,
    }: Start<'_>,
    state: &State<'_>,
) {
    let name = session.node.clone();
    let work = async {
        if let Some(plan) = plan {
            Box::pin(emptying::empty(&mut session, state, *plan, &mut record)).await?;
            session.emit(EventKind::Drained, None);
            state
                .nodes_mut()
                .in_progress
                .insert(name.clone(), Phase::Maintenance);
        }
        match &session.options.exec {
            Some(command) => {
                Box::pin(maintenance::perform(&mut session, state, command, record)).await
            }
            None => Ok(()),
        }
    };
    let Err(stop) = work.await else {
        return state.finish_node(&session, &name);
    };
    state.stop(&session, stop);
    // The pods must not remain detached during another node's maintenance. The run tries again at its end.
    let has_others = state.nodes().in_progress.len() > 1;
    if has_others && let Err(stop) = return_pods(&mut session.protected(UNDO_SECONDS), state).await
    {
        session.warn(format!("cannot return the detached pods yet: {stop}"));
    }
    let mut nodes = state.nodes_mut();
    nodes.in_progress.remove(&name);
    nodes.queued.insert(0, name);
}

/// Waits for the remaining replacements. Fails if a node was skipped, or an outage continues that was not accepted.
async fn await_last_replacements(session: &mut Session<'_>, state: &State<'_>) -> Result<(), Stop> {
    let last_node = state.nodes().finished.last().cloned();
    session.node = last_node.clone().unwrap_or_default();
    session.set_timeout(session.options.query.timeout_seconds);
    let started = Instant::now();
    while last_node.is_some() {
        session.await_cache().await?;
        let awaited = session.awaited();
        let down = unaccepted_outages(session, state);
        // No further node depends on the last node's replacements, so a short wait only completes the summary.
        let is_required = awaited.iter().any(|one| {
            down.contains(&one.workload)
                || one.finished.as_ref().map(|(node, _)| node) != last_node.as_ref()
        });
        if awaited.is_empty() || (!is_required && started.elapsed() > STALL_WAIT.unsigned_abs()) {
            if !down.is_empty() {
                return Err(Stop::Failed(format!(
                    "these workloads are still down: {}",
                    list_at_most(down, 10)
                )));
            }
            if !awaited.is_empty() {
                session.warn("some replacement pods are not available yet".to_owned());
            }
            break;
        }
        session
            .pause(awaited.into_iter().map(|one| one.wait).collect())
            .await?;
    }
    match &state.nodes().skipped[..] {
        [] => Ok(()),
        nodes => Err(Stop::Failed(format!(
            "--skip-blocked skipped {}",
            counted(nodes.len(), "node")
        ))),
    }
}

/// Returns the workloads that the run has left without a ready pod or a majority, although the user expected a recovery.
fn unaccepted_outages(session: &Session<'_>, state: &State<'_>) -> BTreeSet<WorkloadId> {
    let consent = &session.options.consent;
    let is_accepted = |workload: &WorkloadId| {
        let findings = &state.recheck.accepted.forecast.findings;
        consent.covers_all_downtime()
            || consent.covers(workload)
            || findings
                .iter()
                .any(|one| one.workload == *workload && outlasts_run(one))
    };
    let outages = session.cache.availability.outages().into_iter();
    let ongoing = outages.filter(|(_, outages)| {
        outages
            .without_pod
            .since
            .or(outages.below_majority.since)
            .is_some()
    });
    ongoing
        .map(|(workload, _)| workload)
        .filter(|id| session.recovery.is_unrecovered(id) && !is_accepted(id))
        .collect()
}

/// Undoes the run's changes to its nodes, except the cordons. Returns what remains, and what to do about it.
async fn clean_up(
    session: &Session<'_>,
    state: &State<'_>,
    claimed: &BTreeSet<String>,
    is_complete: bool,
) -> Result<(), String> {
    let describe = |session: &Session<'_>, stop: Stop| match stop {
        Stop::Failed(error) => error,
        _ => list_at_most(&session.waits, 3),
    };
    let mut session = session.protected(RETURN_SECONDS);
    let mut problems = Vec::new();
    for name in claimed {
        session.node.clone_from(name);
        if let Err(stop) = release(&mut session, state).await {
            problems.push(describe(&session, stop));
        }
    }
    if !problems.is_empty() {
        return Err(format!(
            "Pods may still be detached ({}). Run the same command to continue, or `belay cleanup` to return them",
            list_at_most(problems, 3)
        ));
    }
    if is_complete && session.options.exec.is_some() {
        clear_progress(&mut session, state).await.map_err(|stop| {
            format!(
                "The run's progress remains on its nodes ({}). Run `belay cleanup`",
                describe(&session, stop)
            )
        })?;
    }
    Ok(())
}

/// Returns the node's detached pods. Returns false, and changes nothing, if another run has claimed the node since.
async fn return_pods(session: &mut Session<'_>, state: &State<'_>) -> Result<bool, Stop> {
    if session
        .retry(node::metadata)
        .await?
        .is_some_and(|node| state.claimant.is_taken(&session.node, &node))
    {
        return Ok(false);
    }
    let mut pods = session.retry(node::pods).await?;
    pods.retain(|pod| {
        is_held_by_drain(&pod.metadata.labels) && pod.metadata.deletion_timestamp.is_none()
    });
    handovers::return_pods(
        session,
        pods.iter().map(|pod| pod_view(pod).object).collect(),
    )
    .await?;
    Ok(true)
}

/// The label must not outlast the run, because it would keep the node out of its load balancers after an uncordon.
async fn release(session: &mut Session<'_>, state: &State<'_>) -> Result<(), Stop> {
    if return_pods(session, state).await? {
        if session
            .retry(node::metadata)
            .await?
            .as_ref()
            .is_some_and(node::is_excluded_by_drain)
        {
            session
                .retry(async |client, name| {
                    node::set_exclusion(client, name, false, json!({})).await
                })
                .await?;
        }
        session
            .retry(async |_, name| state.claimant.release(name).await)
            .await?;
    }
    Ok(())
}

/// Removes the command's records. One of them first marks the run as complete, so that a crash in between repeats nothing.
async fn clear_progress(session: &mut Session<'_>, state: &State<'_>) -> Result<(), Stop> {
    let command = session.options.digest();
    let mut nodes = session
        .retry(async |client, _| node::list(client).await)
        .await?;
    nodes.retain(|node| Record::read(node).is_some_and(|record| record.series.command == command));
    let names: Vec<String> = nodes.into_iter().filter_map(|node| node.name).collect();
    let marked = names
        .last()
        .filter(|_| names.len() > 1 && state.nodes().skipped.is_empty());
    let mark = marked.map(|name| {
        (
            name,
            state.record_patch(&Record {
                step: Step::Completed,
                ..Record::default()
            }),
        )
    });
    for (name, changes) in mark
        .into_iter()
        .chain(names.iter().map(|name| (name, progress::patch(None))))
    {
        session
            .retry(async |client, _| node::patch(client, name, &changes).await)
            .await?;
    }
    Ok(())
}
