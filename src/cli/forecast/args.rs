//! The flags of `belay forecast`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use belay_forecast::{Drain, EvictionClient, NodeSelection, Outage, OutageScope, Query, Severity};
use belay_input::Source;
use belay_kube_rules::IntOrPercent;
use belay_scheduler::drain::{NotFound, check_selector};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ColorChoice, ValueEnum, ValueHint};

use crate::cli::connect::{BelayNamespace, ConnectArgs, timeout as parse_timeout};
use crate::cli::input::InputArgs;
use crate::cli::node_templates::NodeTemplateArgs;
use crate::cli::{LogArgs, UsageError};

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(in crate::cli) struct ForecastArgs {
    /// Nodes to drain, in this order, or with --outage the nodes or zones to lose together.
    ///
    /// The drained nodes remain cordoned, unless the client replaces or uncordons them.
    #[arg(value_name = "NAME", conflicts_with_all = ["node_pools", "selector", "all"])]
    names: Vec<String>,
    /// Drain the nodes of this NodePool or node group.
    ///
    /// They drain in any order, as with --all. Can be repeated.
    #[arg(long = "node-pool", value_name = "POOL", value_delimiter = ',', conflicts_with_all = ["selector", "all"])]
    node_pools: Vec<String>,
    /// Drain the nodes that match this label selector, like --all.
    #[arg(short = 'l', long, value_parser = parse_selector, conflicts_with = "all")]
    selector: Option<String>,
    /// Drain all nodes in any order, as an upgrade does (the default).
    ///
    /// With most clients, each node returns empty or is replaced.
    #[arg(long)]
    all: bool,
    /// Simulate an outage, not a drain.
    ///
    /// Without names, each node or zone is a separate scenario.
    #[arg(long, value_name = "SCOPE", conflicts_with_all = ["node_pools", "selector", "all", "evictor", "surge"])]
    outage: Option<Scope>,
    /// Eviction client to assume. Defaults to auto, and to kubectl for named nodes.
    ///
    /// It determines the surge nodes, the timeout, and whether pods are removed after the timeout. auto uses the client
    /// that the node labels identify.
    #[arg(long, value_name = "CLIENT", value_parser = client_parser())]
    pub(super) evictor: Option<ClientChoice>,
    /// Number or percentage of new nodes that join before the drains.
    ///
    /// Each one joins before the node that it replaces is drained. A percentage refers to the selected nodes. The
    /// default depends on --evictor.
    #[arg(long, value_name = "NODES", value_parser = parse_count)]
    surge: Option<IntOrPercent>,
    /// Number or percentage of nodes that are drained concurrently.
    ///
    /// A percentage refers to the selected nodes. Defaults to 1, for AKS and GKE to --surge, and for Karpenter to
    /// what the NodePool's budgets allow.
    #[arg(long, value_name = "NODES", value_parser = parse_positive_count, conflicts_with = "outage")]
    parallel: Option<IntOrPercent>,
    /// How long the eviction client waits for one node, such as 20m.
    ///
    /// 0 waits indefinitely. Defaults to the timeout of --evictor.
    #[arg(long, value_name = "DURATION", value_parser = parse_timeout, conflicts_with = "outage")]
    timeout: Option<Duration>,
    /// With --evictor belay, how long --exec takes for one node, such as 5m.
    ///
    /// Each node then returns after its drain. Otherwise all selected nodes remain cordoned.
    #[arg(long, value_name = "DURATION", value_parser = parse_timeout, conflicts_with = "outage")]
    maintenance: Option<Duration>,
    /// Assume that an autoscaler adds nodes for pods that fit nowhere.
    #[arg(long)]
    pub(super) scale_up: bool,
    /// Report only the findings that these manifests add or make worse.
    ///
    /// The simulation applies them first. Accepts a file, a directory, or - for standard input. Can be repeated.
    #[arg(short = 'f', long = "filename", value_name = "MANIFEST", value_hint = ValueHint::AnyPath, help_heading = "Findings")]
    pub(super) manifests: Vec<PathBuf>,
    /// Previous revision of the manifests of -f.
    ///
    /// Accepts every form of -f. Objects and fields that only it has are deleted.
    #[arg(long, value_name = "MANIFEST", value_hint = ValueHint::AnyPath, requires = "manifests", help_heading = "Findings")]
    pub(super) base: Vec<PathBuf>,
    /// Check the manifests without a cluster.
    ///
    /// Assumes three zones that satisfy every selector, class and claim. Capacity is not checked.
    #[arg(long, requires = "manifests", conflicts_with_all = ["from", "node_templates", "node_pools", "selector"], help_heading = "Input")]
    pub(super) assume_cluster: bool,
    /// Skip the files and subdirectories that match, such as '*.enc.yaml' or docs/examples.
    ///
    /// The pattern matches the end of the path. Applies to -f, --base and --from. Can be repeated.
    #[arg(long, value_name = "GLOB", help_heading = "Input")]
    pub(super) ignore: Vec<String>,
    /// Accept the findings in this earlier output of -o json.
    ///
    /// A finding that became worse is not accepted.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "Findings")]
    pub(super) baseline: Option<PathBuf>,
    /// Report and fail only for the workloads in this namespace.
    ///
    /// Can be repeated. The first is also the default namespace of -f.
    #[arg(short = 'n', long = "namespace", value_name = "NAMESPACE", value_delimiter = ',', value_parser = parse_namespace, help_heading = "Findings")]
    pub(super) namespaces: Vec<String>,
    #[command(flatten)]
    pub(super) input: InputArgs,
    #[command(flatten)]
    pub(super) node_templates: NodeTemplateArgs,
    /// Assume that Belay is installed with these Helm values.
    ///
    /// Also accepts a configuration file.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "Input")]
    pub(super) config: Option<PathBuf>,
    /// Output format.
    #[arg(short, long, default_value = "text", help_heading = "Output")]
    pub(super) output: Format,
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
    /// Exit with code 4 for a finding of this severity or worse.
    ///
    /// The values are listed from the most severe. downtime includes the loss of stored data, and data-loss adds lost
    /// pods and Jobs. Uncertain findings count, and accepted findings do not.
    #[arg(long, value_name = "SEVERITY", help_heading = "Findings")]
    pub(super) fail_on: Option<Threshold>,
    /// Only warn about input that was not read or rendered.
    ///
    /// Otherwise --fail-on exits with code 1. An empty or failed render in -f still does.
    #[arg(long, help_heading = "Findings")]
    pub(super) allow_partial: bool,
    /// Repeat the forecast, and serve its metrics at this address, such as 0.0.0.0:8080.
    ///
    /// The HTML page and the JSON result use the next port, and only the loopback address. A failed forecast is
    /// retried. --baseline is read once.
    #[arg(long, value_name = "ADDRESS", value_parser = parse_address, help_heading = "Output")]
    #[arg(conflicts_with_all = ["manifests", "base", "assume_cluster", "outage", "output", "fail_on", "allow_partial", "at"])]
    pub(super) serve: Option<SocketAddr>,
    /// Time between two forecasts of --serve.
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = parse_interval, requires = "serve", help_heading = "Output")]
    pub(super) interval: Duration,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) belay: BelayNamespace,
    #[command(flatten)]
    pub(in crate::cli) log: LogArgs,
}

