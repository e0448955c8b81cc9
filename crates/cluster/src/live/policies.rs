//! A live read of the HandoverPolicies that report a workload as protected.

use belay_api::HandoverPolicy;
use belay_decide::policy::evictor_matches;
use belay_decide::view::DeploymentView;
use futures::future::BoxFuture;
use k8s_openapi::api::apps::v1::Deployment;
use kube::Api;
use kube::api::ListParams;
use kube::core::DeserializeGuard;

use super::pods::LiveReader;
use crate::populate;

impl LiveReader {
    /// Returns whether a policy selects the workload, reports `Protected: True`, and does not ignore this eviction
    /// client. The error is a message for users.
    pub fn is_reported_protected<'a>(
        &'a self,
        workload: &'a DeploymentView,
        evictor: &'a str,
    ) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(self.read_in_time(move |reader| async move {
            let policies: Api<DeserializeGuard<HandoverPolicy>> =
                Api::namespaced(reader.client.clone(), &workload.namespace);
            let listed = policies.list(&ListParams::default()).await?;
            let mut policies: Vec<_> = listed.iter().map(populate::policy).collect();
            policies.retain(|policy| {
                policy
                    .stored_protected()
                    .is_some_and(|stored| stored.is_true)
                    && !evictor_matches(&policy.view.settings.ignore_evictors, evictor)
            });
            let is_selected =
                |workload: &DeploymentView| policies.iter().any(|it| it.target.selects(workload));
            if is_selected(workload) || policies.iter().all(|policy| policy.view.by_name) {
                return Ok(is_selected(workload));
            }
            // A selector can match a label that is not cached yet.
            let deployments: Api<Deployment> = Api::namespaced(reader.client, &workload.namespace);
            let labels = deployments
                .get_metadata_opt(&workload.name)
                .await?
                .and_then(|live| live.metadata.labels);
            Ok(labels.is_some_and(|labels| {
                is_selected(&DeploymentView {
                    labels,
                    ..workload.clone()
                })
            }))
        }))
    }
}
