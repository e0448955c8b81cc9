//! Checks the user's permissions before the first write. The forecast has already listed most kinds.

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use k8s_openapi::api::authorization::v1::{ResourceAttributes, SelfSubjectAccessReview};
use kube::{Api, Client};

use crate::node::LEASE_NAMESPACE;

/// A verb, an API group and a resource.
type Permission = (&'static str, &'static str, &'static str);

/// What a run needs in all namespaces.
const REQUIRED: [Permission; 10] = [
    ("get", "", "nodes"),
    ("patch", "", "nodes"),
    ("get", "", "pods"),
    ("watch", "", "pods"),
    ("patch", "", "pods"),
    ("create", "", "pods/eviction"),
    ("watch", "apps", "deployments"),
    ("watch", "apps", "replicasets"),
    ("watch", "apps", "statefulsets"),
    ("list", "storage.k8s.io", "volumeattachments"),
];

pub(crate) async fn check(client: &Client, reads_leases: bool) -> anyhow::Result<()> {
    let leases =
        reads_leases.then_some((("get", "coordination.k8s.io", "leases"), LEASE_NAMESPACE));
    let needed: Vec<_> = REQUIRED
        .map(|one| (one, ""))
        .into_iter()
        .chain(leases)
        .collect();
    let missing = missing(client, &needed)
        .await
        .context("cannot check your permissions")?;
    ensure!(
        missing.is_empty(),
        "you lack permission to {}, so nothing was changed; ask for the ClusterRole in docs/examples/drain-role.yaml",
        missing.join(", ")
    );
    Ok(())
}

/// Returns the permissions that the user lacks. Each is needed in one namespace, or in all if that is empty.
pub(crate) async fn missing(
    client: &Client,
    needed: &[(Permission, &str)],
) -> kube::Result<Vec<String>> {
    let api = &Api::<SelfSubjectAccessReview>::all(client.clone());
    let reviews = needed
        .iter()
        .copied()
        .map(async |((verb, group, path), namespace)| {
            let (resource, subresource) = path.split_once('/').unwrap_or((path, ""));
            let permission = format!("{verb} {path}");
            let [verb, group, resource, subresource, namespace] =
                [verb, group, resource, subresource, namespace].map(|text| Some(text.to_owned()));
            let mut review = SelfSubjectAccessReview::default();
            review.spec.resource_attributes = Some(ResourceAttributes {
                group,
                namespace,
                resource,
                subresource,
                verb,
                ..ResourceAttributes::default()
            });
            let status = api.create(&<_>::default(), &review).await?.status;
            kube::Result::<_>::Ok(
                status
                    .is_none_or(|status| !status.allowed)
                    .then_some(permission),
            )
        });
    Ok(try_join_all(reviews).await?.into_iter().flatten().collect())
}
