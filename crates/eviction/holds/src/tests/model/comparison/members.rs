//! Simulates a StatefulSet with the policy `OrderedReady` (`pkg/controller/statefulset`, `processReplica`).

const STARTUP: i64 = 10;
const SHUTDOWN: i64 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Member {
    Missing,
    Unschedulable { since: i64 },
    Running { node: &'static str, ready_at: i64 },
    Terminating { node: &'static str, gone_at: i64 },
}

impl Member {
    pub(super) fn bound(node: &'static str, time: i64) -> Self {
        Self::Running {
            node,
            ready_at: time + STARTUP,
        }
    }

    pub(super) fn node(self) -> Option<&'static str> {
        match self {
            Self::Running { node, .. } | Self::Terminating { node, .. } => Some(node),
            Self::Missing | Self::Unschedulable { .. } => None,
        }
    }

    pub(super) fn is_ready(self, time: i64) -> bool {
        matches!(self, Self::Running { ready_at, .. } if ready_at <= time)
    }

    pub(super) fn evict(&mut self, time: i64) {
        if let Self::Running { node, .. } = *self {
            *self = Self::Terminating {
                node,
                gone_at: time + SHUTDOWN,
            };
        }
    }
}

/// Removes the members that have stopped.
pub(super) fn remove_stopped(members: &mut [Member], time: i64) {
    for member in members {
        if matches!(*member, Member::Terminating { gone_at, .. } if gone_at <= time) {
            *member = Member::Missing;
        }
    }
}

/// Creates the next missing member, if all members before it are ready.
pub(super) fn create_next(members: &mut [Member], time: i64) {
    let next = members.iter_mut().find(|member| !member.is_ready(time));
    if let Some(member @ Member::Missing) = next {
        *member = Member::Unschedulable { since: time };
    }
}
