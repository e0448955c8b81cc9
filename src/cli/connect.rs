//! How commands for people reach a cluster: by kubectl's own flags, and with errors that say what to do.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use clap::{Args, ValueHint};
use kube::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};
use kube::{Client, Config};

use belay_api::config::parse_duration;
use belay_cluster::client::{self, ClientError};

/// Under which head `--help` lists these flags.
const HEADING: &str = "Cluster";

/// kubectl's flags, by their names there, as far as they say which cluster is meant and who asks. The namespace is not
/// among them: it says which objects are meant, which each command knows for itself.
#[derive(Args, Clone, Debug)]
pub(super) struct ConnectArgs {
    /// The kubeconfig file; by default those of $KUBECONFIG, or ~/.kube/config.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = HEADING)]
    kubeconfig: Option<PathBuf>,
    /// The context of the kubeconfig file; by default its current one.
    #[arg(long, help_heading = HEADING)]
    context: Option<String>,
    /// Act as this user (as system:serviceaccount:NAMESPACE:NAME, as a ServiceAccount).
    #[arg(long = "as", value_name = "USER", help_heading = HEADING)]
    user: Option<String>,
    /// Act as a member of this group; may be given several times.
    #[arg(long = "as-group", value_name = "GROUP", requires = "user", help_heading = HEADING)]
    groups: Vec<String>,
    /// How long one request may go without an answer, as in 10s or 2m; 0 for as long as it takes.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = timeout, help_heading = HEADING)]
    request_timeout: Duration,
}

/// Where Belay itself is.
#[derive(Args, Clone, Debug)]
pub(super) struct BelayNamespace {
    /// The namespace that Belay runs in.
    #[arg(long, value_name = "NAMESPACE", env = "POD_NAMESPACE", default_value = USUAL_NAMESPACE)]
    #[arg(help_heading = HEADING)]
    pub(super) belay_namespace: String,
}

const USUAL_NAMESPACE: &str = "belay-system";

impl BelayNamespace {
    /// The same; but instead of the usual one that of the cluster's only Belay, for who may see its webhook configuration.
    pub(super) async fn found(&self, client: &Client) -> String {
        if self.belay_namespace == USUAL_NAMESPACE
            && let Ok([(namespace, _)]) = belay_cluster::live::probe::find(client).await.as_deref()
        {
            return namespace.clone();
        }
        self.belay_namespace.clone()
    }
}

impl ConnectArgs {
    /// A client; its default namespace is the context's, as kubectl's is.
    pub(super) async fn connect(&self) -> anyhow::Result<Client> {
        Ok(client::of(self.config().await?)?)
    }

    /// The context's namespace; `default` where there is no context, as files can be read without one.
    pub(super) async fn namespace(&self) -> String {
        self.config().await.map_or_else(|_| "default".to_owned(), |config| config.default_namespace)
    }

    async fn config(&self) -> anyhow::Result<Config> {
        let mut config = match (&self.kubeconfig, &self.context) {
            (None, None) => client::infer().await.map_err(|error| match error {
                ClientError::NoCluster { kubeconfig, reason } => anyhow!(
                    "no way to reach a cluster: the kubeconfig {kubeconfig} cannot be used: {reason}; name another with \
                     --kubeconfig or $KUBECONFIG, or a context of it with --context"
                ),
                error @ ClientError::Build(_) => error.into(),
            })?,
            (file, context) => named(file.as_deref(), context.as_deref()).await?,
        };
        if let Some(user) = &self.user {
            config.auth_info.impersonate = Some(user.clone());
            config.auth_info.impersonate_groups = Some(self.groups.clone()).filter(|groups| !groups.is_empty());
        }
        let limit = Some(self.request_timeout).filter(|limit| !limit.is_zero());
        (config.read_timeout, config.write_timeout) = (limit, limit);
        config.connect_timeout =
            Some(limit.map_or(client::CONNECT_TIMEOUT, |limit| limit.min(client::CONNECT_TIMEOUT)));
        // Else the time in which a kept connection had nothing to do would count.
        config.reset_reader_on_write = true;
        Ok(config)
    }
}

/// What the flags name.
async fn named(file: Option<&Path>, context: Option<&str>) -> anyhow::Result<Config> {
    let (kubeconfig, of) = match file {
        Some(file) => (Kubeconfig::read_from(file), format!("the kubeconfig {}", file.display())),
        None => (Kubeconfig::read(), "the kubeconfig ($KUBECONFIG, or ~/.kube/config)".to_owned()),
    };
    let kubeconfig = kubeconfig.with_context(|| format!("cannot use {of}; name another with --kubeconfig"))?;
    let mut contexts: Vec<_> = kubeconfig.contexts.iter().map(|context| context.name.clone()).collect();
    contexts.sort_unstable();
    let known = if contexts.is_empty() { "it has none".to_owned() } else { format!("it has {}", contexts.join(", ")) };
    if let Some(context) = context.filter(|name| !contexts.iter().any(|context| context == name)) {
        bail!("{of} has no context {context:?}; {known}");
    }
    let options = KubeConfigOptions { context: context.map(str::to_owned), ..KubeConfigOptions::default() };
    Config::from_custom_kubeconfig(kubeconfig, &options).await.map_err(|error| match error {
        // An empty name is none.
        KubeconfigError::CurrentContextNotSet | KubeconfigError::LoadContext(_) => {
            anyhow!("the current context of {of} is not there; choose one with --context: {known}")
        }
        error => anyhow::Error::new(error).context(format!("cannot use {of}")),
    })
}

/// kubectl's spelling: a duration with its unit, or a plain 0.
fn timeout(text: &str) -> Result<Duration, String> {
    if text == "0" { Ok(Duration::ZERO) } else { parse_duration(text) }
}

#[cfg(test)]
mod tests;
