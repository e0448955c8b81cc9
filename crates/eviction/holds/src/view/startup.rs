//! How long a pod took to start, or how far its start has advanced.

use jiff::{SignedDuration, Timestamp};

use crate::time::LONGEST_STARTUP;

/// The start of a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Startup {
    /// The pod's status has no usable times.
    #[default]
    Unknown,
    /// The pod is ready, and needed this many seconds on its node.
    Took(u32),
    /// The pod is not ready. Few pods are, so the details are boxed.
    Underway(Box<Starting>),
}

/// The state of a pod that is not ready.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct Starting {
    /// When the pod last advanced: it was created or scheduled, an init container completed, or a container started
    /// that is not in a crash loop.
    pub since: Timestamp,
    /// The scheduler is preempting other pods for this one (`status.nominatedNodeName`).
    pub is_nominated: bool,
    /// The kubelet cannot start a container, or a container keeps crashing.
    pub is_failing: bool,
    /// A container has crashed, and the kubelet delays its restart.
    pub is_backing_off: bool,
    /// The init container that is running. A sidecar is not included.
    pub init_container: Option<Box<str>>,
    /// A scheduling gate keeps the pod from being scheduled.
    pub is_gated: bool,
}

/// Returns how long a new pod can need: twice the `observed` startup of another pod, or what the probes declare if that
/// startup is unknown.
pub fn expected_startup(observed: Option<SignedDuration>, declared_seconds: u32) -> SignedDuration {
    match observed {
        Some(startup) if startup <= LONGEST_STARTUP => startup * 2,
        _ => SignedDuration::from_secs(declared_seconds.into()),
    }
}

impl Startup {
    /// Returns how long a ready pod needed.
    pub fn duration(&self) -> Option<SignedDuration> {
        match self {
            Self::Took(seconds) => Some(SignedDuration::from_secs((*seconds).into())),
            Self::Unknown | Self::Underway(_) => None,
        }
    }

    /// Returns the state of a pod that is not ready.
    pub fn underway(&self) -> Option<&Starting> {
        match self {
            Self::Underway(starting) => Some(starting),
            Self::Unknown | Self::Took(_) => None,
        }
    }
}
