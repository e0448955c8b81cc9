//! What is wrong with a node, and since when.

use jiff::{SignedDuration, Timestamp};

/// A node that is still starting or being deleted after this long needs attention. Karpenter gives a node 15 minutes
/// to register (`pkg/controllers/nodeclaim/lifecycle/liveness.go`), and most drains end within an hour.
const STUCK_STARTING_AFTER: SignedDuration = SignedDuration::from_mins(15);
const STUCK_DELETING_AFTER: SignedDuration = SignedDuration::from_hours(1);

impl super::Node {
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

impl super::Cluster {
    /// Returns a predicate that describes a node's abnormal state, such as `has been NotReady since 2026-12-20 08:00 UTC`.
    pub fn abnormal_state(&self, node: &super::Node) -> Option<String> {
        let since = |time: Option<Timestamp>| {
            time.map_or(String::new(), |time| format!(" since {}", utc(time)))
        };
        if node.is_stuck_deleting(self.now) {
            Some(format!(
                "has been stuck deleting{}",
                since(node.health.deleted_at)
            ))
        } else if node.is_deleting {
            Some("is already being removed".to_owned())
        } else if node.health.is_rebooting {
            Some("is rebooting".to_owned())
        } else if node.is_stuck_starting(self.now) {
            let cause = match node.health.startup_taint {
                Some(taint) => format!(
                    ", because it still has the startup taint {}",
                    self.text(taint)
                ),
                None if node.health.is_not_ready => ", because it is NotReady".to_owned(),
                None => String::new(),
            };
            Some(format!("has not initialized{}{cause}", since(node.created)))
        } else if !node.is_initialized {
            Some("is not initialized".to_owned())
        } else if node.health.is_not_ready {
            Some(format!(
                "has been NotReady{}",
                since(node.health.ready_changed_at)
            ))
        } else {
            None
        }
    }
}

/// Formats a time. Messages never contain an age, because the controller would rewrite its plan as the age grows.
pub fn utc(time: Timestamp) -> String {
    time.strftime("%Y-%m-%d %H:%M UTC").to_string()
}
