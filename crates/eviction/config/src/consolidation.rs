//! The `consolidation` section: settings for planning and executing node removals.

#[cfg(test)]
mod tests;

use std::path::Path;
use std::time::Duration;

use belay_kube_rules::IntOrPercent;
use belay_kube_rules::names::{is_label_key, is_label_value};
use belay_messages::wording::without_value;
use belay_objects::{Options, Preferences};
use serde::Deserialize;
use serde::de::{DeserializeOwned, Error as _};
use serde_json::{Map, Value};

use super::{Config, ConfigError, MinSavingsConfig, duration};

/// The `consolidation` section.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Consolidation {
    pub mode: ConsolidationMode,
    /// NodePools in which `Execute` mode removes nodes.
    pub execute_node_pools: Vec<String>,
    /// Whether `Execute` mode evicts pods itself and steers their replacements. See [`Self::steers_pods`].
    pub steer_pods: bool,
    /// Maximum number of commands that `Execute` mode runs concurrently.
    pub max_concurrent: usize,
    /// Name of a ConfigMap in Belay's namespace that lists the available instance types. Empty for none.
    pub instance_types: String,
    /// Minimum time between two of the controller's plans.
    #[serde(deserialize_with = "duration")]
    pub interval: Duration,
    /// How nodes are grouped into lanes, which are sets of nodes that the planner searches separately.
    pub coverage: CoverageConfig,
    /// Which pools and zones can provide a replacement node.
    pub isolation: IsolationConfig,
    /// Which existing nodes pods can move to.
    pub destinations: DestinationsConfig,
    /// How the planner searches for nodes to remove.
    pub search: SearchConfig,
    /// Steps of the target and commands in `Execute` mode that save less are dropped.
    #[serde(deserialize_with = "min_savings")]
    pub min_savings: MinSavingsConfig,
    /// Time limit for computing one plan.
    #[serde(deserialize_with = "duration")]
    pub deadline: Duration,
    /// Per-zone limits, in addition to the NodePool disruption budgets.
    pub zone_budgets: Vec<ZoneBudgetConfig>,
    /// Node label that identifies the node group of nodes that Karpenter does not manage. Empty for none.
    pub group_label: String,
    /// Karpenter's `PREFERENCE_POLICY`. `None` for `Auto`.
    #[serde(deserialize_with = "unless_auto")]
    pub preferences: Option<PreferencesConfig>,
    /// Karpenter's feature gate `SpotToSpotConsolidation`. `None` for `Auto`.
    #[serde(deserialize_with = "unless_auto")]
    pub spot_to_spot: Option<bool>,
}

/// The highest allowed value of `maxConcurrent`.
const MAX_CONCURRENT: usize = 5;

/// Keys that only the controller uses. The CLI ignores them.
const CONTROLLER_ONLY_KEYS: [&str; 2] = ["instanceTypes", "interval"];

impl Consolidation {
    /// Parses the `consolidation` section of `text` for the CLI, which ignores the keys that only the controller uses.
    /// No other section is required.
    ///
    /// # Errors
    /// Fails if the section is invalid, or if it is missing and `text` is neither valid values nor a valid configuration.
    pub fn parse(path: &Path, text: &str) -> Result<Self, ConfigError> {
        let Some(mut keys) = consolidation_section(text) else {
            return Config::parse_values(path, text).map(|config| config.consolidation);
        };
        keys.retain(|key, value| !value.is_null() && !CONTROLLER_ONLY_KEYS.contains(&key.as_str()));

        let value_error = |(key, problem)| ConfigError::Value {
            path: path.into(),
            key,
            problem,
        };
        let consolidation: Self = serde_path_to_error::deserialize(Value::Object(keys))
            .map_err(|error| value_error(("consolidation", without_value(&error.to_string()))))?;
        consolidation.check().map_err(value_error)?;
        Ok(consolidation)
    }
}

/// Returns the `consolidation` section, or `None` if the file is not valid YAML or has no such map.
fn consolidation_section(text: &str) -> Option<Map<String, Value>> {
    let mut file = super::values::merged_documents(text).ok().flatten()?;
    match file.remove("consolidation") {
        Some(Value::Object(keys)) => Some(keys),
        _ => None,
    }
}

