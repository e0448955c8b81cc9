//! Selects the cluster and the user of a kubeconfig, from which kube loads its configuration.

use std::path::{Path, PathBuf};

use kube::Config;
use kube::config::{AuthInfo, Context, Kubeconfig, KubeconfigError};

use super::error::ClientError;
use super::kubeconfig::Files;

/// Everything that is needed to connect to one cluster.
#[derive(Clone)]
pub struct ClientConfig {
    /// The server, certificates, credentials and timeouts. Its `default_retry` is not used.
    pub kube: Config,
    /// The cluster's `proxy-url`.
    pub(super) proxy_url: Option<String>,
    /// `None` for the in-cluster configuration.
    pub(super) origin: Option<Origin>,
}

/// Where a configuration was read from.
#[derive(Clone, Debug)]
pub(super) struct Origin {
    context: String,
    /// The kubeconfig files, in order of precedence.
    files: Vec<PathBuf>,
}

impl ClientConfig {
    /// Loads `file` or the default kubeconfig, and selects `context` or the current context. Uses the pod's
    /// ServiceAccount if neither argument is set and the default kubeconfig configures no cluster.
    pub fn load(file: Option<&Path>, context: Option<&str>) -> Result<Self, ClientError> {
        Self::from_files(&Files::new(file), context, || Config::incluster().ok())
    }

    /// Returns the namespace of the context that [`Self::load`] selects, even if its cluster or its user is unusable.
    pub fn namespace(file: Option<&Path>, context: Option<&str>) -> Option<String> {
        let files = Files::new(file);
        let selected = select_context(&files.merge().ok()??, &files, context).ok()?;
        let namespace = selected.namespace.filter(|namespace| !namespace.is_empty());
        Some(namespace.unwrap_or_else(|| "default".to_owned()))
    }

    pub(super) fn from_files(
        files: &Files,
        context: Option<&str>,
        in_cluster: impl FnOnce() -> Option<Config>,
    ) -> Result<Self, ClientError> {
        let Some(kubeconfig) = files.merge()? else {
            let is_default = context.is_none() && !matches!(files, Files::Flag(_));
            let in_cluster = if is_default { in_cluster() } else { None };
            let kube = in_cluster.ok_or_else(|| ClientError::NoCluster(files.names()))?;
            return Ok(Self {
                kube,
                proxy_url: None,
                origin: None,
            });
        };

        let selected = select_context(&kubeconfig, files, context)?;
        let name = context.or(kubeconfig.current_context.as_deref());
        let name = name.unwrap_or_default().to_owned();
        Self::from_context(kubeconfig, name, &selected, files)
            .map_err(|error| files.error(error.to_string()))
    }

    /// Returns this configuration with the credentials that its context has now, unless that has none, or another
    /// server.
    pub(super) fn with_current_login(&self) -> Option<Self> {
        let origin = self.origin.as_ref()?;
        // A pipe can be read only once.
        let paths = origin.files.iter().filter(|path| path.is_file());
        let files = Files::Listed(paths.cloned().collect());
        let current = Self::from_files(&files, Some(&origin.context), || None)
            .inspect_err(|error| tracing::debug!(%error, "cannot read the kubeconfig again"))
            .ok()
            .filter(|current| current.has_credentials() && current.has_server_of(self))?;

        // The flags can have set the impersonation.
        let mut renewed = self.clone();
        let before = std::mem::replace(&mut renewed.kube.auth_info, current.kube.auth_info);
        if before.impersonate.is_some() {
            renewed.kube.auth_info.impersonate = before.impersonate;
            renewed.kube.auth_info.impersonate_groups = before.impersonate_groups;
        }
        Some(renewed)
    }

    /// After a logout, requests would be anonymous. Those get HTTP 403, which does not show that a login is needed.
    fn has_credentials(&self) -> bool {
        let user = &self.kube.auth_info;
        let has_token = user.token.is_some() || user.token_file.is_some();
        let has_key = user.client_key.is_some() || user.client_key_data.is_some();
        let has_program = user.exec.is_some() || user.auth_provider.is_some();
        has_token || has_key || has_program || user.password.is_some()
    }

