//! Responses to eviction requests, and their messages.
//!
//! A response's reason is a metric label and an Event reason, so it must not change. The message is for the user of
//! the eviction client: it reports what the hold is waiting for, and the deadline.
//!
//! # Held evictions
//!
//! - `HandoverBlocked`: The workload became unsupported after the hold started, so Belay cannot start a replacement.
//!   The message reports the cause and the fix.
//! - `NotSeenYet`: The webhook's cache may be out of date: the pod, its policy or its node's cordon is new, or the API
//!   server did not confirm in time that the pod is not ready. Each replica holds the pod for at most 30 seconds,
//!   without an EvictionHold.

use jiff::{SignedDuration, Timestamp};

use crate::policy::{Skipped, Unsupported};
use crate::view::TemplateView;
use crate::view::hold::HoldSpec;

pub(crate) const NO_SCHEDULABLE_NODE: &str = "every node is cordoned, so no replacement pod can start; uncordon a node before the next drain";

/// The response to an eviction request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Belay allows the eviction. A PodDisruptionBudget can still deny it.
    Allow(Allowed),
    /// Belay denies the eviction for now, and the client is expected to retry.
    Hold(Held),
}

impl Answer {
    /// Returns the hold if the eviction is denied.
    pub fn held(&self) -> Option<&Held> {
        match self {
            Self::Hold(held) => Some(held),
            Self::Allow(_) => None,
        }
    }

    /// Returns the reason, which is used as a metric label.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Allow(allowed) => allowed.reason(),
            Self::Hold(held) => held.reason,
        }
    }
}

/// The response to an eviction request, and the state to store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision<M> {
    pub answer: Answer,
    /// The replica's new in-memory state for this pod, or `None` if it is unchanged.
    pub memory: Option<M>,
    /// The EvictionHold to create, if the cache has none for this drain. An earlier hold must be deleted first.
    pub record: Option<HoldSpec>,
}

impl<M> Decision<M> {
    /// Returns a decision that stores nothing.
    pub fn unstored(answer: Answer) -> Self {
        Self {
            answer,
            memory: None,
            record: None,
        }
    }

    pub fn allow(reason: Allowed) -> Self {
        Self::unstored(Answer::Allow(reason))
    }

    #[must_use]
    pub fn remembering(mut self, memory: M) -> Self {
        self.memory = Some(memory);
        self
    }

    /// Returns how the pod's hold was released, or `None` if the response is not a release.
    pub fn release(&self) -> Option<&Allowed> {
        match &self.answer {
            Answer::Allow(
                allowed @ (Allowed::Released | Allowed::DeadlinePassed | Allowed::NotRecorded),
            ) => Some(allowed),
            _ => None,
        }
    }
}

