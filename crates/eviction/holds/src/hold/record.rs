//! The completed EvictionHold of an eviction that Belay did not hold, although it took a workload down or killed a job.

use super::unprotected::{Loss, PodRemoval};
use crate::action::Action;
use crate::answer::{Allowed, Answer};
use crate::policy::Skipped;
use crate::view::hold::{HoldReason, HoldSpec, HoldStatus, Outcome, WorkloadRef};

/// Why a pod was not held.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unheld {
    pub reason: &'static str,
    /// The cause and, if there is one, the fix.
    pub advice: String,
}

impl Unheld {
    /// Explains the response that the webhook would give to the pod's eviction.
    pub fn from_answer(answer: &Answer) -> Self {
        let advice = match answer {
            Answer::Allow(Allowed::DeadlinePassed) => Some(
                "the node's notice period, or the wait that its jobs share, left no time for a hold".to_owned(),
            ),
            Answer::Allow(Allowed::LeftToBudget) => Some(
                "a PodDisruptionBudget selects the pod, and allowed the eviction; make that budget stricter".to_owned(),
            ),
            Answer::Allow(Allowed::Unsupported(why, _)) => Some(why.advice()),
            Answer::Allow(Allowed::Skipped(why, _)) => Some(why.advice()),
            Answer::Allow(allowed) => allowed.why_unprotected(),
            Answer::Hold(_) => None,
        };

        match advice {
            Some(advice) => Self { reason: answer.reason(), advice },
            None => Self {
                reason: "NotHeld",
                advice: "either the eviction client gets no holds, or the API server did not reach the webhook; check \
                         ignoreEvictors, and run `belay probe`".to_owned(),
            },
        }
    }
}

impl From<Skipped> for Unheld {
    fn from(why: Skipped) -> Self {
        Self {
            reason: why.reason(),
            advice: why.advice(),
        }
    }
}

/// Returns the write of the record. `workload` is empty if the pod has no controller.
pub fn write(removal: &PodRemoval, loss: Loss, workload: WorkloadRef, why: &Unheld) -> Action {
    let pod = &removal.pod;
    let subject = if workload.name.is_empty() {
        format!("Pod {}", pod.name)
    } else {
        format!("{} {}", workload.kind, workload.name)
    };
    let (reason, harm) = match loss {
        Loss::Job => (HoldReason::Busy, "was evicted before its end"),
        Loss::Majority => (
            HoldReason::Busy,
            "was left without a majority of ready members",
        ),
        Loss::LastPod => (HoldReason::Handover, "was left without a ready pod"),
    };

    let message = format!("{subject} {harm}: {}", why.advice);
    Action::RecordEviction {
        namespace: pod.namespace.to_string(),
        spec: HoldSpec {
            workload,
            tainted_by: removal.node_removal.as_ref().and_then(|it| it.tainted_by),
            ..HoldSpec::for_pod(reason, pod, removal.at, removal.at)
        },
        status: HoldStatus {
            reason: why.reason.to_owned(),
            ..HoldStatus::default().completed(Outcome::Unprotected, message, removal.at)
        },
    }
}
