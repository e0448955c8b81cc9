//! Construction of the Kubernetes client.

use std::time::Duration;

use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, Client, Config};
use thiserror::Error;

/// Connecting takes milliseconds inside a cluster. An API server that does not respond in this time is unavailable, and
/// it is better to let the caller retry.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Longest silence on an open watch. kube requests a watch timeout of 290 s and bookmarks arrive every minute, so a
/// connection that is silent for longer is dead.
const READ_TIMEOUT: Duration = Duration::from_secs(295);

/// A failure to create the client.
#[derive(Debug, Error)]
pub enum ClientError {
    /// Neither a kubeconfig nor an in-cluster configuration is usable.
    #[error(
        "no cluster is configured: not running in a pod, and the kubeconfig {kubeconfig} cannot be used: {reason}; \
         set KUBECONFIG"
    )]
    NoCluster {
        /// The file that was tried.
        kubeconfig: String,
        /// Why the file cannot be used.
        reason: String,
    },
    /// The client could not be built.
    #[error("cannot build the Kubernetes client; check the server address and the certificates in the kubeconfig")]
    Build(#[from] kube::Error),
}

/// Returns the message of the innermost error in the source chain.
pub fn root_cause(error: &dyn std::error::Error) -> String {
    std::iter::successors(Some(error), |error| error.source()).last().unwrap_or(error).to_string()
}

/// Describes a client error in one line: the API server's message, or why the API server is unreachable.
pub fn describe(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message.clone(),
        other => format!("cannot reach the API server: {}", root_cause(other)),
    }
}

/// Loads the client configuration from the kubeconfig or the pod's environment.
pub async fn infer() -> Result<Config, ClientError> {
    Config::infer().await.map_err(|error| ClientError::NoCluster {
        kubeconfig: std::env::var("KUBECONFIG").unwrap_or_else(|_| "~/.kube/config".to_owned()),
        reason: root_cause(&error),
    })
}

/// Creates a client for the webhook and the controller, with connect and read timeouts.
pub async fn connect() -> Result<Client, ClientError> {
    let mut config = infer().await?;
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    config.read_timeout = Some(READ_TIMEOUT);
    from_config(config)
}

/// Creates a client with kube's retries disabled.
///
/// By default kube retries a 429 or 503 response up to 15 times with backoff, so one write could hang for minutes.
/// Every caller has its own, shorter retry policy.
pub fn from_config(mut config: Config) -> Result<Client, ClientError> {
    config.default_retry = false;
    Ok(Client::try_from(config)?)
}

/// Returns the API for Karpenter's NodeClaims.
pub fn node_claims(client: &Client) -> Api<DynamicObject> {
    karpenter_api(client, "NodeClaim", "nodeclaims")
}

/// Returns the API for Karpenter's NodePools.
pub fn node_pools(client: &Client) -> Api<DynamicObject> {
    karpenter_api(client, "NodePool", "nodepools")
}

/// Returns an untyped API for Nodes, which preserves all their fields.
pub fn nodes(client: &Client) -> Api<DynamicObject> {
    Api::all_with(client.clone(), &ApiResource::erase::<k8s_openapi::api::core::v1::Node>(&()))
}

fn karpenter_api(client: &Client, kind: &str, plural: &str) -> Api<DynamicObject> {
    let kind = GroupVersionKind::gvk("karpenter.sh", "v1", kind);
    Api::all_with(client.clone(), &ApiResource::from_gvk_with_plural(&kind, plural))
}