impl Default for Consolidation {
    fn default() -> Self {
        Self {
            mode: ConsolidationMode::Off,
            execute_node_pools: Vec::new(),
            steer_pods: true,
            max_concurrent: 1,
            instance_types: String::new(),
            // A large cluster changes constantly, but adding or removing a node takes at least a minute.
            interval: Duration::from_mins(1),
            coverage: CoverageConfig::default(),
            isolation: IsolationConfig::default(),
            destinations: DestinationsConfig::default(),
            search: SearchConfig::default(),
            min_savings: MinSavingsConfig::PerHour(0.0),
            // Matches Karpenter's timeout for multi-node consolidation.
            deadline: Duration::from_mins(1),
            zone_budgets: Vec::new(),
            group_label: String::new(),
            preferences: None,
            spot_to_spot: None,
        }
    }
}

/// What the controller does with plans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "serde_json::Value")]
pub enum ConsolidationMode {
    /// Does not compute plans.
    #[default]
    Off,
    /// Publishes the plan.
    Advise,
    /// Publishes the plan and executes it in the NodePools listed in `executeNodePools`.
    Execute,
}

impl TryFrom<Value> for ConsolidationMode {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        match (value.as_str(), value.as_bool()) {
            // YAML parses an unquoted `Off` as `false`.
            (Some("Off"), _) | (_, Some(false)) => Ok(Self::Off),
            (Some("Advise"), _) => Ok(Self::Advise),
            (Some("Execute"), _) => Ok(Self::Execute),
            _ => Err(format!("invalid value {value}; use Off, Advise or Execute")),
        }
    }
}

/// How nodes are grouped into lanes, which are searched separately.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[value(rename_all = "PascalCase")]
pub enum CoverageConfig {
    /// Search all Karpenter nodes together, and each node group separately.
    #[default]
    Cluster,
    /// Search each pool separately.
    NodePool,
    /// Search each pool separately, and also each zone of each pool.
    #[serde(rename = "NodePoolAZ")]
    #[value(name = "NodePoolAZ")]
    NodePoolAz,
    /// Combine the searches of Cluster, NodePool and NodePoolAZ.
    Hybrid,
}

/// Which pools and zones can provide a replacement node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[value(rename_all = "PascalCase")]
pub enum IsolationConfig {
    /// The replacement node can come from any pool.
    #[default]
    None,
    /// The replacement node must be in the same pool as a removed node.
    NodePoolStrict,
    /// The replacement node must be in the same pool and zone as a removed node.
    #[serde(rename = "NodePoolAZStrict")]
    #[value(name = "NodePoolAZStrict")]
    NodePoolAzStrict,
}

/// Which existing nodes pods can move to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[value(rename_all = "PascalCase")]
pub enum DestinationsConfig {
    /// Pods can move to any node that they fit on.
    #[default]
    Cluster,
    /// Pods can only move to nodes in their current pool.
    NodePool,
}

/// How the planner searches for nodes to remove.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[value(rename_all = "PascalCase")]
pub enum SearchConfig {
    /// Optimize the whole cluster for the target, and try more sets of nodes than Karpenter for a command.
    #[default]
    Full,
    /// Try only the sets that Karpenter tries.
    Prefixes,
}

/// How the simulation treats the scheduling preferences of pods.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[value(rename_all = "PascalCase")]
pub enum PreferencesConfig {
    /// Treat a pod's scheduling preferences as requirements if a new node could satisfy them.
    #[default]
    Respect,
    /// Ignore scheduling preferences.
    Ignore,
}

impl From<PreferencesConfig> for Preferences {
    fn from(preferences: PreferencesConfig) -> Self {
        match preferences {
            PreferencesConfig::Respect => Self::Respect,
            PreferencesConfig::Ignore => Self::Ignore,
        }
    }
}

/// A limit on the number of nodes in one pool and zone that can be disrupted concurrently.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ZoneBudgetConfig {
    pub node_pool: String,
    /// If unset, the limit applies to each zone.
    #[serde(default)]
    pub zone: Option<String>,
    /// A number or a percentage, as in a NodePool disruption budget.
    #[serde(deserialize_with = "number_or_text")]
    pub nodes: String,
}

fn number_or_text<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::String(text) => Ok(text),
        other => Ok(other.to_string()),
    }
}

