//! The handover settings of a workload.
//!
//! # Method reasons
//!
//! - `Specified`: The policy or the annotation specifies the method.
//! - `Preferred`: `Auto` uses Detach, its first choice.
//! - `ReplicaCount`: Detach is disabled or cannot work, so `Auto` uses Restart for one replica, and Scale for more.
//! - `WriteRejected`: The API server rejected the dry run of the method that `Auto` prefers.

use super::unsupported::Unsupported;
use crate::view::TemplateView;
use crate::view::hold::Mode;
use jiff::SignedDuration;

/// The default maximum duration of a hold. Equals a Deployment's default `progressDeadlineSeconds`, after which
/// Kubernetes also treats a rollout as failed.
pub const DEFAULT_READINESS_DEADLINE_SECONDS: u32 = 600;

/// The most of `minReadySeconds` that the default policy waits for. That value paces a rollout, and many eviction clients
/// give up after a few minutes.
pub const MAX_MIN_READY_SECONDS: i32 = 30;

/// The default `surgeReplicas`. One surge pod is enough to replace any number of held pods, one at a time.
pub const DEFAULT_SURGE_REPLICAS: i32 = 1;

/// The default `maxDetachedPods`. It covers the pods that a workload usually has on one node.
pub const DEFAULT_MAX_DETACHED_PODS: i32 = 10;

/// The default `preStopSeconds` of a workload that has opted in. In measurements, proxies stopped sending requests to a
/// deleted pod within 3 seconds.
const DEFAULT_PRE_STOP_SECONDS: u32 = 5;

/// Who requested a workload's handovers. The less its owner knows of them, the less they may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    /// The workload's own annotation, or a policy's `targetRef`.
    Owner,
    /// A policy's `selector`, or the user of `belay drain`.
    Group,
    /// The default policy. See [`crate::handover::default_policy`].
    Default,
}

/// The handover settings of a workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `handover`. For `Auto`, [`super::protection`] sets the method that suits the workload.
    pub mode: Mode,
    /// `handover` is `Auto`.
    pub is_auto: bool,
    /// Why `Auto` did not choose by the replica count.
    pub auto_reason: Option<AutoReason>,
    /// `trigger`.
    pub trigger: Trigger,
    /// `surgeReplicas`: the maximum number of pods that a [`Mode::Scale`] handover adds.
    pub surge_replicas: i32,
    /// `maxDetachedPods`: the maximum number of pods that a [`Mode::Detach`] handover replaces concurrently.
    pub max_detached_pods: i32,
    /// `readinessDeadlineSeconds`: the timeout of a hold. With Scale and Detach, it counts from the pod's turn.
    pub readiness_deadline_seconds: u32,
    /// `onFailure`.
    pub on_failure: OnFailure,
    /// `onBlocked`.
    pub on_blocked: OnBlocked,
    /// `fieldManager`: the field manager for writes to the pod template, the replica count and `minReadySeconds`.
    /// `None` uses Belay's default.
    pub field_manager: Option<String>,
    /// `ignoreEvictors`: users whose evictions are never held for a handover. A trailing `*` matches a prefix.
    pub ignore_evictors: Vec<String>,
    /// `nonRetryingManagers`: the field managers whose cordon shows a client that gives up at the first denial.
    pub non_retrying_managers: Vec<String>,
    /// The methods that the Helm values disable. No policy can override this.
    pub disabled: Vec<Mode>,
    /// `preStopSeconds`, if the user has set it. See [`Self::sleep_seconds`].
    pub pre_stop_seconds: Option<u32>,
    /// `jobWait` of the default policy, if the user has set it.
    pub job_wait: Option<SignedDuration>,
    pub consent: Consent,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            mode: Mode::Restart,
            is_auto: false,
            auto_reason: None,
            trigger: Trigger::OnEviction,
            surge_replicas: DEFAULT_SURGE_REPLICAS,
            max_detached_pods: DEFAULT_MAX_DETACHED_PODS,
            readiness_deadline_seconds: DEFAULT_READINESS_DEADLINE_SECONDS,
            on_failure: OnFailure::Release,
            on_blocked: OnBlocked::Release,
            field_manager: None,
            ignore_evictors: Vec::new(),
            non_retrying_managers: Vec::new(),
            disabled: Vec::new(),
            pre_stop_seconds: None,
            job_wait: None,
            consent: Consent::Owner,
        }
    }
}

