//! The part of the configuration that is about plans of which nodes could go.

#[cfg(test)]
mod tests;

use std::path::Path;
use std::time::Duration;

use belay_simulate::plan::{Coverage, Destinations, Isolation, PlanOptions, ZoneBudget};
use belay_simulate::{Options, Preferences};
use serde::Deserialize;

use super::{Config, ConfigError, duration};

/// Plans of which nodes could go.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Consolidation {
    /// What the controller does with plans.
    pub mode: ConsolidationMode,
    /// The NodePools of which `Execute` removes nodes.
    pub execute_node_pools: Vec<String>,
    /// A ConfigMap of Belay's namespace with what could be launched; empty for none.
    pub instance_types: String,
    /// The least time from one of the controller's plans to the next.
    #[serde(deserialize_with = "duration")]
    pub interval: Duration,
    /// What is searched.
    pub coverage: CoverageConfig,
    /// Where a node that replaces others may come from.
    pub isolation: IsolationConfig,
    /// Where pods may move to.
    pub destinations: DestinationsConfig,
    /// How long one plan may take.
    #[serde(deserialize_with = "duration")]
    pub deadline: Duration,
    /// More limits than Karpenter's.
    pub zone_budgets: Vec<ZoneBudgetConfig>,
    /// Karpenter's `PREFERENCE_POLICY`.
    pub preferences: PreferencesConfig,
    /// Karpenter's feature gate `SpotToSpotConsolidation`.
    pub spot_to_spot: bool,
}

/// Keys that say what a controller does with plans. The command passes over them.
const OF_CONTROLLERS: [&str; 2] = ["instanceTypes", "interval"];

/// Any file that has this part: a configuration of whichever release, Helm values, or one for plans alone.
#[derive(Deserialize)]
struct Part {
    consolidation: serde_json::Map<String, serde_json::Value>,
}

impl Consolidation {
    /// Reads this part in the text of the file at `path`, which may have no other.
    ///
    /// # Errors
    /// Where the text makes no sense.
    pub fn parse(path: &Path, text: &str) -> Result<Self, ConfigError> {
        let Ok(Part { consolidation: mut keys }) = serde_saphyr::from_str(text) else {
            return Config::parse(path, text).map(|config| config.consolidation);
        };
        keys.retain(|key, value| !value.is_null() && !OF_CONTROLLERS.contains(&key.as_str()));
        let wrong = |(key, problem)| ConfigError::Value { path: path.into(), key, problem };
        let consolidation =
            Self::deserialize(keys).map_err(|error| wrong(("consolidation", format!("is wrong: {error}"))))?;
        consolidation.check().map_err(wrong)?;
        Ok(consolidation)
    }
}

impl Default for Consolidation {
    fn default() -> Self {
        Self {
            mode: ConsolidationMode::Off,
            execute_node_pools: Vec::new(),
            instance_types: String::new(),
            // A large cluster changes all the time, and a node does not come or go in less.
            interval: Duration::from_mins(1),
            coverage: CoverageConfig::default(),
            isolation: IsolationConfig::default(),
            destinations: DestinationsConfig::default(),
            // As long as Karpenter itself searches for several nodes.
            deadline: Duration::from_mins(1),
            zone_budgets: Vec::new(),
            preferences: PreferencesConfig::default(),
            spot_to_spot: false,
        }
    }
}

/// `mode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "serde_json::Value")]
pub enum ConsolidationMode {
    /// The controller makes no plan.
    #[default]
    Off,
    /// It publishes the plan.
    Advise,
    /// It also carries it out, in the pools that are named.
    Execute,
}

impl TryFrom<serde_json::Value> for ConsolidationMode {
    type Error = String;

    fn try_from(value: serde_json::Value) -> Result<Self, String> {
        match (value.as_str(), value.as_bool()) {
            // Without quotation marks YAML reads `Off` as `false`.
            (Some("Off"), _) | (_, Some(false)) => Ok(Self::Off),
            (Some("Advise"), _) => Ok(Self::Advise),
            (Some("Execute"), _) => Ok(Self::Execute),
            _ => Err(format!("consolidation.mode: {value} is no mode; write Off, Advise or Execute")),
        }
    }
}

