//! The user's commands: `--until` before a node's drain, and `--exec` and the node's return after it.

use std::process::ExitStatus;
use std::time::Duration;

use belay_cluster::apply::ApplyError;
use belay_core::taints::{NOT_READY, UNREACHABLE, UNSCHEDULABLE};
use belay_decide::view::STALL_WAIT;
use belay_forecast::WorkloadId;
use belay_objects::{Node, Pod};
use k8s_openapi::api::apps::v1::DaemonSet;
use tokio::time::Instant;

use crate::claim::{self, Written};
use crate::event::{EventKind, Wait};
use crate::node_return::{Absence, Residents};
use crate::progress::{Record, Step};
use crate::session::{Session, Stop};
use crate::state::State;
use crate::{command, consent, node};

const UNTIL_INTERVAL: Duration = Duration::from_secs(5);

/// The assumed time until a load balancer sends no new connections to a node. No API object shows that.
const LOAD_BALANCER_DELAY: Duration = Duration::from_secs(30);

/// How often the pods are read during `--exec`.
const STATUS_INTERVAL: Duration = Duration::from_secs(15);

/// How long a write is retried that must also happen after a stop.
const LAST_WRITE_SECONDS: u64 = 30;

/// The wait for a node after its maintenance.
struct Return {
    residents: Residents,
    is_uncordoned: bool,
    /// The flags that would accept the pods that are not ready.
    flags: Vec<String>,
}

/// Runs a command. Only one that runs alone gets the terminal.
async fn run(
    session: &mut Session<'_>,
    flag: &str,
    text: &str,
    is_alone: bool,
) -> Result<ExitStatus, Stop> {
    let node = session.node.clone();
    let reporter = session.reporter;
    let work = async {
        if is_alone {
            return reporter.lend_terminal(command::run(text, &node)).await;
        }
        let waits = Wait::only(format!("the command of {flag} is running"));
        let on_line = |line: &str| reporter.command_output(&node, line);
        let mut running = std::pin::pin!(command::run_captured(text, &node, &on_line));
        loop {
            match tokio::time::timeout(Duration::from_secs(1), &mut running).await {
                Ok(status) => return status,
                Err(_) => reporter.waiting(&node, &waits),
            }
        }
    };
    let state = format!(
        "the command of {flag} did not return and was sent SIGTERM, so check what it has done"
    );
    let status = session.attend(&state, work).await?;
    status.map_err(|error| Stop::Failed(format!("cannot run the command of {flag}: {error}")))
}

/// Runs the command of `--until` once, and returns whether it succeeds. Pauses after a failure.
pub(crate) async fn passes(
    session: &mut Session<'_>,
    state: &State<'_>,
    text: &str,
) -> Result<bool, Stop> {
    let is_alone = state.nodes().in_progress.is_empty();
    let status = run(session, "--until", text, is_alone).await?;
    match status.code() {
        Some(0) => Ok(true),
        // POSIX reserves these codes for a command that the shell cannot execute or find.
        Some(126 | 127) => Err(Stop::Failed(format!(
            "the shell cannot run the command of --until ({status})"
        ))),
        _ => {
            session
                .pause_for(
                    UNTIL_INTERVAL,
                    Wait::only(format!("the command of --until failed ({status})")),
                )
                .await?;
            Ok(false)
        }
    }
}

/// Runs the command of `--exec` unless an earlier run has, waits for the node, and uncordons it.
pub(crate) async fn perform(
    session: &mut Session<'_>,
    state: &State<'_>,
    text: &str,
    mut record: Record,
) -> Result<(), Stop> {
    let executes = record.step == Step::Started;
    if executes && !exec(session, state, text, &mut record).await? {
        return Ok(());
    }
    session.interrupted = session.shared.signals.interrupted.clone();
    let mut wait = Return {
        residents: record.residents.unwrap_or_default(),
        is_uncordoned: false,
        flags: Vec::new(),
    };
    let result = await_return(session, &mut wait).await.map_err(|stop| match stop {
        Stop::TimedOut(cause) if !wait.flags.is_empty() => Stop::TimedOut(format!(
            "{cause}. Repair the pods, and run the same command. To continue without them, add {}",
            wait.flags.join(" ")
        )),
        other => other,
    });
    if result.is_err() && wait.is_uncordoned {
        match session
            .protected(LAST_WRITE_SECONDS)
            .retry(async |client, name| node::set_cordon(client, name, true).await)
            .await
        {
            Ok(_) => session.emit(EventKind::Cordoned, None),
            Err(error) => session.warn(format!("cannot cordon the node again: {error}")),
        }
    }
    result?;
    let changes = node::with_cordon(
        state.record_patch(&Record {
            step: Step::Finished,
            ..Record::default()
        }),
        false,
    );
    match session
        .retry(async |client, name| node::set_exclusion(client, name, false, changes.clone()).await)
        .await?
    {
        None => record_deletion(session, state).await?,
        Some(_) if wait.is_uncordoned => {}
        Some(_) => session.emit(EventKind::Uncordoned, None),
    }
    state.nodes_mut().has_proven_command |= executes;
    await_untainted(session).await
}

