//! The programs that a test stage must declare, because they need Go or the repository's history.
//!
//! xtask builds what a stage declares before the stage starts. A request for anything else fails even if the program is
//! cached, so a test cannot add a build to CI unnoticed.

use anyhow::ensure;

/// The environment variable with the comma-separated names of the declared needs. If it is unset, a test can request
/// any program, and runs on the prebuilt control plane.
pub const NEEDS: &str = "BELAY_NEEDS";

/// A group of programs or CRDs that tests need in addition to the prebuilt control plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// Replaces the prebuilt control plane with the version in `tests/go/control-plane`, which is built from source.
    NewestKubernetes,
    /// Replaces the prebuilt control plane with the oldest version that the CLI supports, from conda-forge.
    OldestKubernetes,
    Karpenter,
    Descheduler,
    ArgoRollouts,
    /// Argo CD, Redis and Helm 3 from conda-forge.
    ArgoCd,
    /// Prometheus and promtool.
    Prometheus,
    /// The Go programs of `tests/oracles`. A stage without them uses their recorded responses.
    Oracles,
    /// Prometheus's parsers, the API types of each Kubernetes version, and the Prometheus Operator's CRDs.
    ChartOracles,
    KedaCrd,
    CertManagerCrds,
    LatestRelease,
    /// Only the benchmarks run it.
    PeerWebhook,
}

impl Need {
    /// Returns the value of [`NEEDS`] that declares these needs.
    pub fn list(needs: &[Self]) -> String {
        needs
            .iter()
            .map(|need| format!("{need:?}"))
            .collect::<Vec<_>>()
            .join(",")
    }

    /// Returns whether the running stage declares this need, or `None` outside of a stage.
    pub fn is_declared(self) -> Option<bool> {
        std::env::var(NEEDS).ok().map(|list| self.is_in(&list))
    }

    fn is_in(self, list: &str) -> bool {
        list.split(',').any(|name| name == format!("{self:?}"))
    }

    /// Fails if the running stage does not declare this need. `subject` names what the test requested.
    pub(super) fn ensure_allowed(self, subject: &str) -> anyhow::Result<()> {
        ensure!(
            self.is_declared() != Some(false),
            "this test needs {subject}, but its stage does not declare that; add Need::{self:?} to the stage in \
             xtask/src/test/stages.rs, or move the test to a stage that has it"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests;
