//! The commands that run a cluster. This crate defines their arguments, and the `xtask-cluster` binary executes them.
//!
//! The split keeps the test harness, which takes minutes to compile, out of all other commands.

use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;

use anyhow::{Context as _, anyhow};
use belay_test_programs::Programs;
use clap::{Args, Subcommand};

use crate::workspace::{self, BELAY_BIN};

/// A command that runs a cluster.
#[derive(Subcommand)]
pub enum Command {
    /// Drain a node with kubectl, without Belay and with its default policy, and count the failed requests.
    Demo(DemoArgs),
    /// Test install, drains, upgrade and uninstall on an existing cluster, and count the failed requests.
    ///
    /// The cluster needs two schedulable nodes, and must not have Belay installed. Each drain cordons one node, and
    /// evicts only the suite's own pods.
    Conformance(ConformanceArgs),
    /// Drain nodes repeatedly while parts of Belay and of the control plane are killed, and count the violations.
    Soak(SoakArgs),
    /// Manage a real Kubernetes control plane on this machine, with simulated nodes.
    #[command(subcommand)]
    ControlPlane(ControlPlane),
}

/// The arguments of `demo`.
#[derive(Debug, Args)]
pub struct DemoArgs {
    /// Keep the cluster running afterwards, until you press Ctrl-C.
    #[arg(long)]
    pub keep: bool,
    /// Use this cluster instead of starting one. The demo cordons the node that runs its pod during each drain. It evicts
    /// only its own pods, and protects only its own namespace.
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// A Belay image that the cluster can pull. Required with --kubeconfig, unless Belay is already installed.
    #[arg(long, requires = "kubeconfig", value_name = "REPOSITORY:TAG")]
    pub image: Option<String>,
    /// Replaces the example's image in the cluster of --kubeconfig. It must serve HTTP on port 8080, as a user other than root.
    #[arg(long, requires = "kubeconfig", value_name = "IMAGE")]
    pub web_image: Option<String>,
}

/// The arguments of `conformance`.
#[derive(Debug, Args)]
pub struct ConformanceArgs {
    /// The cluster to test.
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: PathBuf,
    /// A Belay image that the cluster can pull.
    #[arg(long, value_name = "REPOSITORY:TAG")]
    pub image: String,
    /// The chart to install, instead of this repository's.
    #[arg(long)]
    pub chart: Option<String>,
    /// Install with `scope.namespaces` and only Detach handovers.
    #[arg(long)]
    pub scoped: bool,
    /// The image of the web server and of the client. The client needs BusyBox's sh, timeout, usleep and wget.
    #[arg(long, value_name = "IMAGE", default_value = "nginx:alpine")]
    pub web_image: String,
    /// The port that this image listens on.
    #[arg(long, value_name = "PORT", default_value_t = 80)]
    pub web_port: u16,
}

/// The arguments of `soak`.
#[derive(Debug, Args)]
pub struct SoakArgs {
    /// The number of drains.
    #[arg(long, default_value_t = 1000)]
    pub drains: usize,
    /// The seed for the workloads, the drains and the faults.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// The number of workload sets to drain concurrently.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=32))]
    pub parallel: u8,
    /// Run with `failurePolicy: Ignore`, kill one webhook replica at a time, and count the evictions that bypass the webhook.
    #[arg(long)]
    pub ignore: bool,
    /// With --ignore, also disable the standby webhook entries.
    #[arg(long, requires = "ignore")]
    pub no_standby: bool,
    /// Also write the results to this file.
    #[arg(long, value_name = "FILE")]
    pub report: Option<PathBuf>,
}

/// The subcommands of `control-plane`.
#[derive(Subcommand)]
pub enum ControlPlane {
    /// Start a cluster that runs until `down`, and print the path of its kubeconfig.
    ///
    /// The first time, the programs are built from source, which takes minutes. Pods of the image `belay.dev/web` serve
    /// HTTP, and pods of any other image run without doing anything.
    Up {
        /// The number of simulated nodes.
        #[arg(long, default_value_t = 3)]
        nodes: usize,
    },
    /// List the running clusters.
    Status,
    /// Stop the clusters that `up` started, and remove what crashed ones left behind.
    Down {
        /// Stop only the cluster with this number.
        number: Option<u8>,
    },
    /// Run a cluster until SIGTERM. `up` starts this command in the background.
    #[command(hide = true)]
    Serve {
        /// The number of simulated nodes.
        #[arg(long)]
        nodes: usize,
    },
}

/// Builds `xtask-cluster`, and replaces this process by it, with the same arguments.
pub(crate) fn delegate(command: &Command) -> anyhow::Result<()> {
    let builds_belay = matches!(command, Command::Demo(_) | Command::Soak(_))
        && std::env::var_os(BELAY_BIN).is_none();
    let mut cargo = workspace::cargo();
    // Both packages are always selected, so that their dependencies are compiled once, with the same features.
    cargo.args([
        "build",
        "--locked",
        "--package=belay",
        "--package=xtask-cluster",
        "--bin=xtask-cluster",
    ]);
    cargo.args(builds_belay.then_some("--bin=belay"));
    // A newcomer waits for this build. Incremental state and the optimizations for tests only make it slower.
    cargo
        .arg("--config=profile.dev.package.belay-holds.opt-level=0")
        .arg("--config=profile.dev.package.cel.opt-level=0")
        .env("CARGO_INCREMENTAL", "0");
    let executables = std::thread::scope(|scope| {
        let needs_control_plane = matches!(
            command,
            Command::Demo(DemoArgs {
                kubeconfig: None,
                ..
            })
        );
        let download = needs_control_plane.then(|| scope.spawn(Programs::ensure));
        let executables = workspace::build(&mut cargo)?;
        if let Some(download) = download {
            download
                .join()
                .map_err(|_| anyhow!("the download of the control plane panicked"))??;
        }
        anyhow::Ok(executables)
    })?;
    let path_of = |name: &str| {
        let found = executables
            .iter()
            .find(|executable| executable.target == name);
        found
            .map(|executable| &executable.path)
            .with_context(|| format!("cargo did not build {name}"))
    };
    let mut process = std::process::Command::new(path_of("xtask-cluster")?);
    if builds_belay {
        process.env(BELAY_BIN, workspace::pin(path_of("belay")?, "cluster")?);
    }
    Err(process.args(std::env::args_os().skip(1)).exec()).context("cannot run xtask-cluster")
}