fn min_savings<'de, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> Result<MinSavingsConfig, D::Error> {
    let text = number_or_text(deserializer)?;
    text.parse().map_err(|_| {
        D::Error::custom(format!(
            "invalid value {text:?}; use an amount per hour, such as 0.05, or a percentage from 0% to 100%, such as 5%"
        ))
    })
}

/// Parses a Karpenter setting. `Auto` means that it is read from Karpenter's pod.
fn unless_auto<'de, D: serde::Deserializer<'de>, T: DeserializeOwned>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    let value = Value::deserialize(deserializer)?;
    if value == "Auto" {
        return Ok(None);
    }
    Option::deserialize(value).map_err(|error| D::Error::custom(format!("{error}, or `Auto`")))
}

fn check_pool_name(name: &str) -> Result<(), String> {
    if name.is_empty() || !is_label_value(name) {
        return Err(format!(
            "invalid pool name {name:?}; list each pool by its exact name"
        ));
    }
    Ok(())
}

impl Consolidation {
    /// Validates the section. The error is the invalid key and the problem.
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        if self.deadline.is_zero() {
            return Err((
                "consolidation.deadline",
                "must be greater than 0s".to_owned(),
            ));
        }
        if self.interval.is_zero() {
            return Err((
                "consolidation.interval",
                "must be greater than 0s".to_owned(),
            ));
        }

        if !(1..=MAX_CONCURRENT).contains(&self.max_concurrent) {
            let problem = format!(
                "invalid value {}; use a number from 1 to {MAX_CONCURRENT}",
                self.max_concurrent
            );
            return Err(("consolidation.maxConcurrent", problem));
        }

        if !self.group_label.is_empty() && !is_label_key(&self.group_label) {
            let problem = format!(
                "invalid value {:?}; use a label key, such as example.com/pool",
                self.group_label
            );
            return Err(("consolidation.groupLabel", problem));
        }

        for name in &self.execute_node_pools {
            check_pool_name(name).map_err(|problem| ("consolidation.executeNodePools", problem))?;
        }
        self.check_zone_budgets()
            .map_err(|problem| ("consolidation.zoneBudgets", problem))
    }

    fn check_zone_budgets(&self) -> Result<(), String> {
        for budget in &self.zone_budgets {
            check_pool_name(&budget.node_pool)?;
        }

        for budget in &self.zone_budgets {
            if IntOrPercent::parse(&budget.nodes).is_none() {
                return Err(format!(
                    "nodes: invalid value {:?}; use a number or a percentage, such as \"1\" or \"10%\"",
                    budget.nodes
                ));
            }
        }
        Ok(())
    }

    /// Returns whether Belay evicts the pods of a command itself and steers their replacements to the planned nodes.
    /// Otherwise Karpenter drains the nodes, and a command has at most one new node.
    pub fn steers_pods(&self) -> bool {
        self.mode == ConsolidationMode::Execute
            && self.steer_pods
            && self.search == SearchConfig::Full
    }

    /// Returns whether `Execute` mode runs only the plan's commands. This is false if Belay steers pods, because it
    /// then executes the optimizer's steps, and a command only if the optimizer finds none.
    pub fn executes_commands(&self) -> bool {
        self.mode == ConsolidationMode::Execute && !self.steers_pods()
    }

    /// Returns `options` with the settings from this section applied. A group label in `options` takes precedence.
    pub fn simulation_options(&self, options: Options) -> Options {
        let mut preferences = self.preferences;
        let mut spot_to_spot = self.spot_to_spot;
        // `Auto` would read these settings from a pod that looks like Karpenter's. Any user can create such a pod, so
        // it must not change which nodes Belay removes.
        if self.mode == ConsolidationMode::Execute {
            preferences.get_or_insert(PreferencesConfig::Respect);
            spot_to_spot.get_or_insert(false);
        }

        let group_label = (!self.group_label.is_empty()).then(|| self.group_label.clone());
        Options {
            preferences: preferences.unwrap_or_default().into(),
            spot_to_spot: spot_to_spot.unwrap_or_default(),
            is_preferences_set: preferences.is_some(),
            is_spot_to_spot_set: spot_to_spot.is_some(),
            group_label: options.group_label.or(group_label),
            ..options
        }
    }
}
