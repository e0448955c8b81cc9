//! The certificate controller. It updates the CA Secret and the `caBundle` of Belay's webhook configurations as decided
//! by `webhook_certs::plan`. If certificates come from a mounted Secret, it updates only the `caBundle`, from that
//! Secret's `ca.crt` (see `webhook_certs`).
//!
//! It plans from the cache. Before it writes, it reads the objects from the API server and plans again, so that no
//! write is based on a stale cache.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, ValidatingWebhookConfiguration,
};
use k8s_openapi::api::apps::v1::ReplicaSet;
use k8s_openapi::api::core::v1::{Pod, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{Patch, PostParams};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use thiserror::Error;
use tokio_util::sync::CancellationToken;
use webhook_certs::cert::Certificate;
use webhook_certs::plan::WaitReason;
use webhook_certs::{CaSecret, ConfigKind, Entry, ExternalCa, LiveCaBundle, Step, external, plan};

use belay_cache::trust::{Trust, mutating_bundles, parse_secret, validating_bundles};
use belay_client::call::{ApplyError, FIELD_MANAGER, belay_patch_params, with_timeout};
use belay_client::clock::Clock;
use belay_client::lease::Leadership;
use belay_client::watch::mounted;
use belay_config::WebhookConfigurations;
use belay_metrics::{Metrics, Role};
use belay_writes::Applier;

/// Reconcile interval when nothing changes. It matches the bound in `webhook_certs::plan`.
const TICK: Duration = Duration::from_mins(1);

/// Retry delay after a failed step.
const RETRY: Duration = Duration::from_secs(2);

/// The `step` metric label when the Secret is damaged and no step can be planned.
const NO_STEP: &str = "Damaged";

/// The reason a step failed. The metric label is the variant's name, except that `Apply` uses its inner error's label.
#[derive(Debug, Error)]
enum StepError {
    /// A read or write failed.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// The Secret is damaged.
    #[error("{0}")]
    Damaged(String),
    /// Key generation failed, or the step is outdated.
    #[error(transparent)]
    NotMade(#[from] webhook_certs::plan::ApplyError),
    /// The mounted file cannot be read.
    #[error(transparent)]
    Unreadable(#[from] mounted::ReadError),
    /// The mounted file contains no usable CA certificate.
    #[error(transparent)]
    Unusable(#[from] external::ExternalCaError),
}

impl StepError {
    /// Returns the metric label.
    fn label(&self) -> &'static str {
        match self {
            Self::Apply(error) => error.label(),
            Self::Damaged(_) => "Damaged",
            Self::NotMade(_) => "NotMade",
            Self::Unreadable(_) => "Unreadable",
            Self::Unusable(_) => "Unusable",
        }
    }

    fn is_benign(&self) -> bool {
        match self {
            Self::Apply(error) => error.is_benign(),
            Self::Damaged(_) | Self::Unreadable(_) | Self::Unusable(_) => false,
            Self::NotMade(error) => {
                matches!(error, webhook_certs::plan::ApplyError::Outdated { .. })
            }
        }
    }
}

/// The controller for the CA Secret and the webhook CA bundles.
pub struct Controller {
    pub client: Client,
    /// The cached CA Secret and CA bundles.
    pub trust: Trust,
    /// Belay's namespace.
    pub namespace: String,
    /// This process's pod, used to find the Secret's owner.
    pub pod_name: Option<String>,
    pub source: CaSource,
    /// Names of Belay's webhook configurations.
    pub configurations: WebhookConfigurations,
    pub leadership: Arc<Leadership>,
    pub applier: Arc<Applier>,
    pub metrics: Arc<Metrics>,
}

/// The source of CA certificates.
pub enum CaSource {
    /// Belay generates the CA and stores it in the Secret with this name.
    Generated(String),
    /// The CA is read from `ca.crt` in this directory. The second field tracks the CAs seen during this leadership term.
    Files(PathBuf, Option<ExternalCa>),
}

impl CaSource {
    /// Creates a source that reads `ca.crt` in this directory.
    pub fn files(directory: PathBuf) -> Self {
        Self::Files(directory, None)
    }

    /// Returns the reconcile interval when nothing changes.
    fn tick(&self) -> Duration {
        match self {
            Self::Generated(_) => TICK,
            Self::Files(..) => mounted::POLL,
        }
    }
}

/// Belay's webhook configurations, as read from the API server.
struct LiveConfigurations {
    validating: Option<ValidatingWebhookConfiguration>,
    mutating: Option<MutatingWebhookConfiguration>,
    bundles: Vec<LiveCaBundle>,
}

impl LiveConfigurations {
    fn resource_version(&self, kind: ConfigKind) -> Option<String> {
        match kind {
            ConfigKind::Validating => self.validating.as_ref()?.resource_version(),
            ConfigKind::Mutating => self.mutating.as_ref()?.resource_version(),
        }
    }
}

impl Controller {
    /// Runs until `stop` is cancelled.
    pub fn run(mut self, stop: CancellationToken) -> crate::ControlLoop {
        Box::pin(async move {
            let mut changes = self.trust.changes();
            let mut leadership = self.leadership.changes();
            let mut last_error: Option<String> = None;

            loop {
                let delay = self.reconcile(&mut last_error).await;
                tokio::select! {
                    _ = changes.changed() => {}
                    _ = leadership.changed() => {}
                    () = tokio::time::sleep(delay) => {}
                    () = stop.cancelled() => return,
                }
            }
        })
    }

    /// Reconciles once and returns the delay until the next run. An error equal to `last_error` is not logged again.
    async fn reconcile(&mut self, last_error: &mut Option<String>) -> Duration {
        if !self.leadership.is_leader() {
            self.clear_leader_state();
            return TICK;
        }
        if self.trust.ready().is_err() {
            // The watches send no notification when they finish syncing, so poll.
            return RETRY;
        }

        match Box::pin(self.step()).await {
            Ok(true) => Duration::ZERO,
            Ok(false) => {
                *last_error = None;
                self.source.tick()
            }
            Err(error) => {
                self.report_error(&error, last_error);
                RETRY
            }
        }
    }

    fn report_error(&self, error: &StepError, last_error: &mut Option<String>) {
        if error.is_benign() {
            return;
        }

        self.metrics.certificate_step_failed(error.label());
        if matches!(error, StepError::Damaged(_)) {
            self.metrics.certificate_validity(Role::Authority, None);
            self.metrics.rotation_step(Some(NO_STEP));
        }

        let text = error.to_string();
        if last_error.as_ref() != Some(&text) {
            tracing::error!(error = %text, "failed to update the webhook certificates; retrying");
            *last_error = Some(text);
        }
    }

    /// Clears the metrics and CA history, which become stale once another replica is the leader.
    fn clear_leader_state(&mut self) {
        self.metrics.certificate_validity(Role::Authority, None);
        self.metrics.rotation_step(None);
        if let CaSource::Files(_, ca_history) = &mut self.source {
            *ca_history = None;
        }
    }

    /// Executes one step. Returns `true` if it wrote anything.
    async fn step(&mut self) -> Result<bool, StepError> {
        match &mut self.source {
            CaSource::Generated(secret_name) => {
                let secret_name = secret_name.clone();
                self.generated_ca_step(&secret_name).await
            }
            CaSource::Files(directory, ca_history) => {
                let now = Clock::wall();
                let cas = read_ca_certificates(directory, now);
                let validity = cas.as_deref().ok().and_then(external::longest_validity);
                self.metrics.certificate_validity(Role::Authority, validity);
                let cas = cas?;

                let cached_bundles = self.trust.live_bundles();
                if let Some(history) = ca_history
                    && history
                        .desired_bundle(&cas, &cached_bundles, now)
                        .targets
                        .is_empty()
                {
                    return Ok(false);
                }

                let live = read_configurations(&self.client, &self.configurations).await?;
                let history =
                    ca_history.get_or_insert_with(|| ExternalCa::new(&cas, &live.bundles, now));
                let desired = history.desired_bundle(&cas, &live.bundles, now);
                if desired.targets.is_empty() {
                    return Ok(false);
                }

                self.patch_bundles(&live, &desired.ca_bundle, &desired.targets)
                    .await?;
                log_step("PatchBundles");
                Ok(true)
            }
        }
    }

    /// Executes one step for a CA that Belay generates.
    async fn generated_ca_step(&self, secret_name: &str) -> Result<bool, StepError> {
        if matches!(self.plan_from_cache()?, Step::Wait { .. }) {
            return Ok(false);
        }

        let secret = self.read_secret(secret_name).await?;
        let parsed = secret
            .as_ref()
            .map(parse_secret)
            .transpose()
            .map_err(StepError::Damaged)?;
        let live = read_configurations(&self.client, &self.configurations).await?;

        let now = Clock::wall();
        let step = plan(parsed.as_ref(), &live.bundles, now);
        match &step {
            Step::Wait { .. } => return Ok(false),
            Step::PatchBundles { ca_bundle, targets } => {
                self.patch_bundles(&live, ca_bundle, targets).await?;
            }
            _ => {
                if let Some(new_secret) = step.apply(parsed.as_ref(), "belay-ca", now)? {
                    self.write_secret(secret_name, secret, &new_secret).await?;
                }
            }
        }

        log_step(step.name());
        Ok(true)
    }

    /// Plans the next step from the cached Secret and bundles, and exports it and the CA's validity as metrics.
    fn plan_from_cache(&self) -> Result<Step, StepError> {
        let secret = self
            .trust
            .secret()
            .transpose()
            .map_err(StepError::Damaged)?;
        let validity = secret
            .as_ref()
            .map(|secret| secret.active().certificate().validity);
        self.metrics.certificate_validity(Role::Authority, validity);

        let step = plan(secret.as_ref(), &self.trust.live_bundles(), Clock::wall());
        self.metrics.rotation_step(Some(next_step_name(&step)));
        Ok(step)
    }

    async fn read_secret(&self, name: &str) -> Result<Option<Secret>, StepError> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), &self.namespace);
        Ok(with_timeout(self.secret_object(name), secrets.get_opt(name)).await?)
    }

    fn secret_object(&self, name: &str) -> String {
        format!("Secret {}/{name}", self.namespace)
    }

    /// Creates the Secret, or replaces it with the resource version of `existing` as a precondition.
    async fn write_secret(
        &self,
        name: &str,
        existing: Option<Secret>,
        secret: &CaSecret,
    ) -> Result<(), StepError> {
        let api: Api<Secret> = Api::namespaced(self.client.clone(), &self.namespace);
        let data = secret
            .to_data()
            .into_iter()
            .map(|(key, value)| (key, ByteString(value)))
            .collect();
        let params = PostParams {
            field_manager: Some(FIELD_MANAGER.to_owned()),
            ..PostParams::default()
        };

        let write = async {
            match existing {
                Some(mut object) => {
                    object.data = Some(data);
                    api.replace(name, &params, &object).await
                }
                None => {
                    let mut object = Secret {
                        type_: Some("kubernetes.io/tls".to_owned()),
                        data: Some(data),
                        ..Secret::default()
                    };
                    object.metadata.name = Some(name.to_owned());
                    object.metadata.owner_references = self.owner().await.map(|owner| vec![owner]);
                    api.create(&params, &object).await
                }
            }
        };
        self.applier
            .write("Certificates", self.secret_object(name), Box::pin(write))
            .await?;
        Ok(())
    }

    /// Returns a reference to this pod's Deployment, so that the Secret is garbage collected with it. Without a
    /// Deployment, such as when the binary is run manually, the Secret remains until a user deletes it.
    async fn owner(&self) -> Option<OwnerReference> {
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), &self.namespace);
        let replica_sets: Api<ReplicaSet> = Api::namespaced(self.client.clone(), &self.namespace);

        let pod_name = self.pod_name.as_deref()?;
        let pod = pods.get_opt(pod_name).await.ok().flatten()?;
        let replica_set_name = &owner_of_kind(&pod, "ReplicaSet")?.name;
        let replica_set = replica_sets
            .get_opt(replica_set_name)
            .await
            .ok()
            .flatten()?;
        let deployment = owner_of_kind(&replica_set, "Deployment")?;

        Some(OwnerReference {
            controller: None,
            block_owner_deletion: None,
            ..deployment.clone()
        })
    }

    /// Patches the `caBundle` of `targets`, with the resource versions in `live` as preconditions.
    async fn patch_bundles(
        &self,
        live: &LiveConfigurations,
        ca_bundle: &[u8],
        targets: &[Entry],
    ) -> Result<(), StepError> {
        let bundle = ByteString(ca_bundle.to_vec());
        for kind in [ConfigKind::Validating, ConfigKind::Mutating] {
            let entries: Vec<_> = targets
                .iter()
                .filter(|target| target.kind == kind)
                .map(|target| json!({ "name": target.webhook, "clientConfig": { "caBundle": bundle } }))
                .collect();
            if !entries.is_empty() {
                let patch = Patch::Strategic(json!({
                    "metadata": { "resourceVersion": live.resource_version(kind) },
                    "webhooks": entries,
                }));
                self.patch_configuration(kind, &patch).await?;
            }
        }
        Ok(())
    }

    async fn patch_configuration(
        &self,
        kind: ConfigKind,
        patch: &Patch<Value>,
    ) -> Result<(), ApplyError> {
        let name = match kind {
            ConfigKind::Validating => &self.configurations.validating,
            ConfigKind::Mutating => &self.configurations.mutating,
        };
        let params = belay_patch_params();

        let write = async {
            match kind {
                ConfigKind::Validating => {
                    let api: Api<ValidatingWebhookConfiguration> = Api::all(self.client.clone());
                    api.patch_metadata(name, &params, patch).await.map(drop)
                }
                ConfigKind::Mutating => {
                    let api: Api<MutatingWebhookConfiguration> = Api::all(self.client.clone());
                    api.patch_metadata(name, &params, patch).await.map(drop)
                }
            }
        };
        self.applier
            .write("Certificates", format!("{kind} {name}"), write)
            .await
    }
}

