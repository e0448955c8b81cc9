//! The flags of `belay drain`.

use std::path::PathBuf;
use std::time::Duration;

use belay_core::names::{is_dns_label, is_dns_subdomain};
use belay_inspect::drain_plan::DrainQuery;
use clap::{ArgGroup, Args, ColorChoice, ValueEnum, ValueHint};

use crate::cli::LogArgs;
use crate::cli::connect::{BelayNamespace, ConnectArgs, timeout};
use crate::cli::forecast::args::{Threshold, node_selection, parse_selector, whole_seconds};

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
#[command(group = ArgGroup::new("nodes").required(true))]
pub(in crate::cli) struct DrainArgs {
    /// Nodes to drain, in this order.
    #[arg(value_name = "NAME", group = "nodes")]
    names: Vec<String>,
    /// Drain the nodes of this NodePool or node group. Can be repeated.
    #[arg(long = "node-pool", value_name = "POOL", value_delimiter = ',', group = "nodes")]
    node_pools: Vec<String>,
    /// Drain the nodes that match this label selector.
    #[arg(short = 'l', long, value_parser = parse_nonempty_selector, group = "nodes")]
    selector: Option<String>,
    /// Drain all nodes.
    #[arg(long, group = "nodes")]
    all: bool,
    /// Print the forecast and the handovers, and change nothing.
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not ask for confirmation. Without a terminal, --yes or --dry-run is required.
    #[arg(short, long)]
    pub(super) yes: bool,
    /// Shell command to run once a node is empty, with its name in BELAY_NODE. It must return only after the maintenance.
    /// The node is uncordoned when it is Ready again. Without --exec, all nodes are cordoned first, and remain so.
    #[arg(long, value_name = "COMMAND", value_parser = parse_command, value_hint = ValueHint::CommandString)]
    pub(super) exec: Option<String>,
    /// Shell command to repeat before each node until it succeeds.
    #[arg(long, value_name = "COMMAND", value_parser = parse_command, value_hint = ValueHint::CommandString)]
    pub(super) until: Option<String>,
    /// Time limit for each node, including its waits and commands. 0 waits indefinitely.
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = timeout)]
    timeout: Duration,
    /// Evict the pods of this Deployment without a handover. Can be repeated.
    #[arg(long, value_name = "NAMESPACE/NAME", value_delimiter = ',', value_parser = parse_deployment)]
    skip_handover: Vec<String>,
    /// Assume that an autoscaler adds nodes for pods that fit on no existing node.
    #[arg(long)]
    scale_up: bool,
    /// Refuse to drain if a finding that is not accepted has this severity or a worse one.
    #[arg(long, value_name = "SEVERITY", default_value = "data-loss", help_heading = "Findings")]
    pub(super) fail_on: Threshold,
    /// Accept the findings in this output of belay forecast -o json, unless they became worse.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "Findings")]
    pub(super) baseline: Option<PathBuf>,
    /// Output format.
    #[arg(short, long, default_value = "text", help_heading = "Output")]
    pub(super) output: Output,
    /// When to use color. auto uses color on a terminal, unless NO_COLOR is set or TERM is dumb.
    #[arg(long, value_name = "WHEN", default_value = "auto", help_heading = "Output")]
    pub(super) color: ColorChoice,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
    #[command(flatten)]
    pub(super) belay: BelayNamespace,
    #[command(flatten)]
    pub(in crate::cli) log: LogArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Output {
    /// A live view on a terminal, and otherwise one line per event.
    Text,
    /// One JSON object per event and line.
    Json,
}

/// An unset shell variable must not select every node.
fn parse_nonempty_selector(text: &str) -> Result<String, String> {
    if text.trim_matches([' ', ',']).is_empty() {
        return Err("the selector is empty; to drain all nodes, pass --all".to_owned());
    }
    parse_selector(text).map_err(|error| error.to_string())
}

fn parse_command(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() { Err("the command is empty") } else { Ok(text.to_owned()) }
}

fn parse_deployment(text: &str) -> Result<String, &'static str> {
    let path = text.strip_prefix("Deployment/").unwrap_or(text);
    let is_valid =
        path.split_once('/').is_some_and(|(namespace, name)| is_dns_label(namespace) && is_dns_subdomain(name));
    is_valid.then(|| path.to_owned()).ok_or("expected a Deployment's namespace and name, such as shop/web")
}

impl DrainArgs {
    pub(super) fn query(&self) -> DrainQuery {
        DrainQuery {
            nodes: node_selection(&self.names, &self.node_pools, self.selector.as_deref()),
            returns_nodes: self.exec.is_some(),
            scale_up: self.scale_up,
            timeout_seconds: whole_seconds(self.timeout),
            skipped: self.skip_handover.clone(),
            kubectl_flags: self.connect.kubectl_flags(),
        }
    }
}
