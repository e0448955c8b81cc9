//! Finds a pod's local process in order to suspend it or measure its memory.

use std::path::Path;

use anyhow::{Context as _, bail};
use rustix::process::{Pid, kill_process};

use super::workload::PodInfo;
use crate::process::Signal;

/// A process that was suspended with SIGSTOP. It resumes when this value is dropped.
#[derive(Debug)]
pub struct Paused(Pid);

impl Paused {
    /// Suspends a pod's process.
    ///
    /// # Errors
    /// If the pod has no process of its own.
    pub fn stop(pod: &PodInfo) -> anyhow::Result<Self> {
        let pid = process_of(pod)?;
        kill_process(pid, Signal::STOP).context("SIGSTOP")?;
        Ok(Self(pid))
    }
}

impl Drop for Paused {
    fn drop(&mut self) {
        // This fails harmlessly if the node agent has already terminated the pod.
        let _ = kill_process(self.0, Signal::CONT);
    }
}

/// Returns the resident memory of a pod's process in bytes (`VmRSS` in proc(5)).
///
/// # Errors
/// When the pod has no process of its own.
pub fn resident_memory(pod: &PodInfo) -> anyhow::Result<u64> {
    let path = format!("/proc/{}/status", process_of(pod)?.as_raw_nonzero());
    let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kilobytes = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    Ok(kilobytes.with_context(|| format!("no VmRSS in {path}"))? * 1024)
}

/// Finds a pod's process by its `KUBECONFIG`, whose path contains the pod's UID.
pub(super) fn process_of(pod: &PodInfo) -> anyhow::Result<Pid> {
    let uid_segment = format!("/{}/", pod.uid);
    let belongs_to_pod = |dir: &Path| {
        let environment = std::fs::read(dir.join("environ")).unwrap_or_default();
        let mut variables = environment
            .split(|byte| *byte == 0)
            .map(String::from_utf8_lossy);
        variables
            .any(|variable| variable.starts_with("KUBECONFIG=") && variable.contains(&uid_segment))
    };
    let dirs = std::fs::read_dir("/proc")
        .context("/proc")?
        .flatten()
        .map(|entry| entry.path());
    let pids = dirs
        .filter(|dir| belongs_to_pod(dir))
        .filter_map(|folder| folder.file_name()?.to_str()?.parse().ok());
    match *pids.collect::<Vec<i32>>() {
        [pid] => Pid::from_raw(pid).context("invalid process ID 0"),
        ref found => bail!("expected one process for pod {}, found {found:?}", pod.name),
    }
}