/// The output format of a forecast.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// The verdict and the most severe findings.
    Text,
    /// Text with every finding, and one row per node and per pod.
    Wide,
    /// One JSON document. Later versions only add fields.
    Json,
    /// A self-contained HTML page with a timeline.
    Html,
    /// Markdown for a pull request comment or a job summary.
    Markdown,
    /// Annotations for a GitHub Actions workflow.
    Github,
}

/// The values of `--evictor`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientChoice {
    Auto,
    Named(EvictionClient),
}

/// The values of `--outage`.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Scope {
    Node,
    Zone,
}

/// The values of `--fail-on`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(in crate::cli) enum Threshold {
    Blocked,
    Downtime,
    DataLoss,
    Warning,
}

impl Threshold {
    pub(in crate::cli) fn severity(self) -> Severity {
        match self {
            Self::Blocked => Severity::Blocked,
            Self::Downtime => Severity::Downtime,
            Self::DataLoss => Severity::DataLoss,
            Self::Warning => Severity::Warning,
        }
    }
}

pub(in crate::cli) fn parse_selector(text: &str) -> Result<String, NotFound> {
    check_selector(text).map(|()| text.to_owned())
}

fn parse_namespace(text: &str) -> Result<String, &'static str> {
    let name = text.trim();
    let is_valid = !name.is_empty()
        && name
            .bytes()
            .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    if !is_valid {
        return Err("a namespace consists of lowercase letters, digits and hyphens");
    }
    Ok(name.to_owned())
}

fn parse_address(text: &str) -> Result<SocketAddr, &'static str> {
    text.parse().map_err(
        |_| "expected an IP address and a port, such as 127.0.0.1:8080, 0.0.0.0:8080 or [::]:8080",
    )
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let interval = parse_timeout(text)?;
    if interval < Duration::from_secs(1) {
        return Err("the interval must be at least 1s".to_owned());
    }
    Ok(interval)
}

fn parse_count(text: &str) -> Result<IntOrPercent, &'static str> {
    match IntOrPercent::parse(text) {
        None | Some(IntOrPercent::Percent(101..)) => {
            Err("expected a number of nodes or a percentage up to 100%, such as 3 or 33%")
        }
        Some(count) => Ok(count),
    }
}

pub(in crate::cli) fn parse_positive_count(text: &str) -> Result<IntOrPercent, &'static str> {
    let count = parse_count(text)?;
    if count.is_zero() {
        return Err("at least one node must be drained at a time");
    }
    Ok(count)
}

