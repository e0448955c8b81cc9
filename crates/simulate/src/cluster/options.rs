//! Scheduler and Karpenter settings that apply to a whole cluster.

use crate::devices::Features;
use crate::version::KubernetesVersion;

/// By whose rules a cluster is judged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// What wishes count for.
    pub preferences: Preferences,
    /// Karpenter's feature gate `SpotToSpotConsolidation`.
    pub spot_to_spot: bool,
    /// A label that names the group of a node, before all others.
    pub group_label: Option<String>,
    /// The release that the cluster runs; absent for that of its newest kubelet.
    pub kubernetes_version: Option<KubernetesVersion>,
    /// Kubernetes' feature gates, where they are not as that release has them; of one name the last counts.
    pub feature_gates: Vec<(String, bool)>,
}

impl Options {
    /// What kube-scheduler does with devices.
    pub(crate) fn features(&self) -> Features {
        let mut features = Features::of(self.kubernetes_version.unwrap_or(KubernetesVersion::NEWEST_KNOWN));
        for (gate, is_on) in &self.feature_gates {
            features.set(gate, *is_on);
        }
        features
    }
}

/// Karpenter's `PREFERENCE_POLICY`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Preferences {
    /// A wish counts as a rule as long as a new node could fulfil it.
    #[default]
    Respect,
    /// Wishes count for nothing.
    Ignore,
}
