//! The flags of `belay plan`.

use std::path::PathBuf;
use std::time::Duration;

use belay_simulate::plan::{PlanOptions, Search};
use clap::{Args, ColorChoice, ValueEnum, ValueHint};

use crate::cli::LogArgs;
use crate::cli::connect::{BelayNamespace, ConnectArgs};
use crate::cli::input::InputArgs;
use belay_api::config::{Consolidation, CoverageConfig, DestinationsConfig, IsolationConfig, parse_duration};

#[derive(Debug, Args)]
pub(in crate::cli) struct PlanArgs {
    #[command(flatten)]
    pub(super) input: InputArgs,
    /// Belay's configuration file; by default the one in the cluster or in the input is read.
    #[arg(long, value_name = "FILE", env = "BELAY_CONFIG", value_hint = ValueHint::FilePath, help_heading = "Input")]
    pub(super) config: Option<PathBuf>,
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
enum SearchArg {
    /// Go on.
    Full,
    /// Try what Karpenter tries, and nothing else.
    Prefixes,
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
