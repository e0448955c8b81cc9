//! Loads the address, certificates and credentials of a cluster from a kubeconfig.
//!
//! kube's loader is not used. It compares `NO_PROXY` with the address of the proxy instead of the server, applies it to
//! `proxy-url`, and fails on values that kubectl accepts, such as a trailing comma.

use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use kube::Config;
use kube::config::{AuthInfo, Cluster, Context, Kubeconfig, KubeconfigError, LoadDataError};

use super::error::ClientError;
use super::kubeconfig::Files;

/// Everything that is needed to connect to one cluster.
#[derive(Clone)]
pub struct ClientConfig {
    /// The server, certificates, credentials and timeouts. Its `proxy_url` and `default_retry` are not used.
    pub kube: Config,
    /// The cluster's `proxy-url`.
    pub(super) proxy_url: Option<String>,
    /// `None` for the in-cluster configuration.
    pub(super) user: Option<UserEntry>,
}

/// The location of a user's credentials.
#[derive(Clone, Debug)]
pub(super) struct UserEntry {
    pub(super) name: String,
    /// The context that has selected the user.
    context: String,
    /// The kubeconfig files, in order of precedence.
    pub(super) files: Vec<PathBuf>,
}

impl ClientConfig {
    /// Loads `file` or the default kubeconfig, and selects `context` or the current context. Uses the pod's
    /// ServiceAccount if neither argument is set and the default kubeconfig configures no cluster.
    pub async fn load(file: Option<&Path>, context: Option<&str>) -> Result<Self, ClientError> {
        Self::from_files(&Files::new(file), context, || Config::incluster().ok()).await
    }

    /// Returns the namespace of the context that [`Self::load`] selects, even if its cluster or its user is unusable.
    pub fn namespace(file: Option<&Path>, context: Option<&str>) -> Option<String> {
        let files = Files::new(file);
        let selected = select_context(&files.merge().ok()??, &files, context).ok()?;
        let namespace = selected.namespace.filter(|namespace| !namespace.is_empty());
        Some(namespace.unwrap_or_else(|| "default".to_owned()))
    }

    pub(super) async fn from_files(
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
                user: None,
            });
        };

        let selected = select_context(&kubeconfig, files, context)?;
        let name = context.or(kubeconfig.current_context.as_deref());
        let name = name.unwrap_or_default().to_owned();
        Self::from_context(kubeconfig, name, selected, files)
            .await
            .map_err(|error| files.error(error.to_string()))
    }

    /// Returns this configuration with the credentials that its context has now, unless that has none, or another
    /// server.
    pub(super) async fn with_current_login(&self) -> Option<Self> {
        let user = self.user.as_ref()?;
        // A pipe can be read only once.
        let paths = user.files.iter().filter(|path| path.is_file());
        let files = Files::Listed(paths.cloned().collect());
        let current = Self::from_files(&files, Some(&user.context), || None)
            .await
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
        renewed.user = current.user;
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

    async fn from_context(
        kubeconfig: Kubeconfig,
        context_name: String,
        context: Context,
        files: &Files,
    ) -> Result<Self, KubeconfigError> {
        let cluster = kubeconfig
            .clusters
            .into_iter()
            .find(|named| named.name == context.cluster)
            .and_then(|named| named.cluster)
            .ok_or(KubeconfigError::LoadClusterOfContext(context.cluster))?;
        let server = cluster
            .server
            .as_deref()
            .ok_or(KubeconfigError::MissingClusterUrl)?;

        let mut kube = server_config(server, &cluster).await?;
        if let Some(namespace) = context.namespace.filter(|namespace| !namespace.is_empty()) {
            kube.default_namespace = namespace;
        }

        // As in kubectl, a user that does not exist has no credentials.
        let name = context.user.unwrap_or_default();
        let user = kubeconfig
            .auth_infos
            .into_iter()
            .find(|named| named.name == name);
        let auth_info = user.and_then(|named| named.auth_info).unwrap_or_default();
        // kubectl sends credentials only over TLS (client-go, `tools/clientcmd/client_config.go`).
        kube.auth_info = if kube.cluster_url.scheme_str() == Some("https") {
            auth_info
        } else {
            impersonation(auth_info)
        };
        if let Some(exec) = &mut kube.auth_info.exec
            && exec.provide_cluster_info
        {
            exec.cluster = Some((&cluster).try_into()?);
        }

        Ok(Self {
            kube,
            proxy_url: cluster.proxy_url,
            user: Some(UserEntry {
                name,
                context: context_name,
                files: files.paths().to_vec(),
            }),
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

/// Returns a configuration with the address and the TLS settings of a cluster, but without credentials.
async fn server_config(server: &str, cluster: &Cluster) -> Result<Config, KubeconfigError> {
    let url = server_url(server)
        .parse()
        .map_err(KubeconfigError::ParseClusterUrl)?;

    let mut kube = Config::new(url);
    kube.root_cert = load_ca(
        cluster.certificate_authority_data.as_deref(),
        cluster.certificate_authority.as_deref(),
    )
    .await?;
    kube.accept_invalid_certs = cluster.insecure_skip_tls_verify.unwrap_or(false);
    kube.disable_compression = cluster.disable_compression.unwrap_or(false);
    kube.tls_server_name.clone_from(&cluster.tls_server_name);
    Ok(kube)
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

/// Returns the DER certificates of a PEM bundle in base64 or in a file, or `None` if neither is set.
pub(super) async fn load_ca(
    data: Option<&str>,
    file: Option<&str>,
) -> Result<Option<Vec<Vec<u8>>>, KubeconfigError> {
    let data = data.filter(|data| !data.is_empty());
    let file = file.filter(|file| !file.is_empty());
    let bundle = match (data, file) {
        (Some(data), _) => BASE64_STANDARD
            .decode(data.replace(['\r', '\n'], ""))
            .map_err(LoadDataError::DecodeBase64),
        (None, Some(file)) => tokio::fs::read(file)
            .await
            .map_err(|error| LoadDataError::ReadFile(error, file.into())),
        (None, None) => return Ok(None),
    };
    let bundle = bundle.map_err(KubeconfigError::LoadCertificateAuthority)?;

    let blocks = pem::parse_many(bundle).map_err(KubeconfigError::ParseCertificates)?;
    let certificates = blocks
        .into_iter()
        .filter(|block| block.tag() == "CERTIFICATE")
        .map(pem::Pem::into_contents)
        .collect();
    Ok(Some(certificates))
}