fn client_parser() -> impl TypedValueParser<Value = ClientChoice> {
    let flags = EvictionClient::all()
        .map(EvictionClient::flag)
        .chain(["auto"]);
    PossibleValuesParser::new(flags).map(|flag: String| {
        EvictionClient::from_flag(&flag).map_or(ClientChoice::Auto, ClientChoice::Named)
    })
}

impl ForecastArgs {
    /// Moves the file names among the node names to `-f`, because the shell expands `-f *.yaml` to `-f a.yaml b.yaml`.
    /// A file name is an error without `-f`, and with `--base`, to which it could also belong.
    pub(super) fn collect_manifests(&mut self) -> Result<(), UsageError> {
        let files: Vec<String> = self
            .names
            .extract_if(.., |name| Source::is_supported_file(Path::new(name)))
            .collect();

        let can_be_manifests = !self.manifests.is_empty() && self.base.is_empty();
        if !can_be_manifests && let Some(file) = files.first() {
            return Err(UsageError(format!(
                "{file} is a file, not a node: pass each file or its directory to -f, --base or --from"
            )));
        }

        self.manifests.extend(files.into_iter().map(PathBuf::from));
        Ok(())
    }

    /// Returns whether a file is in a directory of `-f` or `--base`, so that `--ignore` can exclude it.
    pub(super) fn is_in_directory(&self, file: &str) -> bool {
        let file = Path::new(file);
        self.manifests
            .iter()
            .chain(&self.base)
            .any(|source| file != source && file.starts_with(source))
    }

    /// Returns kubectl for `auto`, because the nodes are not known yet.
    fn client(&self) -> EvictionClient {
        if let Some(ClientChoice::Named(client)) = self.evictor {
            client
        } else {
            EvictionClient::default()
        }
    }

    /// Returns whether the nodes' labels choose the eviction client. Users drain named nodes themselves, and the labels
    /// of an assumed cluster only repeat the manifests' selectors.
    pub(super) fn detects_client(&self) -> bool {
        match self.evictor {
            Some(choice) => choice == ClientChoice::Auto,
            None => self.names.is_empty() && !self.assume_cluster,
        }
    }

    pub(super) fn is_client_default(&self) -> bool {
        self.evictor.is_none() && self.outage.is_none()
    }

    /// Rejects the flags that the eviction client does not support, and a `--maintenance` of more than a week.
    pub(super) fn check_client(&self) -> Result<(), UsageError> {
        let strategy = self.client().strategy;
        let problem = if self.maintenance.is_some() && !strategy.is_drain_command {
            "--maintenance requires --evictor belay"
        } else if self.maintenance > Some(Duration::from_hours(7 * 24)) {
            "--maintenance is the time for one node, and can be at most 168h"
        } else if self.surge.is_some() && !strategy.can_surge() {
            "this --evictor adds no surge nodes: remove --surge, or use --scale-up"
        } else {
            return Ok(());
        };
        Err(UsageError(problem.to_owned()))
    }

    pub(super) fn query(&self) -> Query {
        match self.outage {
            Some(Scope::Node) => Query::Outage(Outage {
                scope: OutageScope::Node,
                names: node_names(&self.names),
                scale_up: self.scale_up,
            }),
            Some(Scope::Zone) => Query::Outage(Outage {
                scope: OutageScope::Zone,
                names: self.names.clone(),
                scale_up: self.scale_up,
            }),
            None => Query::Drain(Drain {
                nodes: node_selection(&self.names, &self.node_pools, self.selector.as_deref()),
                client: self.client(),
                surge: self.surge,
                parallel: self.parallel,
                timeout_seconds: self.timeout.map(whole_seconds),
                maintenance_seconds: self.maintenance.map(whole_seconds),
                scale_up: self.scale_up,
                ..Drain::default()
            }),
        }
    }
}

/// Returns the seconds, rounded up.
pub(in crate::cli) fn whole_seconds(time: Duration) -> u64 {
    time.as_secs() + u64::from(time.subsec_nanos() > 0)
}

/// Returns the nodes that the flags select, or all nodes if none is set. clap allows at most one of the flags.
pub(in crate::cli) fn node_selection(
    names: &[String],
    pools: &[String],
    selector: Option<&str>,
) -> NodeSelection {
    match (selector, names, pools) {
        (Some(selector), ..) => NodeSelection::Selector(selector.to_owned()),
        (None, [], []) => NodeSelection::All,
        (None, _, []) => NodeSelection::Named(node_names(names)),
        (None, ..) => NodeSelection::Pools(pools.to_vec()),
    }
}

/// Returns the names without the prefix that `kubectl get nodes --output name` prints.
fn node_names(names: &[String]) -> Vec<String> {
    names
        .iter()
        .map(|name| name.strip_prefix("node/").unwrap_or(name).to_owned())
        .collect()
}
