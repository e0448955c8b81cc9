//! The words of a hold that waits for a handover.

use jiff::Timestamp;

use super::scale::Awaited;
use super::situation::{Replacement, Situation, Workload};
use crate::answer::Held;
use crate::view::{DeploymentView, PodView, Strategy};

impl Held {
    /// Words a hold; `situation` is anything but served.
    pub fn new(
        deployment: &DeploymentView,
        victim: &PodView,
        situation: &Situation<'_>,
        deadline: Timestamp,
        now: Timestamp,
    ) -> Self {
        let name = &deployment.name;
        let (reason, awaited) = match situation {
            Situation::Served { by } => ("ReplacementAvailable", format!("replacement {} is available", by.name)),
            Situation::Unobserved => {
                ("RolloutNotObserved", format!("the newest spec of Deployment {name} is not yet rolled out"))
            }
            Situation::Rolling(replacement) => {
                (replacement.reason(), replacement.describe(deployment.min_ready_seconds))
            }
            Situation::Settling => {
                ("ReleaseUnderWay", format!("a rollout of Deployment {name} is under way and must complete first"))
            }
            Situation::Steady => match deployment.strategy {
                Strategy::Recreate => (
                    "AwaitingRestart",
                    format!("Deployment {name} is about to be restarted (strategy Recreate), which terminates it"),
                ),
                Strategy::RollingUpdate { .. } => {
                    ("AwaitingRestart", format!("Deployment {name} is about to be restarted to replace it"))
                }
            },
        };
        let comes_at = match situation {
            Situation::Rolling(Replacement::AvailableAt(_, at)) => Some(*at),
            _ => None,
        };
        Self::with_message(victim, reason, awaited, comes_at, deadline, now)
    }

    /// Words a hold of a victim that waits for a stand-in (Scale).
    pub fn awaiting_stand_in(
        workload: &Workload<'_>,
        victim: &PodView,
        awaited: &Awaited<'_>,
        deadline: Timestamp,
        now: Timestamp,
    ) -> Self {
        Self::with_message(victim, awaited.reason(), awaited.describe(workload), awaited.comes_at(), deadline, now)
    }
}
