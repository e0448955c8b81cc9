//! Runs a container as a local process, with the pod's arguments, environment, volumes, ServiceAccount token and
//! probes.

use std::fs::OpenOptions;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use kube::ResourceExt as _;
use serde_json::json;
use tokio::sync::mpsc;

use super::container::ContainerRunner;
use super::environment::{self, replace_listeners};
use super::kubelet::WriterGuard;
use super::probe::{self, Verdict};
use super::status::Termination;
use super::volumes::{self, Volumes};
use crate::control_plane::write_kubeconfig;
use crate::process::{self, Process, Signal};

/// Delay before retrying a failed start. A kubelet also retries, because a volume's source may be created after the
/// pod.
const RETRY: Duration = Duration::from_millis(250);

/// Where the ServiceAccount admission plugin mounts a pod's credentials.
const CREDENTIALS: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// The local executable that implements an image.
#[derive(Debug, Clone)]
pub struct Program {
    /// The executable, which acts as the image's entrypoint.
    pub path: PathBuf,
    /// The image's environment variables. The pod spec overrides them.
    pub environment: Vec<(String, String)>,
}

/// A running process and the resources that live as long as it does.
struct Started {
    process: Process,
    _volumes: Volumes,
    _writing: WriterGuard,
}

pub(super) async fn run(runner: &ContainerRunner, program: &Program) -> Termination {
    let started = tokio::select! {
        started = start(runner, program) => started,
        termination = runner.wait_for_exit() => return termination,
    };
    let Started { process, .. } = &started;
    runner.set_running();
    let (verdicts, mut verdicts_rx) = mpsc::unbounded_channel();
    let mut probes = std::pin::pin!(probe::watch(runner, verdicts));
    let mut sigterm = std::pin::pin!(runner.sigterm());
    let mut crash = std::pin::pin!(runner.crash());
    loop {
        tokio::select! {
            status = process.exited() => return termination_from(status),
            mut deadline = &mut sigterm => {
                process.signal(Signal::TERM);
                tokio::select! {
                    status = process.exited() => return termination_from(status),
                    () = deadline.passed() => return kill(process).await,
                    () = &mut crash => return kill(process).await,
                }
            }
            () = &mut crash => return kill(process).await,
            Some(verdict) = verdicts_rx.recv() => match verdict {
                Verdict::Ready(ready) => runner.set_ready(ready),
                Verdict::Kill(reason) => {
                    let grace = runner.pod.spec.as_ref().and_then(|spec| spec.termination_grace_period_seconds);
                    let grace = Duration::from_secs(grace.unwrap_or(30).max(0) as u64);
                    let status = process.terminate(grace).await;
                    return Termination { message: reason, ..termination_from(status) };
                }
            },
            never = &mut probes => match never {},
        }
    }
}

async fn kill(process: &Process) -> Termination {
    process.signal(Signal::KILL);
    termination_from(process.exited().await)
}

fn termination_from(status: Option<ExitStatus>) -> Termination {
    let code = status.and_then(|status| {
        status
            .code()
            .or_else(|| status.signal().map(|signal| 128 + signal))
    });
    Termination::with_code(code.unwrap_or(1))
}

/// Starts the program, retrying until everything it needs exists.
async fn start(runner: &ContainerRunner, program: &Program) -> Started {
    loop {
        match try_start(runner, program).await {
            Ok(started) => return started,
            Err(error) => {
                runner.set_waiting("CreateContainerError", format!("{error:#}"));
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}

async fn try_start(runner: &ContainerRunner, program: &Program) -> anyhow::Result<Started> {
    let (pod, host) = (&runner.pod, &runner.host);
    let pod_dir = host.pods_dir.join(pod.uid().unwrap_or_default());
    std::fs::create_dir_all(&pod_dir)
        .with_context(|| format!("cannot create {}", pod_dir.display()))?;
    let volumes = volumes::prepare(runner, &pod_dir).await?;
    let variables = environment::variables(runner, &program.environment).await?;

    let translate = |text: &str| -> anyhow::Result<String> {
        let text = volumes.mounts.translate(text);
        replace_listeners(&text, |port| {
            host.network.listen_address(runner.address, port)
        })
    };
    let mut command = process::guarded(&program.path);
    // Skip the first word of `command`. It replaces the image's entrypoint, which is always the registered program.
    let command_args = runner.spec.command.iter().flatten().skip(1);
    for arg in command_args.chain(runner.spec.args.iter().flatten()) {
        command.arg(translate(&environment::expand(arg, &variables))?);
    }
    command.current_dir(&pod_dir).env_clear();
    for (name, value) in &variables {
        command.env(name, translate(value)?);
    }
    if let Some(credentials) = volumes.mounts.get(CREDENTIALS) {
        let kubeconfig = pod_dir.join(format!("{}.kubeconfig", runner.spec.name));
        let user = json!({ "tokenFile": credentials.join("token") });
        let namespace = pod.namespace().unwrap_or_default();
        write_kubeconfig(&kubeconfig, host.server, &host.ca_file, &namespace, &user)?;
        command.env("KUBECONFIG", kubeconfig);
    }
    let path = host.log_file(
        &pod.namespace().unwrap_or_default(),
        &pod.name_any(),
        &runner.spec.name,
    );
    let log = OpenOptions::new()
        .create(true)
        .append(true)
        .open(&path)
        .with_context(|| format!("cannot write {}", path.display()))?;
    command
        .stdin(Stdio::null())
        .stdout(log.try_clone().context("cannot copy a file handle")?)
        .stderr(log);
    let writing = host.writers.begin(path);
    Ok(Started {
        process: host.spawner.spawn(command).await?,
        _volumes: volumes,
        _writing: writing,
    })
}
