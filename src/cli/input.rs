//! What `plan`, `fit` and `template` simulate: the cluster or what was written of it, what could be launched, and by whose
//! rules.

use std::path::PathBuf;

use belay_simulate::devices::Features;
use belay_simulate::objects::Object;
use belay_simulate::{KubernetesVersion, Options};
use clap::{Args, ValueHint};
use jiff::Timestamp;

use super::connect::{BelayNamespace, ConnectArgs};
use super::output::write_err;
use super::source::SourceArgs;
use crate::input::Input;
use belay_api::config::PreferencesConfig;
use belay_snapshot::instance_types;

/// Karpenter's feature gate by which it replaces spot nodes by others.
const SPOT_TO_SPOT: &str = "SpotToSpotConsolidation";

/// What is simulated.
#[derive(Debug, Args)]
pub(super) struct InputArgs {
    #[command(flatten)]
    pub(super) source: SourceArgs,
    /// Answer for this moment, as in 2026-12-24T12:00:00Z; by default a snapshot's own, else now.
    #[arg(long, value_name = "TIME", help_heading = "Input")]
    at: Option<Timestamp>,
    /// What could be launched, and for how much, in the format of Karpenter's kwok provider (instance_types.json).
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "Input")]
    instance_types: Option<PathBuf>,
    /// The label that names a node's group, where Karpenter did not make the node.
    #[arg(long, value_name = "KEY", help_heading = "Input")]
    group_label: Option<String>,
    /// What wishes of pods count for, as Karpenter's PREFERENCE_POLICY; by default Respect, for a plan as configured.
    #[arg(long, value_name = "POLICY", help_heading = "Input")]
    preferences: Option<PreferencesConfig>,
    /// Feature gates that are not as the release has them: Kubernetes' for devices, as in DRADeviceTaints=true, and
    /// Karpenter's SpotToSpotConsolidation.
    #[arg(long, value_name = "NAME=BOOL", value_delimiter = ',', value_parser = gate, help_heading = "Input")]
    feature_gates: Vec<(String, bool)>,
    /// The release that the cluster runs, as in 1.36; by default the API server's, else that of the newest kubelet.
    #[arg(long, value_name = "VERSION", help_heading = "Input")]
    kubernetes_version: Option<KubernetesVersion>,
}

fn gate(text: &str) -> Result<(String, bool), String> {
    let (name, value) = text.split_once('=').ok_or_else(|| format!("write it like {SPOT_TO_SPOT}=true"))?;
    let is_on = value.trim().to_lowercase().parse().map_err(|_| format!("{value:?} is neither true nor false"))?;
    Ok((name.trim().to_owned(), is_on))
}

impl InputArgs {
    /// Reads all that the flags name. `see` is shown each object of the cluster.
    pub(super) async fn read(
        &self,
        connect: &ConnectArgs,
        belay: &BelayNamespace,
        see: &mut dyn FnMut(&Object),
    ) -> anyhow::Result<Input> {
        let types = self.instance_types.as_deref().map(instance_types::load).transpose()?;
        if let Some(warning) = self.idle_gates() {
            write_err(warning);
        }
        let mut input = Input::of(self.source.read(connect, belay).await?, see)?;
        input.builder.instance_types(types.unwrap_or_default().into_iter().map(Into::into).collect());
        input.now = self.at.unwrap_or(input.now);
        input.options = Options {
            kubernetes_version: self.kubernetes_version.or(input.options.kubernetes_version),
            group_label: self.group_label.clone(),
            feature_gates: self.feature_gates.clone(),
            ..input.options
        };
        input.options = self.over(input.options);
        Ok(input)
    }

    /// These rules, but for what the flags say of Karpenter.
    pub(super) fn over(&self, options: Options) -> Options {
        let gate = self.feature_gates.iter().rfind(|(name, _)| name == SPOT_TO_SPOT);
        Options {
            preferences: self.preferences.map_or(options.preferences, Into::into),
            spot_to_spot: gate.map_or(options.spot_to_spot, |gate| gate.1),
            ..options
        }
    }

    /// Names the gates that change nothing: a whole list may be pasted, and a slip of the pen is still seen.
    fn idle_gates(&self) -> Option<String> {
        let names = self.feature_gates.iter().map(|(name, _)| &**name);
        let idle: Vec<&str> = names.filter(|name| *name != SPOT_TO_SPOT && !Features::GATES.contains(name)).collect();
        (!idle.is_empty()).then(|| {
            let (idle, heeded) = (idle.join(", "), Features::GATES.join(", "));
            format!("--feature-gates: no answer hangs on {idle}, only on {SPOT_TO_SPOT}, {heeded}")
        })
    }
}

#[cfg(test)]
mod tests;
