//! What writes must be silent before anything is taken away: stopped at an uninstallation, replaced after an upgrade.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use k8s_openapi::api::admissionregistration::v1::{MutatingWebhookConfiguration, ValidatingWebhookConfiguration};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams, ObjectMeta, Patch, PatchParams};
use kube::core::Selector;
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::unreadable;
use belay_cluster::apply::{ApplyError, belay_patch_params, with_timeout};

/// How long the controller may take to stop, or to roll out: its own termination takes 30 s at most, a rollout pulls an
/// image.
const QUIET_WITHIN: Duration = Duration::from_mins(3);

/// Pause between two looks at the controller.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The controller's pods by the chart's labels, where its Deployment is gone.
const CONTROLLER_PODS: &str = "app.kubernetes.io/part-of=belay,app.kubernetes.io/component=controller";

/// What Helm (and so Flux) and Argo CD put on the objects that they install. Only they run a hook when it is due; to
/// `kubectl apply` it is an object like any other. Helm's release does not tell: it says `uninstalling` only afterwards.
const RUNS_HOOKS: [&str; 2] = ["meta.helm.sh/release-name", "argocd.argoproj.io/tracking-id"];

/// Its field manager, which tells where Argo CD tracks by a label that every chart has.
const ARGO_CD: &str = "argocd-controller";

/// The objects of a release that act.
pub(crate) struct Release<'a> {
    pub(crate) client: &'a Client,
    pub(crate) namespace: &'a str,
    pub(crate) controller: &'a str,
    pub(crate) validating: &'a str,
    pub(crate) mutating: &'a str,
}

