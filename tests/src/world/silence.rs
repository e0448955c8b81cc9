//! Makes a pod's open connections to the API server drop packets without a reset. New connections still work, as when
//! one of several API servers loses its machine.
//!
//! The harness copies each socket from the pod's process (pidfd_getfd(2)) and attaches a filter that drops every incoming
//! packet (socket(7), `SO_ATTACH_FILTER`). The filter ends with the socket, so there is nothing to undo.

use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use rustix::io::Errno;
use rustix::process::{PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};
use socket2::{SockFilter, Socket};

use super::cluster::Cluster;
use super::processes::process_of;
use super::workload::PodInfo;

/// The BPF instruction `BPF_RET | BPF_K` with the value 0, which accepts no byte of a packet.
const DROP_ALL: SockFilter = SockFilter::new(0x06, 0, 0, 0);

/// The connections that were silenced.
#[derive(Debug)]
pub struct Silenced {
    /// The link of each file descriptor in `/proc`, and its target, which identifies the socket.
    sockets: Vec<(PathBuf, PathBuf)>,
}

impl Silenced {
    /// Silences the connections that these pods have to the API server.
    ///
    /// # Errors
    /// If a pod has no process or no such connection, or the harness lacks permission to trace the process.
    pub fn connections_of(cluster: &Cluster, pods: &[PodInfo]) -> anyhow::Result<Self> {
        let server = cluster.control_plane().server();
        let mut sockets = Vec::new();
        for pod in pods {
            let (pid, count_before) = (process_of(pod)?, sockets.len());
            let process = pidfd_open(pid, PidfdFlags::empty()).context("pidfd_open")?;
            for entry in std::fs::read_dir(format!("/proc/{}/fd", pid.as_raw_nonzero()))? {
                let entry = entry?;
                // The process can close a file descriptor at any time.
                let Ok(target) = std::fs::read_link(entry.path()) else {
                    continue;
                };
                if !target.to_string_lossy().starts_with("socket:") {
                    continue;
                }
                let number = entry.file_name().to_string_lossy().parse()?;
                let socket = match pidfd_getfd(&process, number, PidfdGetfdFlags::empty()) {
                    Err(Errno::BADF) => continue,
                    copy => Socket::from(copy.context("pidfd_getfd")?),
                };
                if socket
                    .peer_addr()
                    .is_ok_and(|peer| peer.as_socket() == Some(server))
                {
                    socket
                        .attach_filter(&[DROP_ALL])
                        .context("SO_ATTACH_FILTER")?;
                    sockets.push((entry.path(), target));
                }
            }
            ensure!(
                sockets.len() > count_before,
                "{} has no connection to the API server",
                pod.name
            );
        }
        Ok(Self { sockets })
    }

    /// Checks that the processes have closed every silenced connection.
    ///
    /// # Errors
    /// If a connection is still open.
    pub fn ensure_closed(&self) -> anyhow::Result<()> {
        let is_open = |(link, target): &&(PathBuf, PathBuf)| {
            std::fs::read_link(link).is_ok_and(|now| now == *target)
        };
        let open = self.sockets.iter().filter(is_open).count();
        ensure!(
            open == 0,
            "{open} of {} silent connections are still open",
            self.sockets.len()
        );
        Ok(())
    }
}
