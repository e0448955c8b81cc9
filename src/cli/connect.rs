//! Connects CLI commands to a cluster, using the same flags as kubectl.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use clap::{Args, ValueHint};
use kube::Client;
use kube::config::{Kubeconfig, KubeconfigError};

use belay_api::config::parse_duration;
use belay_cluster::client::{self, ClientConfig, ClientError, ProxyEnvironment};

/// The `--help` heading for these flags.
const HEADING: &str = "Cluster";

/// kubectl's flags that select the cluster and the user. Each command defines `--namespace` itself, because its meaning
/// differs between commands.
#[derive(Args, Clone, Debug)]
pub(super) struct ConnectArgs {
    /// Path to the kubeconfig file. Defaults to $KUBECONFIG, then ~/.kube/config, then the in-cluster configuration.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = HEADING)]
    kubeconfig: Option<PathBuf>,
    /// Kubeconfig context to use. Defaults to the current context.
    #[arg(long, help_heading = HEADING)]
    context: Option<String>,
    /// User to impersonate. For a ServiceAccount, use system:serviceaccount:NAMESPACE:NAME.
    #[arg(long = "as", value_name = "USER", help_heading = HEADING)]
    user: Option<String>,
    /// Group to impersonate. Requires --as. Can be repeated.
    #[arg(long = "as-group", value_name = "GROUP", requires = "user", help_heading = HEADING)]
    groups: Vec<String>,
    /// How long to wait for a response to each request, such as 10s or 2m. 0 disables the timeout.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = timeout, help_heading = HEADING)]
    request_timeout: Duration,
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
            && let Ok([(namespace, _)]) = belay_cluster::live::probe::find_installations(client).await.as_deref()
        {
            return namespace.clone();
        }
        self.belay_namespace.clone()
    }
}

impl ConnectArgs {
    /// Creates a client. As in kubectl, its default namespace is the context's.
    pub(super) async fn connect(&self) -> anyhow::Result<Client> {
        Ok(client::for_cli(&self.config().await?, &ProxyEnvironment::from_process())?)
    }

    /// Like [`Self::connect`]. Also returns the context that the user selected, or else the API server's host.
    pub(super) async fn connect_and_describe(&self) -> anyhow::Result<(Client, String)> {
        let config = self.config().await?;
        let name = match &self.context {
            Some(context) => format!("context {context}"),
            None => format!("the cluster at {}", config.kube.cluster_url.host().unwrap_or_default()),
        };
        Ok((client::for_cli(&config, &ProxyEnvironment::from_process())?, name))
    }

    /// Returns the flags that select the same cluster for kubectl, each quoted for a shell and preceded by a space.
    pub(super) fn kubectl_flags(&self) -> String {
        let kubeconfig = self.kubeconfig.as_deref().map(Path::to_string_lossy);
        let flags = [("kubeconfig", kubeconfig.as_deref()), ("context", self.context.as_deref())];
        flags.into_iter().filter_map(|(flag, value)| Some(format!(" --{flag}={}", shell_word(value?)))).collect()
    }

    /// Returns the context's namespace, or `default` if there is no context. Reading files does not need a context.
    pub(super) async fn namespace(&self) -> String {
        self.config().await.map_or_else(|_| "default".to_owned(), |config| config.kube.default_namespace)
    }

    async fn config(&self) -> anyhow::Result<ClientConfig> {
        let mut loaded = match (&self.kubeconfig, &self.context) {
            (None, None) => client::infer().await.map_err(|error| match error {
                ClientError::NoCluster { kubeconfig, reason } => anyhow!(
                    "cannot connect to a cluster: the kubeconfig {kubeconfig} cannot be used: {reason}; specify \
                     another file with --kubeconfig or $KUBECONFIG, or a context with --context"
                ),
                error => error.into(),
            })?,
            (file, context) => load_kubeconfig(file.as_deref(), context.as_deref()).await?,
        };
        let config = &mut loaded.kube;
        if let Some(user) = &self.user {
            config.auth_info.impersonate = Some(user.clone());
            config.auth_info.impersonate_groups = Some(self.groups.clone()).filter(|groups| !groups.is_empty());
        }
        let request_timeout = Some(self.request_timeout).filter(|limit| !limit.is_zero());
        (config.read_timeout, config.write_timeout) = (request_timeout, request_timeout);
        config.connect_timeout =
            Some(request_timeout.map_or(client::CONNECT_TIMEOUT, |limit| limit.min(client::CONNECT_TIMEOUT)));
        // Otherwise the idle time of a pooled connection would count toward the read timeout.
        config.reset_reader_on_write = true;
        Ok(loaded)
    }
}

/// Loads the kubeconfig file and context that the flags specify.
async fn load_kubeconfig(file: Option<&Path>, context: Option<&str>) -> anyhow::Result<ClientConfig> {
    let (kubeconfig, source) = match file {
        Some(file) => (Kubeconfig::read_from(file), format!("the kubeconfig {}", file.display())),
        None => (Kubeconfig::read(), "the kubeconfig ($KUBECONFIG, or ~/.kube/config)".to_owned()),
    };
    let kubeconfig =
        kubeconfig.with_context(|| format!("cannot use {source}; specify another file with --kubeconfig"))?;
    let mut contexts: Vec<_> = kubeconfig.contexts.iter().map(|context| context.name.clone()).collect();
    contexts.sort_unstable();
    let names = if contexts.is_empty() { "none".to_owned() } else { contexts.join(", ") };
    let context_hint = format!("available contexts: {names}");
    if let Some(context) = context.filter(|name| !contexts.iter().any(|context| context == name)) {
        bail!("{source} has no context {context:?}; {context_hint}");
    }
    ClientConfig::from_kubeconfig(kubeconfig, file, context).await.map_err(|error| match error {
        // An empty `current-context` is treated as unset.
        KubeconfigError::CurrentContextNotSet | KubeconfigError::LoadContext(_) if contexts.is_empty() => {
            anyhow!("{source} has no contexts; specify another file with --kubeconfig")
        }
        KubeconfigError::CurrentContextNotSet | KubeconfigError::LoadContext(_) => {
            anyhow!(
                "the current context of {source} is unset or does not exist; select one with --context ({context_hint})"
            )
        }
        error => anyhow::Error::new(error).context(format!("cannot use {source}")),
    })
}

/// Quotes text for a POSIX shell, unless that is not needed. A control character would split the line of a command.
fn shell_word(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:@".contains(letter);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace(char::is_control, "?").replace('\'', r"'\''"))
}

/// Parses a timeout as kubectl does: a duration with a unit, or `0`.
pub(super) fn timeout(text: &str) -> Result<Duration, String> {
    if text == "0" { Ok(Duration::ZERO) } else { parse_duration(text) }
}

#[cfg(test)]
mod tests;
