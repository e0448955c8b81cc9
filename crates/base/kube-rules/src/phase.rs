//! The lifecycle phase of a pod.

/// `status.phase` of a pod.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum PodPhase {
    /// Not all containers have started.
    #[default]
    Pending,
    /// The pod is bound, and at least one container is running, starting or restarting.
    Running,
    /// All containers terminated successfully.
    Succeeded,
    /// All containers terminated, and at least one failed.
    Failed,
    /// The node is unreachable.
    Unknown,
}

impl PodPhase {
    /// Parses `status.phase`. A missing or unrecognized value is treated as `Pending`.
    pub fn parse(phase: Option<&str>) -> Self {
        match phase {
            Some("Running") => Self::Running,
            Some("Succeeded") => Self::Succeeded,
            Some("Failed") => Self::Failed,
            Some("Unknown") => Self::Unknown,
            _ => Self::Pending,
        }
    }

    /// Returns whether the pod succeeded or failed. A finished pod serves no traffic and uses no capacity.
    pub fn is_finished(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed)
    }
}