fn owner_of_kind<'a>(object: &'a impl ResourceExt, kind: &str) -> Option<&'a OwnerReference> {
    object
        .owner_references()
        .iter()
        .find(|owner| owner.kind == kind)
}

/// Reads and parses `ca.crt`. Fails if it contains no usable CA certificate.
fn read_ca_certificates(directory: &Path, now: Timestamp) -> Result<Vec<Certificate>, StepError> {
    let pem = mounted::read_ca_bundle(directory)?;
    Ok(external::parse_cas(&pem, now)?)
}

fn log_step(step: &'static str) {
    tracing::info!(step, "updated the webhook certificates");
}

/// Returns the name of the next step. For `Wait`, that is the step that follows the wait.
fn next_step_name(step: &Step) -> &'static str {
    let Step::Wait { reason, .. } = step else {
        return step.name();
    };
    match reason {
        WaitReason::Renewal => "Publish",
        WaitReason::Settled => "Activate",
        WaitReason::Retirement => "Retire",
    }
}

async fn read_configurations(
    client: &Client,
    names: &WebhookConfigurations,
) -> Result<LiveConfigurations, StepError> {
    let object = format!("ValidatingWebhookConfiguration {}", names.validating);
    let configurations: Api<ValidatingWebhookConfiguration> = Api::all(client.clone());
    let validating = with_timeout(object, configurations.get_opt(&names.validating)).await?;

    let object = format!("MutatingWebhookConfiguration {}", names.mutating);
    let configurations: Api<MutatingWebhookConfiguration> = Api::all(client.clone());
    let mutating = with_timeout(object, configurations.get_opt(&names.mutating)).await?;

    let bundles = validating
        .iter()
        .flat_map(validating_bundles)
        .chain(mutating.iter().flat_map(mutating_bundles))
        .collect();
    Ok(LiveConfigurations {
        validating,
        mutating,
        bundles,
    })
}

#[cfg(test)]
mod tests;