// Listed in docs/reference/reasons.md as: Allowed evictions
/// The reason an eviction is allowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Allowed {
    /// The request is a dry run, so Belay records and changes nothing.
    ///
    /// A warning reports if a real request would be held, or would be allowed although the workload is opted in.
    ///
    /// Contains the response that a real request would get.
    DryRun(Box<Answer>),
    /// The pod is in `kube-system`, in Belay's namespace, or in one of `evictionHold.excludedNamespaces`.
    ///
    /// A warning reports if its workload is opted in.
    ExcludedNamespace,
    /// The namespace is excluded, although the workload is opted in. Contains the explanation.
    ExcludedOptIn(String),
    /// The webhook replica's caches have not synced, so it fails open. Also used if Belay cannot watch the objects that
    /// busy rules read, and no policy protects the pod. If this persists, check `/readyz` and `belay_watch_failing`.
    ///
    /// Belay returns a warning.
    NotSynced,
    /// Belay does not know the pod. If the pod does not exist, the API server responds with 404.
    UnknownPod,
    /// The request's UID precondition refers to a different pod with the same name.
    UidMismatch,
    /// The pod is already being deleted.
    Terminating,
    /// The pod has succeeded or failed.
    Finished,
    /// The pod has no node, or it has not started and no busy rule holds it.
    Pending,
    /// The pod is not ready, so it serves no traffic. With the `Recreate` strategy, Belay still holds a running pod
    /// that is not ready, unless its node is unreachable.
    NotReady,
    /// The pod does not belong to a workload that is opted in. If you expected protection, run
    /// `kubectl describe handoverpolicy`.
    ///
    /// A warning reports an opt-in annotation that has no effect.
    NotProtected,
    /// The workload's opt-in annotation does not take effect. Contains the explanation.
    InvalidOptIn(String),
    /// The eviction client is in `ignoreEvictors` of the Helm values or the policy, or `evictionHold.ignoreRestarters`
    /// applies. The default policy also holds no eviction for a client that does not retry.
    IgnoredEvictor,
    /// The field manager of the node's cordon, which this contains, shows a client that does not retry.
    IgnoredCordon(Box<str>),
    /// The workload's current state does not support a handover.
    Unsupported(Unsupported, String),
    /// The default policy does not hold this job, or this member of a StatefulSet.
    Skipped(Skipped, String),
    /// The default policy holds evictions only on a node with a removal signal, such as a cordon.
    NoRemovalSignal,
    /// Under the default policy, a PodDisruptionBudget already protects the Deployment's last pod or the StatefulSet, and
    /// sets the pace.
    LeftToBudget,
    /// Under the default policy, the Deployment has an available pod on a node without a removal signal, or the
    /// StatefulSet has a majority on such nodes.
    OtherPodAvailable,
    /// Under the default policy, every node is cordoned, and no autoscaler is expected to add one.
    ///
    /// Belay returns a warning.
    NoSchedulableNode,
    /// The Deployment `belay-controller` is scaled to zero, so no handover can start. Scale the controller up.
    ///
    /// Belay returns a warning.
    NoController,
    /// The pod's hold was released earlier in this drain.
    ///
    /// If the handover failed, a warning reports why.
    Released,
    /// The hold was already released, without a replacement pod. Contains the explanation.
    ReleasedUnreplaced(String),
    /// The hold timed out before a replacement pod was available or the job finished. The EvictionHold's message shows
    /// what the hold was waiting for.
    ///
    /// Belay returns a warning.
    DeadlinePassed,
    /// Belay could not write the EvictionHold for 30 seconds. Check the webhook's log for a missing permission or an
    /// API server error.
    ///
    /// The deadline would not survive a webhook restart. Belay returns a warning.
    NotRecorded,
    /// Another pod of the newest revision is available on a node that is not being removed. Only `handover: Restart`
    /// reports this. The other methods report `Released`.
    ReplacementAvailable {
        /// The name of the replacement pod.
        replacement: String,
    },
    /// Another client reverted the pod template twice, so there will be no replacement pod. Check whether a GitOps tool
    /// removes the `belay.dev/restart` annotation.
    ///
    /// Belay returns a warning.
    Reverted,
    /// A busy rule selects the pod, the pod is idle or done, and no policy protects it.
    Idle,
}