/// `coverage`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[value(rename_all = "PascalCase")]
pub enum CoverageConfig {
    /// All of Karpenter's nodes together, and each node group.
    #[default]
    Cluster,
    /// Each pool for itself.
    NodePool,
    /// Each pool for itself, and each zone of it.
    #[serde(rename = "NodePoolAZ")]
    #[value(name = "NodePoolAZ")]
    NodePoolAz,
    /// All of these side by side.
    Hybrid,
}

impl From<CoverageConfig> for Coverage {
    fn from(coverage: CoverageConfig) -> Self {
        match coverage {
            CoverageConfig::Cluster => Self::Cluster,
            CoverageConfig::NodePool => Self::NodePool,
            CoverageConfig::NodePoolAz => Self::NodePoolAz,
            CoverageConfig::Hybrid => Self::Hybrid,
        }
    }
}

/// `isolation`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[value(rename_all = "PascalCase")]
pub enum IsolationConfig {
    /// From any pool.
    #[default]
    None,
    /// From a pool of which a node goes.
    NodePoolStrict,
    /// From such a pool, and in the zone of a node of it that goes.
    #[serde(rename = "NodePoolAZStrict")]
    #[value(name = "NodePoolAZStrict")]
    NodePoolAzStrict,
}

impl From<IsolationConfig> for Isolation {
    fn from(isolation: IsolationConfig) -> Self {
        match isolation {
            IsolationConfig::None => Self::None,
            IsolationConfig::NodePoolStrict => Self::NodePoolStrict,
            IsolationConfig::NodePoolAzStrict => Self::NodePoolAzStrict,
        }
    }
}

/// `destinations`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[value(rename_all = "PascalCase")]
pub enum DestinationsConfig {
    /// Any node that takes them.
    #[default]
    Cluster,
    /// Nodes of their own pool.
    NodePool,
}

impl From<DestinationsConfig> for Destinations {
    fn from(destinations: DestinationsConfig) -> Self {
        match destinations {
            DestinationsConfig::Cluster => Self::Cluster,
            DestinationsConfig::NodePool => Self::NodePool,
        }
    }
}

/// `preferences`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[value(rename_all = "PascalCase")]
pub enum PreferencesConfig {
    /// As a rule, as long as a new node could fulfil them.
    #[default]
    Respect,
    /// For nothing.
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

/// At most so many nodes of a pool and zone away at once.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ZoneBudgetConfig {
    /// The pool.
    pub node_pool: String,
    /// The zone; without one it counts for each.
    #[serde(default)]
    pub zone: Option<String>,
    /// A number or a share, like Karpenter's.
    #[serde(deserialize_with = "number_or_text")]
    pub nodes: String,
}

fn number_or_text<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let value = serde_json::Value::deserialize(deserializer)?;
    Ok(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}

impl Consolidation {
    /// The key that is wrong, and what is wrong with it.
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        if self.deadline.is_zero() {
            return Err(("consolidation.deadline", "must be more than 0s".to_owned()));
        }
        if self.interval.is_zero() {
            return Err(("consolidation.interval", "must be more than 0s".to_owned()));
        }
        for budget in &self.zone_budgets {
            let number = budget.nodes.strip_suffix('%').unwrap_or(&budget.nodes);
            // `parse` takes a sign as well.
            if !number.bytes().all(|byte| byte.is_ascii_digit()) || number.parse::<u32>().is_err() {
                let problem = format!("nodes: {:?} is no number of nodes; write \"1\" or \"10%\"", budget.nodes);
                return Err(("consolidation.zoneBudgets", problem));
            }
        }
        Ok(())
    }

    /// These rules of a cluster, with what is said here of its Karpenter.
    pub fn rules(&self, options: Options) -> Options {
        Options { preferences: self.preferences.into(), spot_to_spot: self.spot_to_spot, ..options }
    }

    /// What a plan is asked for.
    pub fn options(&self) -> PlanOptions {
        let budget = |budget: &ZoneBudgetConfig| ZoneBudget {
            node_pool: budget.node_pool.clone(),
            zone: budget.zone.clone(),
            nodes: budget.nodes.clone(),
        };
        PlanOptions {
            coverage: self.coverage.into(),
            isolation: self.isolation.into(),
            destinations: self.destinations.into(),
            zone_budgets: self.zone_budgets.iter().map(budget).collect(),
            execute_node_pools: match self.mode {
                ConsolidationMode::Execute => self.execute_node_pools.clone(),
                ConsolidationMode::Off | ConsolidationMode::Advise => Vec::new(),
            },
            ..PlanOptions::default()
        }
    }
}
