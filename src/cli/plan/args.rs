//! The flags of `belay plan`.

use std::path::PathBuf;
use std::time::Duration;

use belay_simulate::plan::{PlanOptions, Search};
use belay_simulate::{KubernetesVersion, Options, Preferences};
use clap::{Args, ColorChoice, ValueEnum, ValueHint};
use jiff::Timestamp;

use crate::cli::LogArgs;
use crate::cli::connect::{BelayNamespace, ConnectArgs};
use crate::cli::source::SourceArgs;
use crate::config::{Consolidation, CoverageConfig, DestinationsConfig, IsolationConfig, parse_duration};

/// Karpenter's feature gate by which it replaces spot nodes by others.
const SPOT_TO_SPOT: &str = "SpotToSpotConsolidation";

#[derive(Debug, Args)]
pub(in crate::cli) struct PlanArgs {
    #[command(flatten)]
    pub(super) input: InputArgs,
    #[command(flatten)]
    pub(super) search: SearchArgs,
    /// How to print it.
    #[arg(short, long, default_value = "text", help_heading = "Output")]
    pub(super) output: Form,
    /// Whether to use colour; auto is on a terminal, unless NO_COLOR is set.
    #[arg(long, value_name = "WHEN", default_value = "auto", help_heading = "Output")]
    pub(super) color: ColorChoice,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) belay: BelayNamespace,
    #[command(flatten)]
    pub(in crate::cli) log: LogArgs,
}

/// How a plan is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Form {
    /// For people.
    Text,
    /// For programs; fields are only ever added.
    Json,
    /// For people, as a page that needs no network.
    Html,
}

/// What is planned for.
#[derive(Debug, Args)]
pub(super) struct InputArgs {
    #[command(flatten)]
    pub(super) source: SourceArgs,
    /// Plan for this moment, as in 2026-12-24T12:00:00Z; by default a snapshot's own, else now.
    #[arg(long, value_name = "TIME", help_heading = "Input")]
    pub(super) at: Option<Timestamp>,
    /// What could be launched, and for how much, in the format of Karpenter's kwok provider (instance_types.json).
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "Input")]
    pub(super) instance_types: Option<PathBuf>,
    /// Belay's configuration file; by default the one in the cluster or in the input is read.
    #[arg(long, value_name = "FILE", env = "BELAY_CONFIG", value_hint = ValueHint::FilePath, help_heading = "Input")]
    pub(super) config: Option<PathBuf>,
    /// The label that names a node's group, where Karpenter did not make the node.
    #[arg(long, value_name = "KEY", help_heading = "Input")]
    group_label: Option<String>,
    /// What wishes of pods count for, as Karpenter's PREFERENCE_POLICY.
    #[arg(long, value_name = "POLICY", default_value = "Respect", help_heading = "Input")]
    preferences: PreferencesArg,
    /// Feature gates as Karpenter or Kubernetes have them; what counts for a plan is SpotToSpotConsolidation=true.
    #[arg(long, value_name = "NAME=BOOL", value_delimiter = ',', value_parser = gate, help_heading = "Input")]
    feature_gates: Vec<(String, bool)>,
    /// The release that the cluster runs, as in 1.36; by default the API server's, else that of the newest kubelet.
    #[arg(long, value_name = "VERSION", help_heading = "Input")]
    kubernetes_version: Option<KubernetesVersion>,
}

/// How it is searched.
#[derive(Debug, Args)]
pub(super) struct SearchArgs {
    /// Which nodes are searched together; by default as the configuration says, else Cluster.
    #[arg(long, help_heading = "Search")]
    coverage: Option<CoverageConfig>,
    /// Where a node that replaces others may come from; by default as the configuration says, else None.
    #[arg(long, help_heading = "Search")]
    isolation: Option<IsolationConfig>,
    /// Where pods may move to; by default as the configuration says, else Cluster.
    #[arg(long, help_heading = "Search")]
    destinations: Option<DestinationsConfig>,
    /// How long the search may take; by default as the configuration says, else 1m.
    #[arg(long, value_name = "DURATION", value_parser = deadline, help_heading = "Search")]
    deadline: Option<Duration>,
    /// Only nodes of this pool may go; may be given several times.
    #[arg(long = "node-pool", value_name = "NAME", help_heading = "Search")]
    node_pools: Vec<String>,
    /// Whether to go on where Karpenter would stop.
    #[arg(long, default_value = "Full", help_heading = "Search")]
    search: SearchArg,
}

fn deadline(text: &str) -> Result<Duration, String> {
    match parse_duration(text)? {
        Duration::ZERO => Err("in no time nothing is searched; write more than 0s".to_owned()),
        some => Ok(some),
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
#[value(rename_all = "PascalCase")]
enum PreferencesArg {
    /// As a rule, as long as a new node could fulfil them.
    Respect,
    /// For nothing.
    Ignore,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
#[value(rename_all = "PascalCase")]
enum SearchArg {
    /// Go on.
    Full,
    /// Try what Karpenter tries, and nothing else.
    Prefixes,
}

fn gate(text: &str) -> Result<(String, bool), String> {
    let (name, value) = text.split_once('=').ok_or_else(|| format!("write it like {SPOT_TO_SPOT}=true"))?;
    let is_on = value.trim().to_lowercase().parse().map_err(|_| format!("{value:?} is neither true nor false"))?;
    Ok((name.trim().to_owned(), is_on))
}

impl InputArgs {
    /// Names the gates that change nothing: a whole list may be pasted, and a slip of the pen is still seen.
    pub(super) fn idle_gates(&self) -> Option<String> {
        let names = self.feature_gates.iter().map(|(name, _)| &**name);
        let idle: Vec<&str> = names.filter(|name| *name != SPOT_TO_SPOT).collect();
        (!idle.is_empty())
            .then(|| format!("--feature-gates: no plan hangs on {}, only on {SPOT_TO_SPOT}", idle.join(", ")))
    }

    /// By whose rules a cluster is judged whose API server has this version.
    pub(super) fn options(&self, server_version: Option<&str>) -> Options {
        Options {
            preferences: match self.preferences {
                PreferencesArg::Respect => Preferences::Respect,
                PreferencesArg::Ignore => Preferences::Ignore,
            },
            spot_to_spot: self
                .feature_gates
                .iter()
                .rfind(|(name, _)| name == SPOT_TO_SPOT)
                .is_some_and(|(_, is_on)| *is_on),
            kubernetes_version: self.kubernetes_version.or_else(|| server_version?.parse().ok()),
            group_label: self.group_label.clone(),
            feature_gates: self.feature_gates.clone(),
        }
    }
}

impl SearchArgs {
    /// What the flags say, and the configuration where they say nothing.
    pub(super) fn options(&self, configured: &Consolidation) -> PlanOptions {
        let configured = configured.options();
        PlanOptions {
            coverage: self.coverage.map_or(configured.coverage, Into::into),
            isolation: self.isolation.map_or(configured.isolation, Into::into),
            destinations: self.destinations.map_or(configured.destinations, Into::into),
            search: match self.search {
                SearchArg::Full => Search::Full,
                SearchArg::Prefixes => Search::Prefixes,
            },
            node_pools: self.node_pools.clone(),
            ..configured
        }
    }

    pub(super) fn deadline(&self, configured: &Consolidation) -> Duration {
        self.deadline.unwrap_or(configured.deadline)
    }
}
