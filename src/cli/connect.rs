//! Connects CLI commands to a cluster, using the same flags as kubectl.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueHint};
use kube::Client;
use tokio::sync::OnceCell;

use belay_client::connection;
use belay_client::connection::{ClientConfig, ClientError, ProxyEnvironment};
use belay_config::parse_duration;

use super::output::write_err;

/// The `--help` heading for these flags.
const HEADING: &str = "Cluster";

/// The same limit as in client-go (`transport/cache.go`).
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// The configuration and the client, which a command loads only once: a kubeconfig can be a pipe, and a login can
/// prompt the user.
#[derive(Clone, Default)]
struct Connection {
    config: OnceCell<Box<ClientConfig>>,
    client: OnceCell<Client>,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}

/// kubectl's flags that select the cluster and the user. `--namespace` is not among them, because its meaning differs
/// between commands.
#[derive(Args, Clone, Debug)]
pub(super) struct ConnectArgs {
    /// Path to the kubeconfig file.
    ///
    /// Defaults to $KUBECONFIG, then ~/.kube/config, then the in-cluster configuration.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = HEADING)]
    kubeconfig: Option<PathBuf>,
    /// Kubeconfig context to use. Defaults to the current context.
    #[arg(long, help_heading = HEADING)]
    context: Option<String>,
    /// User to impersonate.
    ///
    /// For a ServiceAccount, use system:serviceaccount:NAMESPACE:NAME.
    #[arg(long = "as", value_name = "USER", help_heading = HEADING)]
    user: Option<String>,
    /// Group to impersonate. Requires --as. Can be repeated.
    #[arg(long = "as-group", value_name = "GROUP", requires = "user", help_heading = HEADING)]
    groups: Vec<String>,
    /// How long to wait for a response to each request, such as 10s or 2m. 0 disables the timeout.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = timeout, help_heading = HEADING)]
    pub(super) request_timeout: Duration,
    #[arg(skip)]
    connection: Connection,
}

/// The `--belay-namespace` flag.
#[derive(Args, Clone, Debug)]
pub(super) struct BelayNamespace {
    /// Namespace that Belay is installed in.
    #[arg(long, value_name = "NAMESPACE", env = "POD_NAMESPACE", default_value = DEFAULT_NAMESPACE)]
    #[arg(help_heading = HEADING)]
    pub(super) belay_namespace: String,
}

const DEFAULT_NAMESPACE: &str = "belay-system";

impl BelayNamespace {
    /// Returns Belay's namespace. If the flag has its default value and the caller can list webhook configurations,
    /// returns the namespace of the cluster's only Belay installation.
    pub(super) async fn resolve(&self, client: &Client) -> String {
        if self.belay_namespace == DEFAULT_NAMESPACE
            && let Ok([(namespace, _)]) = belay_cache::live::probe::find_installations(client)
                .await
                .as_deref()
        {
            return namespace.clone();
        }
        self.belay_namespace.clone()
    }
}

impl ConnectArgs {
    /// Returns the command's client. As in kubectl, its default namespace is the context's.
    pub(super) async fn connect(&self) -> anyhow::Result<Client> {
        let create = async || {
            let config = self.config().await?;
            let client = connection::for_cli(config, &ProxyEnvironment::from_process())?;
            anyhow::Ok(client)
        };
        let client = self.connection.client.get_or_try_init(create).await?;
        Ok(client.clone())
    }

    /// Like [`Self::connect`]. Also returns the cluster's [name](Self::describe).
    pub(super) async fn connect_and_describe(&self) -> anyhow::Result<(Client, String)> {
        Ok((self.connect().await?, self.describe().await?))
    }

    /// Like [`Self::connect_and_describe`], for a command that can outlast its connections and its login.
    pub(super) async fn connect_for_long_run(&self) -> anyhow::Result<(Client, String)> {
        let client =
            connection::for_long_run(self.config().await?, &ProxyEnvironment::from_process())?;
        Ok((client, self.describe().await?))
    }

    /// Returns the URL of the API server.
    pub(super) async fn server(&self) -> anyhow::Result<String> {
        Ok(self.config().await?.kube.cluster_url.to_string())
    }

    /// Returns the context that the user selected, or else the API server's host.
    async fn describe(&self) -> anyhow::Result<String> {
        let config = self.config().await?;
        Ok(match &self.context {
            Some(context) => format!("context {context}"),
            None => format!(
                "the cluster at {}",
                config.kube.cluster_url.host().unwrap_or_default()
            ),
        })
    }

    /// Returns the flags that select the same cluster for kubectl, each quoted for a shell and preceded by a space.
    pub(super) fn kubectl_flags(&self) -> String {
        let mut flags = Vec::new();
        if let Some(path) = &self.kubeconfig {
            flags.push(format!(
                " --kubeconfig={}",
                belay_messages::shell::word(&path.to_string_lossy())
            ));
        }
        if let Some(context) = &self.context {
            flags.push(format!(
                " --context={}",
                belay_messages::shell::word(context)
            ));
        }
        flags.concat()
    }

    /// Returns the context's namespace. A command that only reads files must work without a usable kubeconfig, so that
    /// gives `default`. Only a context that the user has named must exist.
    pub(super) async fn namespace(&self) -> anyhow::Result<String> {
        let error = match self.config().await {
            Ok(config) => return Ok(config.kube.default_namespace.clone()),
            Err(error) => error,
        };
        let context = self.context.as_deref();
        if let Some(namespace) = ClientConfig::namespace(self.kubeconfig.as_deref(), context) {
            return Ok(namespace);
        }

        match error.downcast_ref() {
            _ if context.is_some() => return Err(error),
            Some(ClientError::NoCluster(_) | ClientError::NoCurrentContext { .. }) => {}
            _ => write_err(format_args!(
                "Belay uses the namespace default, unless you specify --namespace: {error:#}"
            )),
        }
        Ok("default".to_owned())
    }

    async fn config(&self) -> anyhow::Result<&ClientConfig> {
        let load = || std::future::ready(self.load());
        let config = self.connection.config.get_or_try_init(load).await?;
        Ok(config)
    }

    fn load(&self) -> anyhow::Result<Box<ClientConfig>> {
        let mut loaded = Box::new(ClientConfig::load(
            self.kubeconfig.as_deref(),
            self.context.as_deref(),
        )?);
        let config = &mut loaded.kube;

        if let Some(user) = &self.user {
            config.auth_info.impersonate = Some(user.clone());
        }
        if !self.groups.is_empty() {
            config.auth_info.impersonate_groups = Some(self.groups.clone());
        }

        let request_timeout = (!self.request_timeout.is_zero()).then_some(self.request_timeout);
        let connect_timeout =
            request_timeout.map_or(CONNECT_TIMEOUT, |limit| limit.min(CONNECT_TIMEOUT));
        config.read_timeout = request_timeout;
        config.write_timeout = request_timeout;
        config.connect_timeout = Some(connect_timeout);
        // Otherwise the idle time of a pooled connection would count toward the read timeout.
        config.reset_reader_on_write = true;

        Ok(loaded)
    }
}

/// Parses a duration with a unit, or `0`.
pub(super) fn timeout(text: &str) -> Result<Duration, String> {
    if text == "0" {
        Ok(Duration::ZERO)
    } else {
        parse_duration(text)
    }
}

#[cfg(test)]
mod tests;
