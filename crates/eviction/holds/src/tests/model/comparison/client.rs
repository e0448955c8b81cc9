//! Simulates an eviction client that drains one node.

use super::drain::Drain;
use super::scenario::Client;

/// How long a drained node needs to return.
const REBOOT: i64 = 60;

#[derive(Clone, Copy, Debug)]
pub(super) struct NodeDrain {
    pub(super) node: &'static str,
    pub(super) client: Client,
    pub(super) started_at: i64,
    pub(super) state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Evicting,
    Drained { at: i64 },
    Failed,
}

impl NodeDrain {
    pub(super) fn start(node: &'static str, client: Client, time: i64) -> Self {
        Self {
            node,
            client,
            started_at: time,
            state: State::Evicting,
        }
    }

    /// Runs the client for one second.
    pub(super) fn step(&mut self, drain: &mut Drain<'_>) {
        match self.state {
            State::Evicting => self.state = self.evict(drain),
            State::Drained { at } if drain.time == at + REBOOT && !self.client.is_autoscaler() => {
                drain.uncordon(self.node);
            }
            State::Drained { .. } | State::Failed => {}
        }
    }

    fn evict(self, drain: &mut Drain<'_>) -> State {
        let time = drain.time;
        if drain.pods_on(self.node) == 0 {
            return State::Drained { at: time };
        }

        let elapsed = time - self.started_at;
        let running = drain.running_pods_on(self.node);
        let is_limited = !running.is_empty() || self.client != Client::ClusterAutoscaler;
        if is_limited && self.client.timeout().is_some_and(|limit| elapsed >= limit) {
            return State::Failed;
        }
        if elapsed % self.client.retry_interval() != 0 {
            return State::Evicting;
        }

        drain.evict_members(self.node);
        for uid in running {
            let is_evicted = drain.evict(&uid, self.client.user());
            if !is_evicted && self.client == Client::Ansible {
                return State::Failed;
            }
        }
        State::Evicting
    }
}
