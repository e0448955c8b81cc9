//! The steps around a node's drain: `--until` before it, and the volumes, `--exec` and the node's return after it.

use std::process::ExitStatus;
use std::time::Duration;

use belay_core::wording::list_at_most;
use belay_objects::Condition;

use crate::event::{EventKind, Wait};
use crate::session::{Session, Stop};
use crate::{command, node};

const UNTIL_INTERVAL: Duration = Duration::from_secs(5);

/// VolumeAttachments cannot be listed by node.
const ATTACHMENT_INTERVAL: Duration = Duration::from_secs(2);

async fn run(session: &mut Session<'_>, flag: &str, text: &str) -> Result<ExitStatus, Stop> {
    let node = session.node.clone();
    let status = session
        .attend(
            &format!("the command of {flag} did not return and was sent SIGTERM, so check what it has done"),
            command::run(text, &node),
        )
        .await?;
    status.map_err(|error| Stop::Failed(format!("cannot run the command of {flag}: {error}")))
}

/// Repeats the command until it succeeds.
pub(crate) async fn until(session: &mut Session<'_>, text: &str) -> Result<(), Stop> {
    loop {
        let status = run(session, "--until", text).await?;
        match status.code() {
            Some(0) => return Ok(()),
            // POSIX reserves these codes for a command that the shell cannot execute or find.
            Some(126 | 127) => {
                return Err(Stop::Failed(format!("the shell cannot run the command of --until ({status})")));
            }
            _ => {
                session
                    .pause_for(UNTIL_INTERVAL, Wait::only(format!("the command of --until failed ({status})")))
                    .await?;
            }
        }
    }
}

pub(crate) async fn await_volumes(session: &mut Session<'_>) -> Result<(), Stop> {
    loop {
        let attachments = session.retry(node::unused_attachments).await?;
        if attachments.is_empty() {
            return Ok(());
        }
        let message = format!("volumes are still attached: VolumeAttachment {}", list_at_most(attachments, 3));
        session.pause_for(ATTACHMENT_INTERVAL, Wait::only(message)).await?;
    }
}

/// Runs the command, waits for the node and uncordons it.
pub(crate) async fn exec(session: &mut Session<'_>, text: &str) -> Result<(), Stop> {
    session.emit(EventKind::ExecStarted, None);
    let status = run(session, "--exec", text).await?;
    if !status.success() {
        return Err(Stop::Failed(format!(
            "the command of --exec failed for node {} ({status}); check the node before you uncordon it",
            session.node
        )));
    }
    session.emit(EventKind::ExecFinished, None);
    // A node remains Ready for about 50 seconds after its kubelet has stopped.
    let before = session.retry(node::heartbeat).await?;
    loop {
        let is_renewed = session.retry(node::heartbeat).await?.is_some_and(|now| Some(now) != before);
        let Some(node) = session.retry(node::get).await? else { return Ok(()) };
        let message = match (is_renewed, Condition::find_true(&node.status.conditions, "Ready")) {
            _ if node.metadata.deletion_timestamp.is_some() => "the Node is being deleted",
            (false, _) => "the kubelet has not renewed the node's Lease yet",
            (true, None) => "the node is not Ready",
            (true, Some(_)) => break,
        };
        session.pause(Wait::only(message)).await?;
    }
    if session.retry(async |client, name| node::set_cordon(client, name, false).await).await? {
        session.emit(EventKind::Uncordoned, None);
    }
    Ok(())
}
