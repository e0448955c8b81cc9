//! Starts and stops the servers: the admission webhook, the controller and the repeated forecast.

mod admin;
pub(crate) mod controller;
pub(crate) mod forecast;
mod listener;
pub(crate) mod metrics;
mod process;
pub(crate) mod webhook;

use std::net::SocketAddr;
use std::path::PathBuf;

/// The options of the webhook and the controller.
#[derive(Debug)]
pub(crate) struct Options {
    /// The configuration file.
    pub(crate) config: PathBuf,
    /// The directory with mounted certificates.
    pub(crate) certs: PathBuf,
    /// The address for probes and metrics.
    pub(crate) admin_listen: SocketAddr,
    /// The namespace of the server's pod.
    pub(crate) namespace: String,
    pub(crate) pod_name: Option<String>,
    pub(crate) pod_uid: Option<String>,
}
