//! Tracks open connections, and selects one to close when the connection limit is reached.
//!
//! Connections may stay idle for minutes, because API servers reuse them. A client could therefore lock out all others
//! by opening idle connections. At the limit, the server closes the connection that has been idle the longest,
//! preferring those that have never sent a request. An API server that loses a connection opens a new one.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::head_timer::Activity;

/// The set of open connections.
#[derive(Default)]
pub(super) struct Connections {
    members: Mutex<HashMap<u64, Member>>,
    next_id: AtomicU64,
}

struct Member {
    activity: Arc<Activity>,
    close: Arc<Notify>,
}

/// A connection's registration, which is removed on drop.
pub(super) struct ConnectionSlot<'a> {
    connections: &'a Connections,
    id: u64,
    pub(super) activity: Arc<Activity>,
    close: Arc<Notify>,
}

impl Connections {
    /// Registers a new connection.
    pub(super) fn register(&self) -> ConnectionSlot<'_> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let activity = Arc::new(Activity::default());
        let close = Arc::new(Notify::new());

        let member = Member {
            activity: Arc::clone(&activity),
            close: Arc::clone(&close),
        };
        self.members.lock().insert(id, member);

        ConnectionSlot {
            connections: self,
            id,
            activity,
            close,
        }
    }

    /// Requests that one connection close if it has been idle for `idle_for`. Returns false if there is none.
    ///
    /// Connections that have never sent a request are always selected first, even if they are too new to close. Otherwise a
    /// client that keeps reconnecting could displace API servers that are briefly idle.
    pub(super) fn close_one_idle(&self, idle_for: Duration) -> bool {
        let now = Instant::now();
        let members = self.members.lock();

        let best_candidate = members
            .values()
            .filter_map(|member| Some((member.activity.idle_since()?, member)))
            .min_by_key(|(idle_since, member)| (member.activity.heads() > 0, *idle_since));
        let Some((idle_since, member)) = best_candidate else {
            return false;
        };
        if now.duration_since(idle_since) < idle_for {
            return false;
        }

        member.close.notify_one();
        true
    }
}

impl ConnectionSlot<'_> {
    /// Waits until this connection is selected for closing.
    pub(super) async fn close_requested(&self) {
        self.close.notified().await;
    }
}

impl Drop for ConnectionSlot<'_> {
    fn drop(&mut self) {
        self.connections.members.lock().remove(&self.id);
    }
}
