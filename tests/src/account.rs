//! ServiceAccounts for the third-party tools that run alongside Belay. Each tool has a dedicated account, so that the
//! audit log attributes its writes to it.

use std::path::PathBuf;

use anyhow::Context as _;
use k8s_openapi::api::authentication::v1::TokenRequest;
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::Api;
use kube::api::PostParams;
use serde_json::json;

use crate::control_plane::write_kubeconfig;
use crate::world::Cluster;

/// Creates the ServiceAccount `name` in a namespace of the same name, if missing, and writes a kubeconfig for it. The
/// account is a cluster admin, because its permissions are not under test.
///
/// # Errors
/// If the API server rejects the objects, or the file cannot be written.
pub(crate) async fn kubeconfig(cluster: &Cluster, name: &str) -> anyhow::Result<PathBuf> {
    let objects = [
        json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } }),
        json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "name": name, "namespace": name } }),
        json!({
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "ClusterRoleBinding",
            "metadata": { "name": name },
            "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin" },
            "subjects": [{ "kind": "ServiceAccount", "name": name, "namespace": name }],
        }),
    ];
    let objects = objects.map(|object| object.to_string()).join("\n---\n");
    cluster
        .kubectl(["apply", "-f", "-"])
        .stdin(&objects)
        .ok()
        .await?;
    let path = cluster
        .control_plane()
        .work_dir()
        .join(format!("{name}.kubeconfig"));
    let user = json!({ "token": token(cluster, name).await? });
    let control_plane = cluster.control_plane();
    write_kubeconfig(
        &path,
        control_plane.server(),
        &control_plane.ca_file(),
        name,
        &user,
    )?;
    Ok(path)
}

/// Returns the username of an account created by [`kubeconfig`].
pub(crate) fn user(name: &str) -> String {
    format!("system:serviceaccount:{name}:{name}")
}

async fn token(cluster: &Cluster, name: &str) -> anyhow::Result<String> {
    let accounts: Api<ServiceAccount> = Api::namespaced(cluster.client(), name);
    let request: TokenRequest =
        serde_json::from_value(json!({ "spec": { "audiences": [], "expirationSeconds": 3600 } }))?;
    let response = accounts
        .create_token_request(name, &PostParams::default(), &request)
        .await;
    let response = response.with_context(|| format!("cannot request a token for {name}"))?;
    response
        .status
        .and_then(|status| status.token)
        .context("the TokenRequest response has no token")
}
