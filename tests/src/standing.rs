//! A long-running test cluster, managed with `cargo xtask control-plane up`, `status` and `down`.
//!
//! A detached process owns the cluster and writes a [`Record`] to the work directory. The octet's lock, not that file,
//! shows whether the cluster is running.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal, setsid};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};

use crate::control_plane::{Options, client_from};
use crate::programs::Programs;
use crate::world::Cluster;
use crate::{clock, instance};

/// Name of the record's file in the work directory.
const RECORD: &str = "standing.json";

/// Timeout after which the process is killed. A normal stop takes well under a second.
const STOP_WITHIN: Duration = Duration::from_secs(20);

const POLL: Duration = Duration::from_millis(50);

/// The details of a long-running cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Record {
    /// The instance's octet A, which identifies the cluster.
    pub octet: u8,
    /// ID of the process that owns the cluster.
    pub process: u32,
    /// The administrator's kubeconfig.
    pub kubeconfig: PathBuf,
    /// A kubectl that matches the cluster's version.
    pub kubectl: PathBuf,
    /// The Helm binary.
    pub helm: PathBuf,
    /// Initial number of simulated nodes.
    pub nodes: usize,
    /// When the cluster became ready.
    pub since: jiff::Timestamp,
}

/// A cluster that is running on this machine.
#[derive(Debug, Clone)]
pub enum Running {
    /// A cluster that runs until it is stopped.
    Standing(Record),
    /// The octet of a cluster that belongs to a test run or demo, and stops with it.
    Temporary(u8),
}

/// The startup result that the detached process sends to its parent as a line of JSON.
#[derive(Debug, Serialize, Deserialize)]
enum Outcome {
    Ready(Record),
    Failed(String),
}

/// Starts a long-running cluster by running the current executable, detached. `args` must make it call [`serve`].
///
/// # Errors
/// If missing binaries cannot be built, or the cluster does not start.
pub fn start(args: &[&str]) -> anyhow::Result<Record> {
    // Build in the foreground, where the user can see the progress and interrupt it.
    Programs::ensure()?;
    let program = std::env::current_exe().context("cannot find this program's own path")?;
    let mut server = Command::new(program)
        .args(args)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .context("cannot start the process that owns the cluster")?;
    let output = server
        .stdout
        .take()
        .context("no pipe to the process that owns the cluster")?;
    let line = BufReader::new(output).lines().next();
    let line =
        line.context("the process that owns the cluster exited without reporting a result")??;
    match serde_json::from_str(&line)? {
        Outcome::Ready(record) => Ok(record),
        Outcome::Failed(message) => bail!("{message}"),
    }
}

/// Runs a cluster with `nodes` simulated nodes until SIGTERM or SIGINT. Writes the startup result to standard output.
///
/// # Errors
/// If the startup result cannot be written or the signal handlers cannot be installed.
pub fn serve(nodes: usize) -> anyhow::Result<()> {
    // Detach from the terminal's Ctrl-C and hangup. This fails only if there is no terminal to detach from.
    let _ = setsid();
    let started = Cluster::start(Options::default()).and_then(|cluster| {
        let record = cluster.block_on(prepare(&cluster, nodes))?;
        Ok((cluster, record))
    });
    let (cluster, outcome) = match started {
        Ok((cluster, record)) => (Some(cluster), Outcome::Ready(record)),
        Err(error) => (None, Outcome::Failed(format!("{error:#}"))),
    };
    let mut output = std::io::stdout();
    writeln!(output, "{}", serde_json::to_string(&outcome)?)
        .context("cannot report to the parent process")?;
    let Some(cluster) = cluster else {
        return Ok(());
    };
    cluster.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        Ok(())
    })
}

async fn prepare(cluster: &Cluster, nodes: usize) -> anyhow::Result<Record> {
    let names: Vec<String> = (1..=nodes).map(|number| format!("node-{number}")).collect();
    cluster.add_nodes(&names).await?;
    let control_plane = cluster.control_plane();
    let record = Record {
        octet: control_plane.octet(),
        process: std::process::id(),
        kubeconfig: cluster.kubeconfig(),
        kubectl: cluster.programs().kubectl.clone(),
        helm: cluster.programs().helm.clone(),
        nodes,
        since: clock::now(),
    };
    let path = control_plane.work_dir().join(RECORD);
    std::fs::write(&path, serde_json::to_string(&record)?)
        .with_context(|| format!("cannot write {}", path.display()))?;
    Ok(record)
}

/// Returns all clusters that are running on this machine.
pub fn running() -> Vec<Running> {
    let owned = instance::owned_octets().into_iter();
    owned
        .map(|octet| match read_record(octet) {
            Some(record) => Running::Standing(record),
            None => Running::Temporary(octet),
        })
        .collect()
}

fn read_record(octet: u8) -> Option<Record> {
    let text = std::fs::read_to_string(instance::work_dir_for(octet).join(RECORD)).ok()?;
    serde_json::from_str(&text).ok()
}

/// Checks that a long-running cluster's API server is ready.
///
/// # Errors
/// If it is not ready or does not respond.
pub async fn check(record: &Record) -> anyhow::Result<()> {
    let client = client_from(&record.kubeconfig).await?;
    let request = http::Request::get("/readyz").body(Vec::new())?;
    let response = tokio::time::timeout(Duration::from_secs(5), client.request_text(request)).await;
    response
        .context("the API server does not respond")?
        .map(drop)
        .context("the API server is not ready")
}

/// Stops a long-running cluster and waits until it is fully removed.
///
/// # Errors
/// If its process cannot be signaled or does not exit.
pub fn stop(record: &Record) -> anyhow::Result<()> {
    let id = i32::try_from(record.process).ok().and_then(Pid::from_raw);
    let id = id.with_context(|| format!("{} is not a valid process ID", record.process))?;
    let Ok(process) = pidfd_open(id, PidfdFlags::empty()) else {
        return wait_until_gone(record);
    };
    // A pidfd refers to one process, so a reused process ID is never signaled. If the octet is still owned now, that
    // process is the one that wrote the record.
    if !instance::owned_octets().contains(&record.octet) {
        return Ok(());
    }
    pidfd_send_signal(&process, Signal::TERM)
        .with_context(|| format!("cannot send SIGTERM to process {}", record.process))?;
    if wait_until_gone(record).is_err() {
        pidfd_send_signal(&process, Signal::KILL)
            .with_context(|| format!("cannot kill the process {}", record.process))?;
        wait_until_gone(record)?;
    }
    Ok(())
}

fn wait_until_gone(record: &Record) -> anyhow::Result<()> {
    let started = Instant::now();
    while instance::owned_octets().contains(&record.octet) {
        ensure!(
            started.elapsed() < STOP_WITHIN,
            "cluster {} is still running after {} s",
            record.octet,
            STOP_WITHIN.as_secs()
        );
        std::thread::sleep(POLL);
    }
    Ok(())
}
