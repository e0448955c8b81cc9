//! Ensures that Belay no longer writes before a cleanup: stops it for an uninstall, or waits for an upgrade's rollout.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use belay_kube_rules::managers::{ARGO_CD_TRACKING_ID, HELM_RELEASE_NAME};
use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, ValidatingWebhookConfiguration,
};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams, ObjectMeta, Patch, PatchParams};
use kube::core::Selector;
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::read_error;
use belay_client::call::{ApplyError, belay_patch_params, with_timeout};

/// Timeout for the controller to stop or roll out. Termination takes at most 30 seconds, but a rollout pulls an image.
const WAIT_TIMEOUT: Duration = Duration::from_mins(3);

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Label selector for the controller's pods, used if its Deployment does not exist.
const CONTROLLER_PODS: &str =
    "app.kubernetes.io/part-of=belay,app.kubernetes.io/component=controller";

/// Annotations that Helm (and therefore Flux) and Argo CD set on the objects they install. These tools run a hook at
/// the right time, whereas `kubectl apply` creates the hook's Job like any other object.
const INSTALLER_ANNOTATIONS: [&str; 2] = [HELM_RELEASE_NAME, ARGO_CD_TRACKING_ID];

/// Argo CD's field manager. It identifies Argo CD when it tracks objects by a label that every chart sets.
const ARGO_CD_FIELD_MANAGER: &str = "argocd-controller";

/// The controller Deployment and the webhook configurations of a Belay installation.
pub struct Installation<'a> {
    pub client: &'a Client,
    pub namespace: &'a str,
    pub controller: &'a str,
    pub validating: &'a str,
    pub mutating: &'a str,
}

impl Installation<'_> {
    fn describe_deployment(&self) -> String {
        format!("Deployment {}/{}", self.namespace, self.controller)
    }

    fn deployments(&self) -> Api<Deployment> {
        Api::namespaced(self.client.clone(), self.namespace)
    }

    async fn deployment(&self) -> anyhow::Result<Option<Deployment>> {
        let api = self.deployments();
        with_timeout(self.describe_deployment(), api.get_opt(self.controller))
            .await
            .map_err(read_error)
    }

    /// Returns whether Belay was installed by a tool that runs the uninstall hook only during an uninstall. Returns
    /// `None` if neither the controller nor the MutatingWebhookConfiguration exists.
    pub(super) async fn runs_hooks(&self) -> anyhow::Result<Option<bool>> {
        if let Some(deployment) = self.deployment().await? {
            return Ok(Some(is_installed_with_hooks(&deployment.metadata)));
        }

        let configuration = self.mutating_configuration().await?;
        Ok(configuration.map(|configuration| is_installed_with_hooks(&configuration.metadata)))
    }

    async fn mutating_configuration(&self) -> anyhow::Result<Option<MutatingWebhookConfiguration>> {
        let api = Api::all(self.client.clone());
        let object = format!("MutatingWebhookConfiguration {}", self.mutating);
        with_timeout(object, api.get_opt(self.mutating))
            .await
            .map_err(read_error)
    }

    /// Deletes the validating and then the mutating webhook configuration, scales the controller to zero, and waits for
    /// its pods to terminate. The controller is last, because without it the webhook would block drains needlessly.
    ///
    /// All writes run as a dry run first, so that a rejected write leaves Belay unchanged. Returns whether evictions
    /// still reach the webhook, which they do if the caller lacks permission to delete the validating configuration.
    pub(super) async fn stop(&self) -> anyhow::Result<bool> {
        let deployment = self.deployment().await?;
        if deployment.is_none() {
            self.ensure_names_match().await?;
        }

        self.disable(true)
            .await
            .context("cannot stop Belay; nothing was changed, and Belay is still running")?;
        let is_webhook_active = self.disable(false).await?;

        if let Some(deployment) = deployment {
            let controller_pods = pod_list_params(deployment)?;
            let awaited = format!("the pods of {} to terminate", self.describe_deployment());
            wait_for(&awaited, async || {
                self.ensure_no_pods(&controller_pods, |_| true).await
            })
            .await?;
        }

        Ok(is_webhook_active)
    }

    /// Fails if the missing Deployment is due to a wrong name: the webhook runs in another namespace, or controller
    /// pods are running. A typo must not delete the webhooks and leave the controller running.
    async fn ensure_names_match(&self) -> anyhow::Result<()> {
        let entries = self
            .mutating_configuration()
            .await?
            .and_then(|configuration| configuration.webhooks)
            .unwrap_or_default();
        let other_namespace = entries
            .into_iter()
            .filter_map(|entry| entry.client_config.service)
            .map(|service| service.namespace)
            .find(|namespace| namespace != self.namespace);
        if let Some(other) = other_namespace {
            bail!(
                "Belay runs in the namespace {other}, not in {}; set --belay-namespace",
                self.namespace
            );
        }

        let controllers = ListParams::default().labels(CONTROLLER_PODS);
        let object = self.describe_deployment();
        let result = self
            .ensure_no_pods(&controllers, |pod| pod.deletion_timestamp.is_none())
            .await;
        result.with_context(|| {
            format!(
                "{object} not found, but controller pods are running; check --controller and --mutating-configuration"
            )
        })
    }

    /// Performs the writes of [`Self::stop`]. Returns whether evictions still reach the webhook, or in a dry run,
    /// whether they would after the real writes.
    async fn disable(&self, dry_run: bool) -> Result<bool, ApplyError> {
        let deleted = self
            .delete::<ValidatingWebhookConfiguration>(self.validating, dry_run)
            .await;
        let is_webhook_active = match deleted {
            Ok(()) => false,
            // Custom roles may lack this permission. The webhook starts no handovers while the controller is scaled to
            // zero.
            Err(ApplyError::Forbidden { message, .. })
                if message.contains("cannot delete resource") =>
            {
                if !dry_run {
                    tracing::warn!(
                        %message,
                        "cleanup cannot delete Belay's ValidatingWebhookConfiguration; the API server sends evictions \
                         to the webhook until you delete it with kubectl"
                    );
                }
                true
            }
            Err(error) => return Err(error),
        };

        self.delete::<MutatingWebhookConfiguration>(self.mutating, dry_run)
            .await?;
        self.scale_controller_to_zero(dry_run).await?;
        Ok(is_webhook_active)
    }

    async fn scale_controller_to_zero(&self, dry_run: bool) -> Result<(), ApplyError> {
        let api = self.deployments();
        let patch = Patch::Merge(json!({ "spec": { "replicas": 0 } }));
        let params = PatchParams {
            dry_run,
            ..belay_patch_params()
        };

        let request = api.patch_scale(self.controller, &params, &patch);
        ignore_not_found(with_timeout(self.describe_deployment(), request).await)
    }

    async fn delete<K>(&self, name: &str, dry_run: bool) -> Result<(), ApplyError>
    where
        K: Resource<DynamicType = ()> + Clone + DeserializeOwned + std::fmt::Debug,
    {
        let api = Api::<K>::all(self.client.clone());
        let params = DeleteParams {
            dry_run,
            ..DeleteParams::default()
        };

        let object = format!("{} {name}", K::kind(&()));
        ignore_not_found(with_timeout(object, api.delete(name, &params)).await)
    }

    /// Waits until the controller pods with the old configuration are gone, because they would undo the cleanup.
    pub(super) async fn await_rollout(&self) -> anyhow::Result<()> {
        let awaited = format!("the rollout of {}", self.describe_deployment());
        wait_for(&awaited, async || self.ensure_rolled_out().await).await
    }

    async fn ensure_rolled_out(&self) -> anyhow::Result<()> {
        let Some(deployment) = self.deployment().await? else {
            // All capabilities are disabled, so there is no Deployment. Its pods may still be terminating.
            let controllers = ListParams::default().labels(CONTROLLER_PODS);
            return self.ensure_no_pods(&controllers, |_| true).await;
        };

        let status = deployment.status.clone().unwrap_or_default();
        let desired = deployment.spec.replicas.unwrap_or(1);
        let total = status.replicas.unwrap_or(0);
        let updated = status.updated_replicas.unwrap_or(0);
        let is_observed = status.observed_generation >= deployment.metadata.generation;
        ensure!(
            is_observed && updated >= desired && total <= updated,
            "{updated} of {desired} replicas are updated, {} old replicas remain",
            (total - updated).max(0)
        );

        // List the terminating pods, because `status.terminatingReplicas` is enabled by default only in Kubernetes 1.35
        // and later.
        let controllers = pod_list_params(deployment)?;
        self.ensure_no_pods(&controllers, |pod| pod.deletion_timestamp.is_some())
            .await
    }

    async fn ensure_no_pods(
        &self,
        params: &ListParams,
        is_blocking: impl Fn(&ObjectMeta) -> bool,
    ) -> anyhow::Result<()> {
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), self.namespace);
        let request = pods.list_metadata(params);
        let remaining = with_timeout("the controller's pods".to_owned(), request)
            .await
            .map_err(read_error)?;

        let names: Vec<_> = remaining
            .items
            .iter()
            .filter(|pod| is_blocking(&pod.metadata))
            .map(ResourceExt::name_any)
            .collect();
        ensure!(
            names.is_empty(),
            "controller pods still exist: {}",
            names.join(", ")
        );
        Ok(())
    }
}

