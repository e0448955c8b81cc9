//! How far a pod's life has come.

/// `status.phase` of a pod.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum PodPhase {
    /// Not all containers were started yet.
    #[default]
    Pending,
    /// Bound, and at least one container runs, starts or restarts.
    Running,
    /// All containers ended well; the pod is finished.
    Succeeded,
    /// All containers ended, at least one badly; the pod is finished.
    Failed,
    /// The node does not answer.
    Unknown,
}

impl PodPhase {
    /// Reads `status.phase`; what is absent or unheard of has not started.
    pub fn parse(phase: Option<&str>) -> Self {
        match phase {
            Some("Running") => Self::Running,
            Some("Succeeded") => Self::Succeeded,
            Some("Failed") => Self::Failed,
            Some("Unknown") => Self::Unknown,
            _ => Self::Pending,
        }
    }

    /// The pod has ended, well or badly: it serves nobody and needs no room.
    pub fn is_finished(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed)
    }
}
