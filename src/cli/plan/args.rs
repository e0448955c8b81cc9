//! The flags of `belay plan`.

use std::path::PathBuf;
use std::time::Duration;

use belay_config::{
    Consolidation, CoverageConfig, DestinationsConfig, IsolationConfig, MinSavingsConfig,
    SearchConfig, parse_duration,
};
use belay_plan::PlanOptions;
use belay_plan_controller::options::plan_options;
use clap::{Args, ColorChoice, ValueEnum, ValueHint};

use crate::cli::LogArgs;
use crate::cli::connect::{BelayNamespace, ConnectArgs};
use crate::cli::input::InputArgs;

#[derive(Debug, Args)]
pub(in crate::cli) struct PlanArgs {
    #[command(flatten)]
    pub(super) input: InputArgs,
    /// Belay's Helm values or configuration file. Defaults to Belay's ConfigMap.
    #[arg(long, value_name = "FILE", env = "BELAY_CONFIG", value_hint = ValueHint::FilePath, help_heading = "Input")]
    pub(super) config: Option<PathBuf>,
    #[command(flatten)]
    pub(super) search: SearchArgs,
    /// Output format.
    #[arg(short, long, default_value = "text", help_heading = "Output")]
    pub(super) output: PlanFormat,
    /// When to use color.
    ///
    /// auto uses color on a terminal, unless NO_COLOR is set or TERM is dumb.
    #[arg(
        long,
        value_name = "WHEN",
        default_value = "auto",
        help_heading = "Output"
    )]
    pub(super) color: ColorChoice,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) belay: BelayNamespace,
    #[command(flatten)]
    pub(in crate::cli) log: LogArgs,
}

/// The output format of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum PlanFormat {
    /// A summary that fits on one screen.
    Text,
    /// Text with every pod move, every node's verdict, and the details of the search.
    Wide,
    /// One JSON document. Later versions only add fields.
    Json,
    /// A self-contained HTML page.
    Html,
}

/// The search flags.
#[derive(Debug, Args)]
pub(super) struct SearchArgs {
    /// Which nodes are searched together: the whole cluster, each pool, or each zone of a pool.
    ///
    /// Defaults to consolidation.coverage, or to Cluster.
    #[arg(long, help_heading = "Search")]
    coverage: Option<CoverageConfig>,
    /// Which pools and zones can provide a replacement node.
    ///
    /// Defaults to consolidation.isolation, or to None.
    #[arg(long, help_heading = "Search")]
    isolation: Option<IsolationConfig>,
    /// Which nodes the evicted pods can move to.
    ///
    /// Defaults to consolidation.destinations, or to Cluster.
    #[arg(long, help_heading = "Search")]
    destinations: Option<DestinationsConfig>,
    /// Time limit for all work after reading the input, such as 30s.
    ///
    /// Defaults to consolidation.deadline, or to 1m.
    #[arg(long, value_name = "DURATION", value_parser = deadline, help_heading = "Search")]
    deadline: Option<Duration>,
    /// Consider only the nodes of this pool for removal. Can be repeated.
    #[arg(long = "node-pool", value_name = "NAME", help_heading = "Search")]
    node_pools: Vec<String>,
    /// How to search for nodes to remove.
    ///
    /// Defaults to consolidation.search, or to Full.
    #[arg(long, help_heading = "Search")]
    search: Option<SearchConfig>,
    /// Drop steps that save less than this amount per hour (0.05) or percentage (5%).
    ///
    /// The percentage refers to the price of the nodes that the step removes. Has no effect with --search Prefixes.
    /// Defaults to consolidation.minSavings, or to 0.
    #[arg(
        long,
        value_name = "AMOUNT",
        allow_negative_numbers = true,
        help_heading = "Search"
    )]
    min_savings: Option<MinSavingsConfig>,
}

fn deadline(text: &str) -> Result<Duration, String> {
    match parse_duration(text)? {
        Duration::ZERO => Err("must be greater than 0s".to_owned()),
        duration => Ok(duration),
    }
}

impl SearchArgs {
    /// Returns the configured options, overridden by the flags.
    pub(super) fn options(&self, configured: &Consolidation) -> PlanOptions {
        let overridden = Consolidation {
            coverage: self.coverage.unwrap_or(configured.coverage),
            isolation: self.isolation.unwrap_or(configured.isolation),
            destinations: self.destinations.unwrap_or(configured.destinations),
            search: self.search.unwrap_or(configured.search),
            min_savings: self.min_savings.unwrap_or(configured.min_savings),
            ..configured.clone()
        };
        PlanOptions {
            node_pools: self.node_pools.clone(),
            ..plan_options(&overridden)
        }
    }

    pub(super) fn deadline(&self, configured: &Consolidation) -> Duration {
        self.deadline.unwrap_or(configured.deadline)
    }
}
