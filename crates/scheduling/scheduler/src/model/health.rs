//! What is wrong with a node, and since when.

use jiff::{SignedDuration, Timestamp};

use super::{Cluster, Node};

/// A node that is still starting after this long needs attention. Karpenter gives a node 15 minutes to register
/// (`pkg/controllers/nodeclaim/lifecycle/liveness.go`).
const STUCK_STARTING_AFTER: SignedDuration = SignedDuration::from_mins(15);

/// A node that is still being deleted after this long needs attention. Most drains end within an hour.
const STUCK_DELETING_AFTER: SignedDuration = SignedDuration::from_hours(1);

impl Node {
    pub fn is_stuck_deleting(&self, now: Timestamp) -> bool {
        self.health
            .deleted_at
            .is_some_and(|at| now.duration_since(at) > STUCK_DELETING_AFTER)
    }

    pub fn is_stuck_starting(&self, now: Timestamp) -> bool {
        !self.is_initialized
            && !self.health.is_rebooting
            && self
                .created
                .is_some_and(|at| now.duration_since(at) > STUCK_STARTING_AFTER)
    }
}

impl Cluster {
    /// Describes a node's abnormal state, as text that follows the node's name, such as
    /// `has been NotReady since 2026-12-20 08:00 UTC`.
    pub fn abnormal_state(&self, node: &Node) -> Option<String> {
        let health = &node.health;
        let state = if node.is_stuck_deleting(self.now) {
            format!("has been stuck deleting{}", since(health.deleted_at))
        } else if node.is_deleting {
            "is already being removed".to_owned()
        } else if health.is_rebooting {
            "is rebooting".to_owned()
        } else if node.is_stuck_starting(self.now) {
            let cause = self.why_not_initialized(node);
            format!("has not initialized{}{cause}", since(node.created))
        } else if !node.is_initialized {
            "is not initialized".to_owned()
        } else if health.is_not_ready {
            format!("has been NotReady{}", since(health.ready_changed_at))
        } else {
            return None;
        };
        Some(state)
    }

    /// Returns a clause with a leading comma, or nothing if the cause is unknown.
    fn why_not_initialized(&self, node: &Node) -> String {
        match node.health.startup_taint {
            Some(taint) => format!(
                ", because it still has the startup taint {}",
                self.text(taint)
            ),
            None if node.health.is_not_ready => ", because it is NotReady".to_owned(),
            None => String::new(),
        }
    }
}

fn since(time: Option<Timestamp>) -> String {
    time.map_or(String::new(), |time| format!(" since {}", utc(time)))
}

/// Formats a time. Messages never contain an age, because the controller would rewrite its plan as the age grows.
pub fn utc(time: Timestamp) -> String {
    time.strftime("%Y-%m-%d %H:%M UTC").to_string()
}