/// Returns whether Helm or Argo CD installed an object.
fn is_installed_with_hooks(meta: &ObjectMeta) -> bool {
    let has_installer_annotation = meta
        .annotations
        .iter()
        .flatten()
        .any(|(key, _)| INSTALLER_ANNOTATIONS.contains(&key.as_str()));
    let is_managed_by_argo_cd = meta
        .managed_fields
        .iter()
        .flatten()
        .any(|fields| fields.manager.as_deref() == Some(ARGO_CD_FIELD_MANAGER));
    has_installer_annotation || is_managed_by_argo_cd
}

fn pod_list_params(deployment: Deployment) -> anyhow::Result<ListParams> {
    let selector = Selector::try_from(deployment.spec.selector)
        .context("the controller Deployment has an invalid selector")?;
    Ok(ListParams::default().labels_from(&selector))
}

fn ignore_not_found<T>(result: Result<T, ApplyError>) -> Result<(), ApplyError> {
    match result {
        Ok(_) | Err(ApplyError::Gone { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Polls until `check` succeeds or [`WAIT_TIMEOUT`] expires. The conditions involve several objects and the wait is
/// short, so a watch would be no better.
async fn wait_for(
    awaited: &str,
    check: impl AsyncFn() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let started = Instant::now();
    loop {
        match check().await {
            Ok(()) => return Ok(()),
            Err(error) if started.elapsed() >= WAIT_TIMEOUT => {
                return Err(error.context(format!(
                    "timed out after {}s waiting for {awaited}",
                    WAIT_TIMEOUT.as_secs()
                )));
            }
            Err(error) => tracing::debug!(%error, "waiting for {awaited}"),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
