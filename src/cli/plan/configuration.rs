//! Reads the parts of Belay's configuration that affect a plan.

use std::path::Path;

use anyhow::Context as _;

use belay_config::{ConfigError, Consolidation, ConsolidationMode};
use belay_input::parsing::read_text;
use belay_input::{Configuration, Source};
use belay_plan::NamespaceExclusions;
use belay_plan_controller::exclusions::parse_namespace_exclusions;

/// The configured settings of a plan.
#[derive(Default)]
pub(super) struct PlanConfiguration {
    pub(super) consolidation: Consolidation,
    /// Only read in `Execute` mode.
    pub(super) namespace_exclusions: NamespaceExclusions,
}

impl PlanConfiguration {
    fn parse(path: &Path, text: &str, belay_namespace: &str) -> Result<Self, ConfigError> {
        let consolidation = Consolidation::parse(path, text)?;
        let namespace_exclusions = if consolidation.mode == ConsolidationMode::Execute {
            parse_namespace_exclusions(path, text, belay_namespace)?
        } else {
            NamespaceExclusions::default()
        };

        Ok(Self {
            consolidation,
            namespace_exclusions,
        })
    }
}

/// Loads the settings from a file.
pub(super) fn load(path: &Path, belay_namespace: &str) -> anyhow::Result<PlanConfiguration> {
    let text = read_text(Source::Path(path.to_owned()))?;
    Ok(PlanConfiguration::parse(path, &text, belay_namespace)?)
}

/// Parses the settings from the ConfigMaps in the input. If there are several, prefers the one in `namespace`.
pub(super) fn from_input(
    configurations: &[Configuration],
    namespace: &str,
) -> anyhow::Result<Option<PlanConfiguration>> {
    let selected = configurations
        .iter()
        .find(|config_map| config_map.namespace == namespace)
        .or(configurations.first());
    let Some(config_map) = selected else {
        return Ok(None);
    };

    let name = format!("ConfigMap {}/{}", config_map.namespace, config_map.name);
    let configured =
        PlanConfiguration::parse(Path::new(&name), &config_map.text, &config_map.namespace)
            .context("invalid Belay configuration (use --config to specify another)")?;
    Ok(Some(configured))
}