    /// Several clusters can have the same private address.
    fn has_server_of(&self, other: &Self) -> bool {
        self.kube.cluster_url == other.kube.cluster_url
            && self.kube.root_cert == other.kube.root_cert
            && self.kube.tls_server_name == other.kube.tls_server_name
            && self.proxy_url == other.proxy_url
    }

    fn from_context(
        mut kubeconfig: Kubeconfig,
        context_name: String,
        context: &Context,
        files: &Files,
    ) -> Result<Self, KubeconfigError> {
        let cluster = kubeconfig
            .clusters
            .iter_mut()
            .find(|named| named.name == context.cluster)
            .and_then(|named| named.cluster.as_mut());
        let mut proxy_url = None;
        if let Some(cluster) = cluster {
            cluster.server = cluster.server.as_deref().map(server_url);
            // kube would otherwise parse the proxy's URL or variable, and reject a password such as `pa^ss`.
            proxy_url = cluster.proxy_url.replace("unused".to_owned());
        }

        kubeconfig.current_context = Some(context_name.clone());
        let mut kube = Config::try_from(kubeconfig)?;
        kube.proxy_url = None;
        let plugin = kube.auth_info.exec.as_mut();
        if let Some(cluster) = plugin.and_then(|plugin| plugin.cluster.as_mut()) {
            cluster.proxy_url.clone_from(&proxy_url);
        }
        if kube.default_namespace.is_empty() {
            "default".clone_into(&mut kube.default_namespace);
        }
        // kubectl sends credentials only over TLS (client-go, `tools/clientcmd/client_config.go`).
        if kube.cluster_url.scheme_str() != Some("https") {
            kube.auth_info = impersonation(kube.auth_info);
        }

        let origin = Origin {
            context: context_name,
            files: files.paths().to_vec(),
        };
        Ok(Self {
            kube,
            proxy_url,
            origin: Some(origin),
        })
    }
}

/// Returns a user without its credentials.
fn impersonation(user: AuthInfo) -> AuthInfo {
    AuthInfo {
        impersonate: user.impersonate,
        impersonate_uid: user.impersonate_uid,
        impersonate_groups: user.impersonate_groups,
        impersonate_user_extra: user.impersonate_user_extra,
        ..AuthInfo::default()
    }
}

/// Adds the default scheme to a server's address, and removes the user and password. The HTTP client does not send
/// them, but it logs them.
fn server_url(server: &str) -> String {
    let (scheme, address) = server.split_once("://").unwrap_or(("http", server));
    let host_start = address
        .split('/')
        .next()
        .and_then(|authority| authority.rfind('@'))
        .map_or(0, |at| at + 1);
    format!("{scheme}://{}", &address[host_start..])
}

/// Returns the context with the name `context`, or the current context if `context` is `None`. The error lists the
/// available contexts.
fn select_context(
    kubeconfig: &Kubeconfig,
    files: &Files,
    context: Option<&str>,
) -> Result<Context, ClientError> {
    let name = context.or(kubeconfig.current_context.as_deref());
    let found = kubeconfig
        .contexts
        .iter()
        .find(|named| Some(named.name.as_str()) == name);
    if let Some(selected) = found.and_then(|named| named.context.clone()) {
        return Ok(selected);
    }

    let mut names: Vec<&str> = kubeconfig
        .contexts
        .iter()
        .map(|named| named.name.as_str())
        .collect();
    if names.is_empty() {
        return Err(files.error("it has no contexts".to_owned()));
    }
    names.sort_unstable();

    Err(match context {
        Some(name) => ClientError::UnknownContext {
            files: files.names(),
            name: name.to_owned(),
            available: names.join(", "),
        },
        None => ClientError::NoCurrentContext {
            files: files.names(),
            available: names.join(", "),
        },
    })
}
