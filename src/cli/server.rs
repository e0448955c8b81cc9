//! `belay webhook` and `belay controller`: arguments.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use webhook_certs::ClientAuth;

use super::block_on;
use super::logging::{self, LogArgs};
use crate::server::controller::ControllerOptions;
use crate::server::{self, Options};

pub(super) const WEBHOOK_HELP: &str = "Examples:
  belay webhook --config config.yaml --listen 127.0.0.1:8443

Exit codes:
  0  The server shut down after SIGTERM or SIGINT.
  1  The server could not start, or one of its tasks failed.
  2  Invalid arguments.";

pub(super) const CONTROLLER_HELP: &str = "Examples:
  belay controller --config config.yaml --namespace belay-system

Exit codes:
  0  The controller shut down after SIGTERM or SIGINT.
  1  The controller could not start, or one of its tasks failed.
  2  Invalid arguments.";

#[derive(Debug, Args)]
pub(super) struct WebhookArgs {
    /// Address that serves admission requests from the API server, over HTTPS. `[::]` includes IPv4.
    #[arg(long, env = "BELAY_LISTEN", default_value = "[::]:8443")]
    listen: SocketAddr,
    /// PEM file with the CAs of the API server's client certificate. If set, all other clients are rejected.
    #[arg(long, value_name = "FILE", requires = "client_name")]
    client_ca: Option<PathBuf>,
    /// Common name that the client certificate can have. Repeat the flag for several names.
    #[arg(long, value_name = "NAME", requires = "client_ca")]
    client_name: Vec<String>,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, Args)]
struct ServerArgs {
    /// Path to the configuration file.
    #[arg(long, env = "BELAY_CONFIG", default_value = "/etc/belay/config.yaml")]
    config: PathBuf,
    /// Directory that contains tls.crt, tls.key and ca.crt. Used if certs.mode is certManager or existingSecret.
    #[arg(long, env = "BELAY_CERTS", default_value = "/etc/belay-certs")]
    certs: PathBuf,
    /// Address that serves /livez, /readyz and /metrics, over plain HTTP.
    #[arg(long, env = "BELAY_ADMIN_LISTEN", default_value = "[::]:8080")]
    admin_listen: SocketAddr,
    /// Namespace that Belay is installed in.
    #[arg(long, env = "POD_NAMESPACE", default_value = "belay-system")]
    namespace: String,
    /// Name of this pod. Identifies the replica in leader election and in Events.
    #[arg(long, env = "POD_NAME")]
    pod_name: Option<String>,
    /// UID of this pod. Needed for `kubectl describe pod` to show Belay's Events.
    #[arg(long, env = "POD_UID")]
    pod_uid: Option<String>,
    #[command(flatten)]
    log: LogArgs,
}

#[derive(Debug, Args)]
pub(super) struct ControllerArgs {
    /// Label selector for the webhook pods. If set, the controller distributes these pods among the standby webhook
    /// entries.
    #[arg(long, env = "BELAY_STANDBY_PODS", value_name = "SELECTOR")]
    standby_pods: Option<String>,
    /// ClusterRole to set as the owner of the ConsolidationPlan, so that the plan is deleted with it.
    #[arg(long, env = "BELAY_PLAN_OWNER", value_name = "NAME")]
    plan_owner: Option<String>,
    #[command(flatten)]
    server: ServerArgs,
}

impl ServerArgs {
    /// Starts logging, and returns the options of the server.
    fn start_logging(self) -> anyhow::Result<Options> {
        logging::start(&self.log)?;
        Ok(Options {
            config: self.config,
            certs: self.certs,
            admin_listen: self.admin_listen,
            namespace: self.namespace,
            pod_name: self.pod_name,
            pod_uid: self.pod_uid,
        })
    }
}

pub(super) fn webhook(args: WebhookArgs) -> anyhow::Result<()> {
    let clients = args
        .client_ca
        .map(|file| load_client_auth(&file, args.client_name));
    let options = args.server.start_logging()?;
    server::webhook::run(&options, args.listen, clients.transpose()?)
}

fn load_client_auth(ca_file: &Path, names: Vec<String>) -> anyhow::Result<ClientAuth> {
    let problem = || {
        format!(
            "cannot use the client CAs in {} (check webhook.clientAuth.caBundle)",
            ca_file.display()
        )
    };
    let pem = std::fs::read(ca_file).with_context(problem)?;
    ClientAuth::new(&pem, names).with_context(problem)
}

pub(super) fn controller(args: ControllerArgs) -> anyhow::Result<()> {
    let options = args.server.start_logging()?;
    let controller_options = ControllerOptions {
        standby_pods: args.standby_pods,
        plan_owner: args.plan_owner,
    };
    block_on(server::controller::run(options, controller_options))
}