impl Settings {
    /// Returns whether the controller has permission to label held pods. The chart grants it with Scale or Detach.
    pub fn can_mark_pods(&self) -> bool {
        !(self.disabled.contains(&Mode::Scale) && self.disabled.contains(&Mode::Detach))
    }

    /// Returns whether the controller has permission to evict held pods. The chart grants it with Detach.
    pub fn can_evict_pods(&self) -> bool {
        !self.disabled.contains(&Mode::Detach)
    }

    /// Returns whether the default policy protects the workload.
    pub fn is_default_policy(&self) -> bool {
        self.consent == Consent::Default
    }

    /// Returns the `preStop` sleep that new pods get, or 0. A sleep also slows down rollouts and deletions, so the default
    /// policy adds one only on request.
    pub fn sleep_seconds(&self) -> u32 {
        match self.pre_stop_seconds {
            Some(seconds) => seconds,
            None if self.is_default_policy() => 0,
            None => DEFAULT_PRE_STOP_SECONDS,
        }
    }

    /// Returns the properties of a workload's pods when they are drained. The default policy hands over only the last
    /// pod, so other replicas stop as without Belay.
    pub fn in_drain(&self, template: TemplateView, replicas: i32) -> TemplateView {
        if self.is_default_policy() && replicas > 1 {
            return template;
        }
        template.handed_over_by(self.mode)
    }

    /// Returns whether a second method follows a rejected dry run. The default policy does not write to a
    /// Deployment instead of its pod.
    pub fn may_fall_back(&self) -> bool {
        self.is_auto && !self.is_default_policy()
    }

    /// Returns why the method was chosen, as the value of an EvictionHold's `status.methodReason`.
    pub fn method_reason(&self) -> &'static str {
        match self.auto_reason {
            Some(reason) => reason.as_str(),
            None if self.is_auto => "ReplicaCount",
            None => "Specified",
        }
    }
}

/// Why `Auto` uses another method than the one that suits the replica count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoReason {
    /// Detach is the first choice.
    Preferred,
    /// That method cannot hand the workload over.
    Unsupported(Unsupported),
    /// The API server rejected the dry run of the first method.
    WriteRejected,
}

impl AutoReason {
    /// Returns the value of `status.methodReason`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Preferred => "Preferred",
            Self::Unsupported(unsupported) => unsupported.reason(),
            Self::WriteRejected => "WriteRejected",
        }
    }

    /// Returns a clause that follows "because".
    pub fn describe(self) -> String {
        match self {
            Self::Preferred => "that method does not modify the Deployment".to_owned(),
            Self::Unsupported(unsupported) => {
                format!(
                    "the method for its replica count cannot work: {}",
                    unsupported.reason()
                )
            }
            Self::WriteRejected => "the API server rejected the first method's write".to_owned(),
        }
    }
}

/// The event that starts a handover.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trigger {
    /// The pod's eviction is requested.
    #[default]
    OnEviction,
    /// The pod's node is about to be removed or the pod's eviction is requested, whichever happens first.
    OnNodeRemoval,
}

/// The action to take if the replacement pod is not available by the deadline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnFailure {
    /// Release the held pod without modifying the pod template.
    #[default]
    Release,
    /// Revert the pod template once, and release the held pod.
    RollBack,
}

/// The action to take if waiting cannot make a replacement pod available.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnBlocked {
    /// Release the held pod before its deadline.
    #[default]
    Release,
    /// Hold the pod until its deadline.
    Wait,
}

/// Returns whether a user name matches any of the patterns. A trailing `*` matches a prefix.
pub fn evictor_matches(patterns: &[String], user: &str) -> bool {
    patterns
        .iter()
        .any(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => user.starts_with(prefix),
            None => pattern == user,
        })
}
