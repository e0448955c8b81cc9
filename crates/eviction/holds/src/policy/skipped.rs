//! The reasons that the default policy does not hold a job or a StatefulSet's member, each with its fix.

use super::HANDOVER_ANNOTATION;

// Listed in docs/reference/reasons.md as: Skipped jobs and members
/// The reason that the default policy does not hold a pod that no ReplicaSet controls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
pub enum Skipped {
    /// The pod or its StatefulSet has the annotation `belay.dev/handover: "Off"`, or an invalid value.
    OptedOut,
    /// `evictionHold.defaultPolicy.exclude` selects the pod or its StatefulSet.
    Excluded,
    /// A busy rule selects the pod, so the default policy does not apply. Check that rule with `belay explain pod`.
    BusyRule,
    /// The StatefulSet has one member, whose replacement cannot start until it is gone. Run several members.
    SingleMember,
    /// Too few other members of the StatefulSet are available, and they make no progress. Check why, and whether they
    /// can run on another node.
    MembersUnavailable,
    /// No controller recreates the pod. Use a Deployment.
    NoOwner,
    /// The pod's controller is of a kind for which Belay cannot start a second pod. Run several pods with a
    /// PodDisruptionBudget.
    UnsupportedOwner,

    /// `evictionHold.defaultPolicy.jobWait` is 0.
    JobWaitDisabled,
    /// `belay drain` cordoned the node. It waits for jobs itself, and evicts only those whose interruption was accepted.
    Accepted,
    /// The job's pod has the annotation `cluster-autoscaler.kubernetes.io/safe-to-evict: "true"`.
    SafeToEvict,
    /// The pod is known not to end, like that of a virtual machine.
    Server,
    /// The pod waits for jobs, like a GitHub Actions runner, and could accept one during a hold. Enable the preset that
    /// the warning names.
    ///
    /// Contains that preset, if there is one.
    Worker(Option<&'static str>),
    /// The pod has run 15 times as long as the wait, so it is probably a server. If it is a job, raise
    /// `evictionHold.defaultPolicy.jobWait`, or add a busy rule.
    LongRunning,
    /// The job's containers crash, or have not started within a minute.
    NotRunning,
    /// A pod that was evicted has been unschedulable for 15 seconds, and may need the node back. Add capacity before
    /// the drain, or add a busy rule for the job.
    NodeNeeded,
}

impl Skipped {
    pub fn reason(self) -> &'static str {
        self.into()
    }

    /// Returns whether the user of the eviction client gets a warning. The other reasons are a choice, or lose nothing.
    pub fn needs_warning(self) -> bool {
        matches!(
            self,
            Self::SingleMember
                | Self::MembersUnavailable
                | Self::Worker(_)
                | Self::LongRunning
                | Self::NodeNeeded
        )
    }

    /// Describes the problem and, if it needs one, the fix.
    pub fn advice(self) -> String {
        let advice = match self {
            Self::OptedOut => {
                return format!(
                    "the annotation {HANDOVER_ANNOTATION} of the workload or its pod is Off, or invalid"
                );
            }
            Self::Worker(Some(preset)) => {
                return format!(
                    "the pod waits for jobs, and could accept one during a hold; to protect its jobs, set \
                     busyHints.enabled, and add {preset} to busyHints.presets"
                );
            }
            Self::Worker(None) => {
                "the pod waits for jobs, and could accept one during a hold; to protect its jobs, add a busy rule"
            }
            Self::Excluded => "evictionHold.defaultPolicy.exclude selects the workload",
            Self::BusyRule => {
                "a busy rule selects the pod, and did not hold it; check that rule with `belay explain pod`"
            }
            Self::SingleMember => {
                "the replacement of its only member cannot start until that pod is gone; run several members, or \
                 accept the restart"
            }
            Self::MembersUnavailable => {
                "too few other members are available, and they make no progress; check why, and whether they can run \
                 on another node"
            }
            Self::NoOwner => "no controller recreates the pod; use a Deployment",
            Self::UnsupportedOwner => {
                "Belay cannot start a second pod for this kind of controller; run several pods with a \
                 PodDisruptionBudget"
            }
            Self::Accepted => "belay drain was allowed to interrupt the job",
            Self::JobWaitDisabled => "evictionHold.defaultPolicy.jobWait is 0",
            Self::SafeToEvict => "the pod has the annotation safe-to-evict: \"true\"",
            Self::Server => "the pod is known not to end",
            Self::LongRunning => {
                "the pod has run so long that it is treated as a server; if it is a job, raise \
                 evictionHold.defaultPolicy.jobWait, or add a busy rule"
            }
            Self::NotRunning => "the pod's containers crash, or have not started",
            Self::NodeNeeded => {
                "a pod that was evicted is unschedulable until a drained node returns; add capacity, drain one node \
                 at a time, or add a busy rule for the job"
            }
        };
        advice.to_owned()
    }
}