/// kube-controller-manager removes the taints of a cordon and a reboot asynchronously. Until then, the forecast for the
/// next node would find no capacity on this one.
async fn await_untainted(session: &mut Session<'_>) -> Result<(), Stop> {
    let started = Instant::now();
    let is_tainted = |node: Node| {
        node.spec
            .taints
            .iter()
            .any(|taint| [UNSCHEDULABLE, NOT_READY, UNREACHABLE].contains(&&*taint.key))
    };
    while session.retry(node::get).await?.is_some_and(is_tainted)
        && started.elapsed() < STALL_WAIT.unsigned_abs()
    {
        session.idle().await?;
    }
    Ok(())
}

/// Takes the node out of its load balancers, and runs the command. Returns false if the node was deleted before.
async fn exec(
    session: &mut Session<'_>,
    state: &State<'_>,
    text: &str,
    record: &mut Record,
) -> Result<bool, Stop> {
    let Some((_, boot_id)) = session.retry(node::with_boot_id).await? else {
        return Ok(false);
    };
    let mut residents = record.residents.take().unwrap_or_default();
    residents.add(boot_id, &session.retry(node::pods).await?);
    record.residents = Some(residents.clone());
    let changes = state.record_patch(record);
    let is_own = session
        .retry(async |client, name| node::set_exclusion(client, name, true, changes.clone()).await)
        .await?;
    if is_own == Some(true)
        && session
            .retry(async |client, _| node::has_load_balancer(client).await)
            .await?
    {
        session
            .pause_for(
                LOAD_BALANCER_DELAY,
                Wait::only("external load balancers are removing the node"),
            )
            .await?;
    }
    // This process can have been suspended, and another run can have continued.
    match session
        .retry(async |_, name| state.claimant.claim(name).await)
        .await?
    {
        Written::Done(_) => session.check().await?,
        Written::NodeDeleted => return Ok(false),
        Written::Taken => return Err(Stop::Failed(claim::taken(&session.node))),
    }
    session.interrupted = session.shared.signals.interrupted.clone();
    session.emit(EventKind::ExecStarted, None);
    let is_alone = state.proposal.parallel == 1 || !state.nodes().has_proven_command;
    let observer = session.clone();
    let status = tokio::select! {
        status = run(session, "--exec", text, is_alone) => status?,
        never = follow_statuses(&observer, &mut residents) => match never {},
    };
    if !status.success() {
        return Err(Stop::Failed(format!(
            "the command of --exec failed for node {} ({status}); check the node before you uncordon it",
            session.node
        )));
    }
    *record = Record {
        step: Step::Maintained,
        residents: Some(residents),
        ..Record::default()
    };
    // A signal must not lose this write, or the next run would repeat the maintenance.
    let mut protected = session.protected(session.options.query.timeout_seconds);
    if protected
        .retry(async |client, name| node::patch(client, name, &state.record_patch(record)).await)
        .await?
        .is_none()
    {
        record_deletion(session, state).await?;
    }
    session.emit(EventKind::ExecFinished, None);
    Ok(true)
}

