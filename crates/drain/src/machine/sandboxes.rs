//! Decides whether a pod that has not started lacks its sandbox, which it needs its node's network for.

use jiff::SignedDuration;

use super::context::Context;
use super::pause::{Flow, Pause};
use super::requests::Freshness;
use crate::pod::Pod;
use crate::protocol::{Reply, Request, Sandbox};

/// A kubelet creates a sandbox within seconds, and tries again about every 15 seconds.
const PATIENCE: SignedDuration = SignedDuration::from_secs(40);

const POLL_INTERVAL: SignedDuration = SignedDuration::from_secs(5);

/// Returns whether the pod has been on its node without a sandbox for longer than [`PATIENCE`].
pub(super) fn is_missing(cx: &mut Context<'_>, pod: &Pod) -> Flow<bool> {
    let view = &pod.view;
    let bound_at = view
        .startup
        .underway()
        .map_or(view.created_at, |start| start.since);
    if !pod.start.may_lack_sandbox || cx.server_time().duration_since(bound_at) < PATIENCE {
        return Ok(false);
    }

    let freshness = Freshness::Polled(cx.run.started_at, POLL_INTERVAL);
    match *cx.read(Request::GetSandbox(view.object()), freshness)? {
        Reply::Sandbox(Sandbox::Created | Sandbox::Untried) => Ok(false),
        Reply::Sandbox(Sandbox::Failed) => Ok(true),
        // The kubelet first waits for the volumes, whose attachment can take minutes.
        Reply::Sandbox(Sandbox::Unknown) => Ok(pod.claims.is_empty()),
        _ => Err(Pause::wrong_reply()),
    }
}
