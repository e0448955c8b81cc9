//! The accept loop. It limits the number of connections, and backs off if the system runs out of resources.

use std::io::{Error, ErrorKind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{interval, sleep};

use super::Shared;

/// Initial delay after a failed accept. Without file descriptors (EMFILE), the connection stays in the backlog and
/// every retry fails immediately. A loop without a delay would use the CPU that other tasks need to free descriptors.
const MIN_BACKOFF: Duration = Duration::from_millis(5);

/// Maximum delay after a failed accept. It is short compared with a client's timeout.
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Accepts connections until `stop` completes. Then accepts the backlog while slots are free, because dropping the
/// listener resets the connections that are still waiting.
pub(super) async fn until(
    stop: impl Future<Output = ()>,
    listener: &TcpListener,
    shared: &Shared,
    start: impl Fn(OwnedSemaphorePermit, TcpStream),
) {
    let slots = Arc::new(Semaphore::new(shared.options.max_connections));
    let mut stop = pin!(stop);
    let mut backoff = MIN_BACKOFF;

    loop {
        let accept = async {
            let permit = acquire_slot(&slots, shared).await?;
            let (stream, _) = listener.accept().await?;
            Ok((permit, stream))
        };
        let accepted = tokio::select! {
            biased;
            () = &mut stop => break,
            accepted = accept => accepted,
        };

        match accepted {
            Ok((permit, stream)) => {
                backoff = MIN_BACKOFF;
                start(permit, stream);
            }
            Err(error) if is_connection_error(&error) => {}
            Err(error) => {
                shared.telemetry.accept_failed();
                tracing::warn!(
                    %error,
                    pause = ?backoff,
                    "failed to accept a connection; retrying (if this repeats, check the open file limit)"
                );
                tokio::select! {
                    () = &mut stop => break,
                    () = sleep(backoff) => {}
                }
                backoff = (backoff * 2).min(MAX_BACKOFF);
            }
        }
    }

    accept_backlog(listener, &slots, start);
}

/// Accepts the connections that are already waiting, as long as slots are free.
fn accept_backlog(
    listener: &TcpListener,
    slots: &Arc<Semaphore>,
    start: impl Fn(OwnedSemaphorePermit, TcpStream),
) {
    while let Ok(permit) = Arc::clone(slots).try_acquire_owned() {
        match listener.accept().now_or_never() {
            Some(Ok((stream, _))) => start(permit, stream),
            Some(Err(error)) if is_connection_error(&error) => {}
            _ => return,
        }
    }
}

/// Waits for a connection slot. If all slots are in use, requests that an idle connection close.
async fn acquire_slot(
    slots: &Arc<Semaphore>,
    shared: &Shared,
) -> Result<OwnedSemaphorePermit, Error> {
    if let Ok(permit) = Arc::clone(slots).try_acquire_owned() {
        return Ok(permit);
    }

    let idle_for = shared.options.reclaim_idle_after;
    let mut check_interval = interval(idle_for.max(MIN_BACKOFF));
    let mut permit = pin!(Arc::clone(slots).acquire_owned());
    loop {
        tokio::select! {
            biased;
            // The semaphore is never closed, so this does not fail.
            permit = &mut permit => return permit.map_err(Error::other),
            _ = check_interval.tick() => {
                if shared.connections.close_one_idle(idle_for) {
                    shared.telemetry.idle_connection_closed();
                }
            }
        }
    }
}

/// Returns whether the error affects only the connection being accepted, and not the next one (accept(2)).
fn is_connection_error(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset | ErrorKind::ConnectionRefused
    )
}
