//! The properties of a finding that decide its position and its place in a summary.

/// How much a finding matters among those of its severity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Impact {
    pub harm: Harm,
    pub course: Course,
    /// The longest time with too few ready pods. 0 if the finding is not about downtime, or if that never ends.
    pub seconds: u64,
    /// How often the simulated drains cause that downtime.
    pub times: u32,
    /// The sum of those downtimes.
    pub total_seconds: u64,
    /// The outage lasts until a drained node returns, so a longer maintenance lengthens it.
    pub awaits_node: bool,
    pub fold: Fold,
    /// With a handover, the workload would have no `Blocked` or `Downtime` finding.
    pub is_preventable: bool,
    /// `belay drain` can perform that handover, without any change to the workload.
    pub is_preventable_by_drain: bool,
    /// Applying the manifests causes the finding, without any drain or outage.
    pub is_immediate: bool,
}

/// How the problem ends without a change by the user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Course {
    /// Pods restart during the drains, and no quorum is lost.
    Restart,
    /// Like [`Self::Restart`], but the pods can run only on a drained node, and start when it is uncordoned.
    AwaitsNode,
    /// A pod is starting, and the finding may disappear when it is ready.
    Transient,
    /// Nothing shows that it ends, or it loses a quorum or data.
    #[default]
    Other,
}

/// The kind of harm. The worst sorts first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harm {
    ControlPlane,
    /// The workload does not recover.
    Endless,
    /// An admission webhook that fails closed or modifies pods has no backend.
    Webhook,
    /// A `LoadBalancer` Service selects the workload, as it does an ingress controller.
    LoadBalancer,
    /// A quorum is lost, or a Service selects the workload.
    Service,
    #[default]
    Other,
}

/// How a summary shows a finding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Fold {
    /// It always has its own line.
    Never,
    /// It has its own line if there is room.
    #[default]
    IfCrowded,
    /// It shares a line with the other workloads that only lack a PodDisruptionBudget.
    NoBudget,
    /// It shares a line with the other short restarts of workloads without a Service.
    ShortRestart,
    /// It shares a line with the other findings of the platform's own workloads.
    Platform,
}