impl Allowed {
    /// Returns the reason, which is used as a metric label.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::DryRun(_) => "DryRun",
            Self::ExcludedNamespace | Self::ExcludedOptIn(_) => "ExcludedNamespace",
            Self::NotSynced => "NotSynced",
            Self::UnknownPod => "UnknownPod",
            Self::UidMismatch => "UidMismatch",
            Self::Terminating => "Terminating",
            Self::Finished => "Finished",
            Self::Pending => "Pending",
            Self::NotReady => "NotReady",
            Self::NotProtected | Self::InvalidOptIn(_) => "NotProtected",
            Self::IgnoredEvictor | Self::IgnoredCordon(_) => "IgnoredEvictor",
            Self::Unsupported(why, _) => why.reason(),
            Self::Skipped(why, _) => why.reason(),
            Self::NoRemovalSignal => "NoRemovalSignal",
            Self::LeftToBudget => "LeftToBudget",
            Self::OtherPodAvailable => "OtherPodAvailable",
            Self::NoSchedulableNode => "NoSchedulableNode",
            Self::NoController => "NoController",
            Self::Released | Self::ReleasedUnreplaced(_) => "Released",
            Self::DeadlinePassed => "DeadlinePassed",
            Self::NotRecorded => "NotRecorded",
            Self::ReplacementAvailable { .. } => "ReplacementAvailable",
            Self::Reverted => "Reverted",
            Self::Idle => "Idle",
        }
    }

    /// Returns the admission warning that the client prints, if the user needs one.
    ///
    /// There is no warning for a pod that is terminating, finished or not opted in.
    pub fn warning(&self) -> Option<String> {
        self.explanation().map(|why| format!("belay: {why}"))
    }

    /// Returns the warning without the prefix that identifies Belay as its source.
    fn explanation(&self) -> Option<String> {
        match self {
            Self::DryRun(real) => match &**real {
                Answer::Hold(held) => Some(held.dry_run_explanation()),
                Answer::Allow(allowed) => allowed.dry_run_explanation(),
            },
            Self::Skipped(why, _) if !why.needs_warning() => None,
            Self::Unsupported(..) | Self::Skipped(..) => Some(format!(
                "not protected ({}): {}",
                self.reason(),
                self.why_unprotected()?
            )),
            _ => self.why_unprotected(),
        }
    }

    /// Explains to a dry run why a real request would be allowed, if the user could have expected a hold.
    fn dry_run_explanation(&self) -> Option<String> {
        let why = if *self == Self::Released {
            "Belay already held and released this pod during this drain, so the eviction is allowed"
                .to_owned()
        } else {
            self.why_unprotected()?
        };
        Some(format!(
            "dry run: eviction would not be held ({}): {why}",
            self.reason()
        ))
    }

    /// Explains why the eviction is allowed although the pod's protection did not apply or has failed. Returns `None`
    /// if the user needs no warning, as after a successful handover.
    pub fn why_unprotected(&self) -> Option<String> {
        let why = match self {
            Self::Unsupported(why, workload) => {
                return Some(format!("{workload}: {}", why.advice()));
            }
            Self::Skipped(why, workload) => {
                return Some(format!("{workload}: {}", why.advice()));
            }
            Self::InvalidOptIn(why) | Self::ExcludedOptIn(why) | Self::ReleasedUnreplaced(why) => {
                why
            }
            Self::IgnoredCordon(manager) => {
                return Some(format!(
                    "the node was cordoned by {manager}, a client that is assumed not to retry a denied eviction; to get \
                     holds, make it retry, and remove it from the Helm value \
                     evictionHold.defaultPolicy.nonRetryingManagers"
                ));
            }
            Self::NoSchedulableNode => NO_SCHEDULABLE_NODE,
            Self::NotSynced => {
                "the webhook's cache has not synced yet; the eviction is allowed without protection"
            }
            Self::NoController => {
                "Belay's controller is scaled to zero and cannot start a replacement pod; the eviction is allowed \
                 without protection"
            }
            Self::DeadlinePassed => {
                "the hold timed out before the pod was replaced or finished its work; the eviction is allowed. \
                 Check the workload's Events for the cause"
            }
            Self::NotRecorded => {
                "the hold could not be recorded as an EvictionHold; the eviction is allowed. Check the webhook's log \
                 for missing permissions or API server errors"
            }
            Self::Reverted => {
                "the pod template was reverted twice during the handover; the eviction is allowed. Check whether a \
                 GitOps tool removes the belay.dev/restart annotation"
            }
            _ => return None,
        };
        Some(why.to_owned())
    }
}

/// A denied eviction, as reported to the eviction client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// The name of the held pod.
    pub victim: String,
    /// A stable identifier for what the hold is waiting for.
    pub reason: &'static str,
    /// A description of what the hold is waiting for.
    pub awaited: String,
    /// The complete denial message.
    pub message: String,
    /// The latest time at which the hold is released.
    pub deadline: Timestamp,
    /// `details.retryAfterSeconds`. Clients that receive it sleep and retry up to ten times within one call, without
    /// printing anything (client-go `rest/with_retry.go`). It is therefore set only if the release is expected before
    /// the client's own five-second retry.
    pub retry_after_seconds: Option<i32>,
    /// The workload's pod template, if the pod is held for a handover.
    pub template: Option<TemplateView>,
}

/// The API server checks PodDisruptionBudgets in a dry run, but a handover removes the pod without an eviction.
const BUDGET_NOTE: &str =
    "a PodDisruptionBudget usually does not block the handover, even if it fails this dry run";

/// Formats a time for messages. Includes the date only if the time is at least a day from `now`.
pub fn format_time(time: Timestamp, now: Timestamp) -> String {
    let is_near = time.duration_since(now).abs() < SignedDuration::from_hours(24);
    let format = if is_near {
        "%H:%M:%SZ"
    } else {
        "%Y-%m-%d %H:%M:%SZ"
    };
    time.strftime(format).to_string()
}

impl Held {
    /// Builds a denial.
    pub fn new(
        victim: &str,
        reason: &'static str,
        awaited: String,
        deadline: Timestamp,
        now: Timestamp,
    ) -> Self {
        let until = format_time(deadline, now);
        Self {
            victim: victim.to_owned(),
            reason,
            message: format!(
                "belay: holding {victim}: {awaited}; released by {until} at the latest"
            ),
            awaited,
            deadline,
            retry_after_seconds: None,
            template: None,
        }
    }

    /// Explains to a dry run that a real request would be held, with notes about the handover.
    fn dry_run_explanation(&self) -> String {
        let mut parts = vec![format!(
            "dry run: the eviction of {} would be held: {}",
            self.victim, self.awaited
        )];
        if let Some(template) = self.template {
            parts.push(BUDGET_NOTE.to_owned());
            parts.extend(template.warnings("the pod"));
        }
        parts.join(". Note: ")
    }
}