impl Release<'_> {
    fn object(&self) -> String {
        format!("Deployment {}/{}", self.namespace, self.controller)
    }

    fn deployments(&self) -> Api<Deployment> {
        Api::namespaced(self.client.clone(), self.namespace)
    }

    async fn deployment(&self) -> anyhow::Result<Option<Deployment>> {
        with_timeout(self.object(), self.deployments().get_opt(self.controller)).await.map_err(unreadable)
    }

    /// Whoever installed it runs the hook of an uninstallation at no other time; absent where nothing of it is there.
    pub(super) async fn runs_hooks(&self) -> anyhow::Result<Option<bool>> {
        let meta = match self.deployment().await? {
            Some(deployment) => Some(deployment.metadata),
            None => self.configuration().await?.map(|found| found.metadata),
        };
        Ok(meta.map(|meta| {
            meta.annotations.iter().flatten().any(|(key, _)| RUNS_HOOKS.contains(&&**key))
                || meta.managed_fields.iter().flatten().any(|fields| fields.manager.as_deref() == Some(ARGO_CD))
        }))
    }

    async fn configuration(&self) -> anyhow::Result<Option<MutatingWebhookConfiguration>> {
        let (api, object) = (Api::all(self.client.clone()), format!("MutatingWebhookConfiguration {}", self.mutating));
        with_timeout(object, api.get_opt(self.mutating)).await.map_err(unreadable)
    }

    /// Stops holds, then hints on new pods, then the controller: a webhook without it would hold drains for nothing. All
    /// is rehearsed first, so that a refusal leaves Belay as it was. Answers whether evictions still come to the webhook.
    pub(super) async fn stop(&self) -> anyhow::Result<bool> {
        let deployment = self.deployment().await?;
        if deployment.is_none() {
            self.ensure_release_matches().await?;
        }
        self.write(true).await.context("nothing was changed, and Belay goes on working")?;
        let is_still_asked = self.write(false).await?;
        if let Some(deployment) = deployment {
            let (of_controller, what) = (pods_of(deployment)?, format!("the pods of {} to end", self.object()));
            eventually(&what, async || self.no_pods(&of_controller, |_| true).await).await?;
        }
        Ok(is_still_asked)
    }

    /// A name that is mistyped must not have the webhooks deleted and the controller left running.
    async fn ensure_release_matches(&self) -> anyhow::Result<()> {
        let entries = self.configuration().await?.and_then(|found| found.webhooks).unwrap_or_default();
        let mut namespaces = entries.into_iter().filter_map(|entry| Some(entry.client_config.service?.namespace));
        if let Some(other) = namespaces.find(|namespace| namespace != self.namespace) {
            bail!("Belay runs in the namespace {other}, not in {}: name it by --belay-namespace", self.namespace);
        }
        let (controllers, object) = (ListParams::default().labels(CONTROLLER_PODS), self.object());
        self.no_pods(&controllers, |pod| pod.deletion_timestamp.is_none()).await.with_context(|| {
            format!("there is no {object}, but a controller runs: name Belay's objects by --controller and --mutating-configuration")
        })
    }

    async fn write(&self, dry_run: bool) -> Result<bool, ApplyError> {
        let is_still_asked = match self.delete::<ValidatingWebhookConfiguration>(self.validating, dry_run).await {
            // Roles that were written by hand may have no right to it. Its webhook begins no handover without a controller.
            Err(ApplyError::Forbidden { message, .. }) if message.contains("cannot delete resource") => {
                if !dry_run {
                    tracing::warn!(%message, "evictions go on coming to the webhook");
                }
                true
            }
            deleted => deleted.map(|()| false)?,
        };
        self.delete::<MutatingWebhookConfiguration>(self.mutating, dry_run).await?;
        let (zero, params) =
            (Patch::Merge(json!({ "spec": { "replicas": 0 } })), PatchParams { dry_run, ..belay_patch_params() });
        unless_gone(
            with_timeout(self.object(), self.deployments().patch_scale(self.controller, &params, &zero)).await,
        )?;
        Ok(is_still_asked)
    }

    async fn delete<K>(&self, name: &str, dry_run: bool) -> Result<(), ApplyError>
    where
        K: Resource<DynamicType = ()> + Clone + DeserializeOwned + std::fmt::Debug,
    {
        let (api, params) = (Api::<K>::all(self.client.clone()), DeleteParams { dry_run, ..DeleteParams::default() });
        unless_gone(with_timeout(format!("{} {name}", K::kind(&())), api.delete(name, &params)).await)
    }

    /// The old configuration's controller may put back what is taken away; it must be gone.
    pub(super) async fn await_rollout(&self) -> anyhow::Result<()> {
        eventually(&format!("the rollout of {}", self.object()), async || {
            let Some(deployment) = self.deployment().await? else {
                // Nothing is enabled any more; its pods may take a moment to end.
                return self.no_pods(&ListParams::default().labels(CONTROLLER_PODS), |_| true).await;
            };
            let status = deployment.status.clone().unwrap_or_default();
            let wanted = deployment.spec.replicas.unwrap_or(1);
            let observed = status.observed_generation >= deployment.metadata.generation;
            let (all, updated) = (status.replicas.unwrap_or(0), status.updated_replicas.unwrap_or(0));
            ensure!(
                observed && updated >= wanted && all <= updated,
                "{updated} of {wanted} replicas are new, {} old ones are left",
                (all - updated).max(0)
            );
            // `status.terminatingReplicas` is there by default only from Kubernetes 1.35 on.
            self.no_pods(&pods_of(deployment)?, |pod| pod.deletion_timestamp.is_some()).await
        })
        .await
    }

    async fn no_pods(&self, which: &ListParams, counts: impl Fn(&ObjectMeta) -> bool) -> anyhow::Result<()> {
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), self.namespace);
        let left =
            with_timeout("the controller's pods".to_owned(), pods.list_metadata(which)).await.map_err(unreadable)?;
        let names: Vec<_> = left.items.iter().filter(|pod| counts(&pod.metadata)).map(ResourceExt::name_any).collect();
        ensure!(names.is_empty(), "{} are still there", names.join(", "));
        Ok(())
    }
}

fn pods_of(deployment: Deployment) -> anyhow::Result<ListParams> {
    let selector = Selector::try_from(deployment.spec.selector).context("the controller's selector cannot be read")?;
    Ok(ListParams::default().labels_from(&selector))
}

fn unless_gone<T>(written: Result<T, ApplyError>) -> Result<(), ApplyError> {
    match written {
        Ok(_) | Err(ApplyError::Gone { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Asks again until it is so. What it waits for comes by other programs' doing, which no watch of one object tells
/// better than a look twice a second for a minute.
async fn eventually(what: &str, is_so: impl AsyncFn() -> anyhow::Result<()>) -> anyhow::Result<()> {
    let started = Instant::now();
    loop {
        match is_so().await {
            Ok(()) => return Ok(()),
            Err(error) if started.elapsed() >= QUIET_WITHIN => {
                return Err(error.context(format!("waited {} s for {what}", QUIET_WITHIN.as_secs())));
            }
            Err(error) => tracing::debug!(%error, "waiting for {what}"),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