/// Stores on a queued node that the maintenance deletes Nodes, so that a later run does not maintain their replacements.
async fn record_deletion(session: &Session<'_>, state: &State<'_>) -> Result<(), Stop> {
    state.note_deleted_node();
    let last = state.nodes().queued.last().cloned();
    if let Some(name) = last.filter(|name| !state.proposal.unfinished().contains_key(name)) {
        let changes = state.record_patch(&Record {
            step: Step::Queued,
            ..Record::default()
        });
        session
            .protected(LAST_WRITE_SECONDS)
            .retry(async |client, _| node::patch(client, &name, &changes).await)
            .await?;
    }
    Ok(())
}

/// Records the pod statuses that precede the reboot, because the command can restart pods first.
///
/// A kubelet can report its pods shortly before its boot ID, so a status counts only if the next read has the old ID too.
async fn follow_statuses(
    session: &Session<'_>,
    residents: &mut Residents,
) -> std::convert::Infallible {
    let mut previous: Vec<Pod> = Vec::new();
    loop {
        tokio::time::sleep(STATUS_INTERVAL).await;
        let read = async {
            let node = node::with_boot_id(session.client, &session.node).await?;
            Ok::<_, ApplyError>((
                node.and_then(|(_, boot_id)| boot_id),
                node::pods(session.client, &session.node).await?,
            ))
        };
        match read.await {
            Ok((Some(boot_id), pods)) if !residents.has_rebooted(Some(&boot_id)) => {
                residents.update_stamps(&std::mem::replace(&mut previous, pods));
            }
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "cannot read the node during its maintenance"),
        }
    }
}

/// Waits until the node is back or deleted. Uncordons it early if a DaemonSet's pod may need that.
async fn await_return(session: &mut Session<'_>, wait: &mut Return) -> Result<(), Stop> {
    let Return {
        residents,
        is_uncordoned,
        flags,
    } = wait;
    let before = session.retry(node::heartbeat).await?;
    let mut has_renewed = false;
    let mut ready_since: Option<Instant> = None;
    loop {
        has_renewed = has_renewed
            || session
                .retry(node::heartbeat)
                .await?
                .is_some_and(|now| Some(now) != before);
        let Some((node, boot_id)) = session.retry(node::with_boot_id).await? else {
            return Ok(());
        };
        let pods = session.retry(node::pods).await?;
        let missing = match residents.absence(&node, boot_id.as_deref(), has_renewed, &pods) {
            None => return Ok(()),
            Some(Absence::Node(why)) => {
                ready_since = None;
                session.pause(Wait::only(why)).await?;
                continue;
            }
            Some(Absence::Pods(missing)) => missing,
        };
        let mut waits = Vec::new();
        let mut has_daemon = false;
        flags.clear();
        for (workload, pod) in missing {
            if let Some(why) = waiver(session, &workload, pod.is_some()).await? {
                session.warn(format!("{workload} is not ready on the node, but {why}"));
                residents.forget(&workload);
                continue;
            }
            has_daemon |= workload.kind() == "DaemonSet";
            flags.push(format!("--accept {}", consent::argument(&workload)));
            waits.push(Wait {
                pod,
                message: format!("{workload} is not ready again on the node"),
            });
        }
        let has_waited =
            ready_since.get_or_insert_with(Instant::now).elapsed() > STALL_WAIT.unsigned_abs();
        if has_daemon && has_waited && !*is_uncordoned {
            session.warn(
                "a DaemonSet's pod may need a schedulable node, so the node is uncordoned early"
                    .to_owned(),
            );
            *is_uncordoned = true;
            session
                .retry(async |client, name| node::set_cordon(client, name, false).await)
                .await?;
            session.emit(EventKind::Uncordoned, None);
        }
        session.pause(waits).await?;
    }
}

/// Returns why a workload need not be ready on the node.
async fn waiver(
    session: &mut Session<'_>,
    workload: &WorkloadId,
    has_pod: bool,
) -> Result<Option<&'static str>, Stop> {
    if session.options.consent.covers(workload) {
        return Ok(Some("--accept specifies it"));
    }
    let Some((namespace, name)) = workload
        .path()
        .split_once('/')
        .filter(|_| workload.kind() == "DaemonSet" && !has_pod)
    else {
        return Ok(None);
    };
    let fields = format!("metadata.namespace={namespace},metadata.name={name}");
    let exists = session
        .retry(async |client, _| node::exists::<DaemonSet>(client, &fields).await)
        .await?;
    Ok((!exists).then_some("it was deleted"))
}
