//! Errors of the client.

use kube::client::{AuthError, RustlsTlsError};
use thiserror::Error;

use super::proxy::InvalidProxy;

/// A failure to create the client, renew its credentials or decode a response. No message contains a credential.
#[derive(Debug, Error)]
pub enum ClientError {
    /// These files are empty or missing, and no in-cluster configuration applies.
    #[error(
        "no cluster is configured in {0}; specify a kubeconfig with --kubeconfig or $KUBECONFIG"
    )]
    NoCluster(String),
    #[error(
        "cannot use the kubeconfig {files}: {problem}; fix it, or specify another with --kubeconfig or $KUBECONFIG"
    )]
    Kubeconfig { files: String, problem: String },
    #[error("the kubeconfig {files} has no context {name:?}; available contexts: {available}")]
    UnknownContext {
        files: String,
        name: String,
        available: String,
    },
    #[error(
        "the current context of the kubeconfig {files} is unset or does not exist; select one with --context (available \
         contexts: {available})"
    )]
    NoCurrentContext { files: String, available: String },
    #[error(
        "the client certificate uses X.509 version 1, which Belay does not support; use a token, or issue the certificate \
         again with an extension such as extendedKeyUsage=clientAuth"
    )]
    CertificateVersion,
    #[error(
        "cannot decompress a response: {0}; set disable-compression: true for the cluster in the kubeconfig"
    )]
    Decompression(String),
    /// The URL of the proxy cannot be used.
    #[error(transparent)]
    Proxy(#[from] InvalidProxy),
    /// An exec plugin or auth provider failed, or a token, certificate or key cannot be read.
    #[error(
        "cannot get credentials for the cluster: {0}; log in again, or check the user in the kubeconfig"
    )]
    Credentials(String),
    /// The client could not be built.
    #[error(
        "cannot build the Kubernetes client; check the server address and the certificates in the kubeconfig"
    )]
    Build(#[source] kube::Error),
}

impl From<kube::Error> for ClientError {
    fn from(error: kube::Error) -> Self {
        match error {
            // kube's messages for these errors quote a command's arguments and output, or a line of the private key.
            kube::Error::Auth(AuthError::AuthExecRun { out, .. }) => Self::Credentials(format!(
                "the command of the auth-provider failed ({})",
                out.status
            )),
            kube::Error::RustlsTls(RustlsTlsError::InvalidIdentityPem(_)) => Self::Credentials(
                "the client certificate or its key is not in PEM format".to_owned(),
            ),
            kube::Error::RustlsTls(error)
                if error.to_string().contains("UnsupportedCertVersion") =>
            {
                Self::CertificateVersion
            }
            kube::Error::Auth(error) => Self::Credentials(error.to_string()),
            other => Self::Build(other),
        }
    }
}

/// Returns the message of the innermost error in the source chain.
pub fn root_cause(error: &dyn std::error::Error) -> String {
    std::iter::successors(Some(error), |error| error.source())
        .last()
        .unwrap_or(error)
        .to_string()
}
