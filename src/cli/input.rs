//! The input flags of `plan`, `fit`, `template` and `forecast`: the cluster or a dump, instance types, and scheduling
//! options.

use std::path::PathBuf;

use belay_config::PreferencesConfig;
use belay_devices::Features;
use belay_input::Cluster;
use belay_objects::{InstanceType, KubernetesVersion, Object, Options};
use belay_scheduler_input::Input;
use clap::{Args, ValueHint};
use jiff::Timestamp;

use super::connect::{BelayNamespace, ConnectArgs};
use super::output::write_err;
use super::source::SourceArgs;

/// Karpenter's feature gate for replacing spot nodes with other spot nodes.
const SPOT_TO_SPOT: &str = "SpotToSpotConsolidation";

/// The input of a simulation.
#[derive(Debug, Args)]
pub(super) struct InputArgs {
    #[command(flatten)]
    pub(super) source: SourceArgs,
    /// Time to simulate, such as 2026-12-24T12:00:00Z.
    ///
    /// It affects disruption budget schedules, consolidateAfter and time-limited annotations. Defaults to the
    /// snapshot's time, or to the current time.
    #[arg(long, value_name = "TIME", value_parser = time, help_heading = "Input")]
    pub(super) at: Option<Timestamp>,
    /// Table of instance types and hourly prices, as CSV, TSV, JSON or YAML.
    ///
    /// Columns for the region or zone and for the capacity type are optional.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "Input")]
    #[arg(conflicts_with = "instance_types")]
    prices: Option<PathBuf>,
    /// File with the available instance types and their prices.
    ///
    /// Accepts the format of Karpenter's kwok provider (instance_types.json) or any format of --prices.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "Input")]
    instance_types: Option<PathBuf>,
    /// Node label that identifies the node group of nodes that Karpenter does not manage.
    #[arg(long, value_name = "KEY", help_heading = "Input")]
    pub(super) group_label: Option<String>,
    /// How to treat the scheduling preferences of pods, like Karpenter's PREFERENCE_POLICY.
    ///
    /// Defaults to consolidation.preferences for the plan command, then to the setting of Karpenter's pod, then to
    /// Respect.
    #[arg(long, value_name = "POLICY", help_heading = "Input")]
    preferences: Option<PreferencesConfig>,
    /// Comma-separated feature gates that differ from the defaults, such as DRADeviceTaints=true.
    ///
    /// Supports the Kubernetes gates for devices and Karpenter's SpotToSpotConsolidation. Other gates are ignored with
    /// a warning. For the plan command, SpotToSpotConsolidation defaults to consolidation.spotToSpot.
    #[arg(long, value_name = "NAME=BOOL", value_delimiter = ',', value_parser = gate, help_heading = "Input")]
    feature_gates: Vec<(String, bool)>,
    /// Kubernetes version to simulate, such as 1.36.
    ///
    /// It determines the default feature gates for devices. Defaults to the API server's version, or to the newest
    /// kubelet's.
    #[arg(long, value_name = "VERSION", help_heading = "Input")]
    kubernetes_version: Option<KubernetesVersion>,
}

fn time(text: &str) -> Result<Timestamp, &'static str> {
    text.parse()
        .map_err(|_| "expected an RFC 3339 time, such as 2026-12-24T12:00:00Z")
}

fn gate(text: &str) -> Result<(String, bool), String> {
    let (name, value) = text
        .split_once('=')
        .ok_or_else(|| format!("expected NAME=BOOL, such as {SPOT_TO_SPOT}=true"))?;
    let is_on = value
        .trim()
        .to_lowercase()
        .parse()
        .map_err(|_| format!("expected true or false, got {value:?}"))?;
    Ok((name.trim().to_owned(), is_on))
}

/// [`Input::from_cluster`] or [`Input::for_evictions`].
type Prepare = fn(Cluster, &mut dyn FnMut(&Object)) -> anyhow::Result<Input>;

impl InputArgs {
    /// Reads the input that the flags specify. `prepare` calls `on_object` for each object in the cluster.
    pub(super) async fn read(
        &self,
        prepare: Prepare,
        connect: &ConnectArgs,
        belay: &BelayNamespace,
        on_object: &mut dyn FnMut(&Object),
    ) -> anyhow::Result<Input> {
        let types = self.load_before_cluster()?;
        let cluster = self.source.read(connect, belay).await?;
        let input = prepare(cluster, on_object)?;
        Ok(self.apply(input, types))
    }

    /// Loads the instance types and reports ignored gates, so that a mistake shows before the slow read of the cluster.
    pub(super) fn load_before_cluster(&self) -> anyhow::Result<Vec<InstanceType>> {
        let types = match self.prices.as_deref().or(self.instance_types.as_deref()) {
            Some(file) => belay_prices::load(file)?,
            None => Vec::new(),
        };
        if let Some(warning) = self.ignored_gates_warning() {
            write_err(warning);
        }
        Ok(types.into_iter().map(Into::into).collect())
    }

    /// Applies the flags to the input.
    pub(super) fn apply(&self, mut input: Input, types: Vec<InstanceType>) -> Input {
        input.builder.set_instance_types(types);
        input.now = self.at.unwrap_or(input.now);
        input.options = Options {
            kubernetes_version: self.kubernetes_version.or(input.options.kubernetes_version),
            group_label: self.group_label.clone(),
            feature_gates: self.feature_gates.clone(),
            ..input.options
        };
        input.options = self.override_options(input.options);
        input
    }

    /// Overrides the Karpenter settings in `options` with the flags.
    pub(super) fn override_options(&self, options: Options) -> Options {
        let spot_to_spot_gate = self
            .feature_gates
            .iter()
            .rfind(|(name, _)| name == SPOT_TO_SPOT);
        Options {
            preferences: self.preferences.map_or(options.preferences, Into::into),
            is_preferences_set: options.is_preferences_set || self.preferences.is_some(),
            spot_to_spot: spot_to_spot_gate.map_or(options.spot_to_spot, |(_, is_on)| *is_on),
            ..options
        }
    }

    /// Returns a warning for gates that have no effect. It is not an error, so that users can paste a full list of
    /// gates.
    fn ignored_gates_warning(&self) -> Option<String> {
        let ignored: Vec<&str> = self
            .feature_gates
            .iter()
            .map(|(name, _)| name.as_str())
            .filter(|name| *name != SPOT_TO_SPOT && !Features::GATES.contains(name))
            .collect();
        if ignored.is_empty() {
            return None;
        }

        let ignored = ignored.join(", ");
        let supported = Features::GATES.join(", ");
        Some(format!(
            "--feature-gates: ignoring {ignored}; the simulation uses only {SPOT_TO_SPOT}, {supported}"
        ))
    }
}

#[cfg(test)]
mod tests;
