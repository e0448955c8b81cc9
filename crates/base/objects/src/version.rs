//! Kubernetes versions.

use std::fmt;
use std::str::FromStr;

/// A Kubernetes minor version, such as 1.36.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KubernetesVersion {
    minor: u16,
}

impl KubernetesVersion {
    /// The version of kube-scheduler that placements are tested against (`tests/go/oracles/go.mod`).
    pub const NEWEST_KNOWN: Self = Self { minor: 37 };

    /// Returns version `1.minor`.
    pub const fn new(minor: u16) -> Self {
        Self { minor }
    }
}

impl FromStr for KubernetesVersion {
    type Err = &'static str;

    /// Parses `1.36`, or a full version such as `v1.36.1-eks-a1b2c3`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse_minor(text)
            .map(Self::new)
            .ok_or("expected a Kubernetes version such as 1.36")
    }
}

fn parse_minor(text: &str) -> Option<u16> {
    let after_major = text.trim().trim_start_matches('v').strip_prefix("1.")?;
    let minor = after_major.split(['.', '-', '+']).next()?;
    minor.parse().ok()
}

impl fmt::Display for KubernetesVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "1.{}", self.minor)
    }
}
