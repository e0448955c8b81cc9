//! What an eviction is answered, and the words for it.
//!
//! The reason of an answer is a metric label and an Event reason, so it is a stable word. The message is for the
//! person at the drainer: it says what is awaited, and until when at the latest.

use jiff::{SignedDuration, Timestamp};

use crate::policy::Unsupported;
use crate::view::PodView;

/// The answer to an eviction request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The eviction may go on (a PodDisruptionBudget may still refuse it).
    Allow(Allowed),
    /// It is refused for now; the drainer asks again.
    Hold(Held),
}

impl Answer {
    /// The hold, if it is one.
    pub fn held(&self) -> Option<&Held> {
        match self {
            Self::Hold(held) => Some(held),
            Self::Allow(_) => None,
        }
    }

    /// The reason, as a metric label.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Allow(allowed) => allowed.reason(),
            Self::Hold(held) => held.reason,
        }
    }
}

/// Why an eviction is let through.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Allowed {
    /// Nothing will be evicted; what a real request would meet.
    DryRun(Box<Answer>),
    /// The namespace is excluded: Belay's own, `kube-system`, or by configuration.
    ExcludedNamespace,
    /// The caches are not filled yet: fail open.
    NotSynced,
    /// No such pod is known.
    UnknownPod,
    /// The client meant another pod of that name.
    UidMismatch,
    /// The pod is being deleted already.
    Terminating,
    /// The pod has ended.
    Finished,
    /// The pod has not started.
    Pending,
    /// The pod is not ready: it serves nobody.
    NotReady,
    /// No Deployment of Belay's concern stands behind the pod.
    NotProtected,
    /// The annotation of its workload does not protect it, and why.
    InvalidOptIn(String),
    /// Who asks is ignored by configuration or policy.
    IgnoredEvictor,
    /// The Deployment cannot be handed over by a restart now.
    Unsupported(Unsupported),
    /// The controller is scaled to zero: nobody would make a replacement.
    NoController,
    /// The hold was released before.
    Released,
    /// The same, without a replacement, and why.
    ReleasedUnreplaced(String),
    /// The deadline has passed.
    DeadlinePassed,
    /// The hold could not be recorded; without a record it has no bound that survives restarts.
    NotRecorded,
    /// The replacement serves.
    ReplacementAvailable {
        /// Its name.
        replacement: String,
    },
    /// Somebody put the template back twice: no replacement is coming.
    Reverted,
    /// It is governed by a busy rule, and idle.
    Idle,
}

impl Allowed {
    /// The reason, as a metric label.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::DryRun(_) => "DryRun",
            Self::ExcludedNamespace => "ExcludedNamespace",
            Self::NotSynced => "NotSynced",
            Self::UnknownPod => "UnknownPod",
            Self::UidMismatch => "UidMismatch",
            Self::Terminating => "Terminating",
            Self::Finished => "Finished",
            Self::Pending => "Pending",
            Self::NotReady => "NotReady",
            Self::NotProtected | Self::InvalidOptIn(_) => "NotProtected",
            Self::IgnoredEvictor => "IgnoredEvictor",
            Self::Unsupported(unsupported) => unsupported.reason(),
            Self::NoController => "NoController",
            Self::Released | Self::ReleasedUnreplaced(_) => "Released",
            Self::DeadlinePassed => "DeadlinePassed",
            Self::NotRecorded => "NotRecorded",
            Self::ReplacementAvailable { .. } => "ReplacementAvailable",
            Self::Reverted => "Reverted",
            Self::Idle => "Idle",
        }
    }

    /// A warning that the client prints with the answer, where the person should know something.
    ///
    /// A terminating or finished pod, or one of no concern, needs no word.
    pub fn warning(&self) -> Option<String> {
        match self {
            Self::DryRun(real) => match &**real {
                Answer::Hold(held) => {
                    Some(format!("belay: dry run: the eviction of {} would be held: {}", held.victim, held.awaited))
                }
                Answer::Allow(allowed) => {
                    let released = (*allowed == Self::Released).then(|| "it was released in this drain".to_owned());
                    let why = allowed.why_unprotected().or(released)?;
                    Some(format!("belay: dry run: this eviction would pass unheld ({}): {why}", allowed.reason()))
                }
            },
            Self::Unsupported(why) => Some(format!("belay: not protected ({}): {}", why.reason(), why.advice())),
            _ => self.why_unprotected().map(|why| format!("belay: {why}")),
        }
    }

    /// Why a pod passes that somebody meant to protect.
    fn why_unprotected(&self) -> Option<String> {
        let why = match self {
            Self::Unsupported(unsupported) => return Some(unsupported.advice()),
            Self::InvalidOptIn(why) | Self::ReleasedUnreplaced(why) => why,
            Self::NotSynced => "not ready yet, eviction let through unprotected",
            Self::NoController => {
                "Belay's controller is scaled to zero, so nobody would make a replacement; eviction let through unprotected"
            }
            Self::DeadlinePassed => "released after its deadline; what it was held for has not come",
            Self::NotRecorded => {
                "the hold could not be recorded, eviction let through; see the webhook's log for the missing right or \
                 the failing API server"
            }
            Self::Reverted => {
                "somebody put the pod template back twice while the replacement was coming; eviction let through"
            }
            _ => return None,
        };
        Some(why.to_owned())
    }
}

