//! Scheduler and Karpenter settings that apply to a whole cluster.

use crate::setting::SettingStyle;
use crate::version::KubernetesVersion;

/// Settings that determine how a cluster is simulated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// How scheduling preferences are treated.
    pub preferences: Preferences,
    /// Karpenter's feature gate `SpotToSpotConsolidation`.
    pub spot_to_spot: bool,
    /// A flag or the configuration specifies `preferences`. Otherwise, `Respect` is replaced by the value in
    /// Karpenter's pod, if that pod is in the input.
    pub is_preferences_set: bool,
    /// A flag or the configuration specifies `spot_to_spot`. Otherwise, `false` is replaced by the value in Karpenter's
    /// pod, if that pod is in the input. An entry for the gate in `feature_gates` has the same effect as this field.
    pub is_spot_to_spot_set: bool,
    /// A label that identifies a node's group. It takes precedence over the built-in node group labels.
    pub group_label: Option<String>,
    /// The cluster's Kubernetes version. Defaults to the version of the newest kubelet.
    pub kubernetes_version: Option<KubernetesVersion>,
    /// Overrides of that version's default feature gates. If a gate is repeated, the last value wins.
    pub feature_gates: Vec<(String, bool)>,
    /// How messages refer to settings.
    pub setting_style: SettingStyle,
}

/// Karpenter's `PREFERENCE_POLICY`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Preferences {
    /// Preferences are treated as required if a new node could satisfy them.
    #[default]
    Respect,
    /// Preferences are ignored.
    Ignore,
}
