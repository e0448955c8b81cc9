//! `belay webhook` and `belay controller`: arguments.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;

use super::block_on;
use super::logging::{self, LogArgs};
use crate::server::{self, Options};

#[derive(Debug, Args)]
pub(super) struct WebhookArgs {
    /// Where the API server calls, over HTTPS.
    #[arg(long, env = "BELAY_LISTEN", default_value = "0.0.0.0:8443")]
    listen: SocketAddr,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Args)]
struct ServerArgs {
    /// The configuration file.
    #[arg(long, env = "BELAY_CONFIG", default_value = "/etc/belay/config.yaml")]
    config: PathBuf,
    /// The folder of tls.crt, tls.key and ca.crt, where certs.mode is certManager or existingSecret.
    #[arg(long, env = "BELAY_CERTS", default_value = "/etc/belay-certs")]
    certs: PathBuf,
    /// Where /livez, /readyz and /metrics are served, over plain HTTP.
    #[arg(long, env = "BELAY_ADMIN_LISTEN", default_value = "0.0.0.0:8080")]
    admin_listen: SocketAddr,
    /// The namespace that Belay runs in.
    #[arg(long, env = "POD_NAMESPACE", default_value = "belay-system")]
    namespace: String,
    /// The name of the pod that Belay runs in: its identity in leader election and Events.
    #[arg(long, env = "POD_NAME")]
    pod_name: Option<String>,
    /// The UID of that pod, so that `kubectl describe` shows its Events.
    #[arg(long, env = "POD_UID")]
    pod_uid: Option<String>,
    #[command(flatten)]
    log: LogArgs,
}

#[derive(Debug, Args)]
pub(super) struct ControllerArgs {
    /// Label selector of the webhook's pods, where these are to be parted among the standby entries.
    #[arg(long, env = "BELAY_STANDBY_PODS", value_name = "SELECTOR")]
    standby_pods: Option<String>,
    /// A ClusterRole that is made the owner of the ConsolidationPlan, so that the plan goes with it.
    #[arg(long, env = "BELAY_PLAN_OWNER", value_name = "NAME")]
    plan_owner: Option<String>,
    #[command(flatten)]
    server: ServerArgs,
}

impl ServerArgs {
    /// Starts logging, and returns the options of the server.
    fn start_logging(self) -> anyhow::Result<Options> {
        let Self { config, certs, admin_listen, namespace, pod_name, pod_uid, log } = self;
        logging::start(&log)?;
        Ok(Options { config, certs, admin_listen, namespace, pod_name, pod_uid })
    }
}

pub(super) fn webhook(args: WebhookArgs) -> anyhow::Result<()> {
    server::webhook::run(&args.server.start_logging()?, args.listen)
}

pub(super) fn controller(args: ControllerArgs) -> anyhow::Result<()> {
    block_on(server::controller::run(args.server.start_logging()?, args.standby_pods, args.plan_owner))
}