/// A hold, as told to the drainer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// Name of the victim.
    pub victim: String,
    /// A stable word for what is awaited.
    pub reason: &'static str,
    /// What is awaited, in words.
    pub awaited: String,
    /// The whole message.
    pub message: String,
    /// The victim is released then, at the latest.
    pub deadline: Timestamp,
    /// `details.retryAfterSeconds`. Clients that see it sleep and ask again inside one call, up to ten times,
    /// without telling the person anything (client-go `rest/with_retry.go`). So it is set only when the release
    /// is so near that the drainer's own five seconds would be the longer wait.
    pub retry_after_seconds: Option<i32>,
}

/// A replacement that is available within this time is waited for inside the client's call: three silent
/// one-second retries are still shorter than kubectl's five-second pause.
const RELEASE_IS_NEAR: SignedDuration = SignedDuration::from_secs(3);

/// A moment for people: the time of day, with the date where that is not within a day from now.
pub fn format_time(at: Timestamp, now: Timestamp) -> String {
    let near = at.duration_since(now).abs() < SignedDuration::from_hours(24);
    at.strftime(if near { "%H:%M:%SZ" } else { "%Y-%m-%d %H:%M:%SZ" }).to_string()
}

impl Held {
    /// The same hold, where the restart or the surge that it waits for cannot be made: the workload has stopped being one
    /// that can be handed over, or the API server refuses it, which `refusal` tells.
    #[must_use]
    pub fn with_blocker(
        self,
        victim: &PodView,
        unsupported: Option<Unsupported>,
        refusal: Option<&str>,
        now: Timestamp,
    ) -> Self {
        let (reason, awaited) = match (self.reason, unsupported, refusal) {
            ("AwaitingRestart" | "AwaitingSurge", Some(why), _)
            | ("RolloutNotObserved", Some(why @ Unsupported::Paused), _) => ("HandoverBlocked", why.advice()),
            ("AwaitingRestart" | "AwaitingSurge", None, Some(refusal)) => (self.reason, refusal.to_owned()),
            _ => return self,
        };
        Self::with_message(victim, reason, awaited, None, self.deadline, now)
    }

    /// Words a hold of a pod that the cache has not seen as it is.
    pub fn unseen(victim: &PodView, deadline: Timestamp, now: Timestamp) -> Self {
        let awaited = "it has just been made or become ready, and this replica is about to see it".to_owned();
        Self::with_message(victim, "NotSeenYet", awaited, None, deadline, now)
    }

    pub(crate) fn with_message(
        victim: &PodView,
        reason: &'static str,
        awaited: String,
        comes_at: Option<Timestamp>,
        deadline: Timestamp,
        now: Timestamp,
    ) -> Self {
        let is_near = comes_at.is_some_and(|at| at.duration_since(now) <= RELEASE_IS_NEAR);
        let message = format!(
            "belay: holding {}: {awaited}; released by {} at the latest",
            victim.name,
            format_time(deadline, now)
        );
        Self {
            victim: victim.name.to_string(),
            reason,
            awaited,
            message,
            deadline,
            retry_after_seconds: is_near.then_some(1),
        }
    }
}
